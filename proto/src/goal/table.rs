//! The table of goals, with one row for each. No other code lists all goals.

use std::fmt;
use std::time::Duration;

use super::{BalancerGoal, ClusterGoal, EtcdGoal, Goal, HostGoal, KubeadmGoal, RuntimeGoal};
use crate::role::Role;

/// The properties of a goal that do not depend on its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traits {
    /// The text for work on the goal. Braces are replaced by the goal's name or, without one, by
    /// the text between them.
    pub doing: &'static str,
    /// The text for the satisfied goal, with braces as in `doing`.
    pub done: &'static str,
    /// The command that shows the same to a person on the node, with braces as in `doing`. `NODE`
    /// and `PORT` stand for the node's name and the port of its API server.
    pub by_hand: &'static str,
    /// When an operation is reported as slow: after about ten times its duration on two slow cores,
    /// and not before kubeadm's own timeouts (2 minutes for etcd, 4 for an API server, 5 for a
    /// kubelet's certificate).
    pub deadline: Duration,
    /// The component that it restarts or reloads on a node that is already in use.
    pub interrupts: Option<Interruption>,
    /// Whether it has to be satisfied before any component is interrupted.
    pub before_disruptions: bool,
    /// The least role that can request the operation from an agent.
    pub least_role: Role,
    /// The join material that the operation needs, except on the init control plane: see
    /// [`Goal::material`].
    pub material: Material,
    /// Whether Kubernetes brings it about, so that `apply` only waits.
    pub awaited: bool,
    pub lifetime: Lifetime,
}

/// A component that a goal restarts or reloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interruption {
    Containerd,
    Balancer,
    Kubelet,
    Etcd,
    /// API server, controller manager and scheduler.
    ControlPlane,
    /// Controller manager and scheduler.
    Controllers,
    KubeProxy,
    /// The pods of the network plugin.
    Network,
    /// Everything on the node.
    Machine,
    /// The component that a drill selects.
    Fault,
    /// The static pods beside those of kubeadm.
    FurtherPods,
    /// The pods of an add-on.
    Addon,
    /// The services that cluster.yaml names for its files.
    Service,
}

impl Interruption {
    /// Returns whether the API server of the node is interrupted too.
    pub fn stops_api_server(self) -> bool {
        matches!(self, Self::Etcd | Self::ControlPlane | Self::Machine)
    }
}

impl fmt::Display for Interruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Containerd => "restarts containerd",
            Self::Balancer => "reloads the load balancer",
            Self::Kubelet => "restarts the kubelet",
            Self::KubeProxy => "restarts kube-proxy and CoreDNS if they change",
            Self::Network => "restarts the network plugin if its manifest changes",
            Self::Addon => "replaces the pods of the add-on that change",
            Self::Service => "restarts the services whose files change",
            Self::Machine => "reboots",
            Self::FurtherPods => "restarts the static pods whose manifest changes",
            Self::Fault => "injects a fault",
            Self::Etcd => "restarts etcd if its settings change",
            Self::ControlPlane => {
                "restarts the API server, controller manager and scheduler whose manifest changes"
            }
            Self::Controllers => {
                "restarts the controller manager and scheduler whose kubeconfig changes"
            }
        })
    }
}

/// The part of a run's join material that a goal uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Material {
    None,
    /// The bootstrap token.
    Token,
    /// The bootstrap token, and the key of the encrypted certificates.
    TokenAndCertificates,
    /// The key of encrypted certificates, also on nodes that never join.
    CertificateKey,
    /// The password of the repositories with backups.
    BackupPassword,
    /// The user names and passwords for registries.
    RegistryCredentials,
    /// The values, files and Secrets of one add-on.
    AddonContent,
}

/// How long a goal has to be satisfied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    Lasting,
    /// While other steps of the same run need it. Later runs do not need it.
    WhileNeeded,
    /// It records what a run changes, so it is no reason for a run, and no difference.
    Record,
    /// It deletes the results of such goals, even if steps before it failed.
    Cleanup,
    /// It reverts what a step did for others of the same run. Unlike a cleanup, it also runs after
    /// an interrupt. A later run does it if one of these steps may still be running.
    Restore,
}

const fn text(doing: &'static str, done: &'static str) -> Traits {
    Traits {
        doing,
        done,
        by_hand: "",
        deadline: Duration::from_secs(180),
        interrupts: None,
        before_disruptions: false,
        least_role: Role::Operator,
        material: Material::None,
        awaited: false,
        lifetime: Lifetime::Lasting,
    }
}

impl Traits {
    const fn by_hand(self, by_hand: &'static str) -> Self {
        Self { by_hand, ..self }
    }

    const fn within_s(self, seconds: u64) -> Self {
        Self { deadline: Duration::from_secs(seconds), ..self }
    }

    const fn interrupts(self, interruption: Interruption) -> Self {
        Self { interrupts: Some(interruption), ..self }
    }

    const fn before_disruptions(self) -> Self {
        Self { before_disruptions: true, ..self }
    }

    const fn by_admin(self) -> Self {
        Self { least_role: Role::Admin, ..self }
    }

    const fn with(self, material: Material) -> Self {
        Self { material, ..self }
    }

    const fn awaited(self) -> Self {
        Self { awaited: true, ..self }
    }

    const fn lives(self, lifetime: Lifetime) -> Self {
        Self { lifetime, ..self }
    }
}

/// Generates `Kind` and their methods from the rows below.
macro_rules! table {
    ($($family:ident($goals:ident) {$(
        $kind:ident $text:literal
        $(named |$named:ident| $name:expr,)?
        $(shown |$shown:ident| $label:expr,)?
        => $traits:expr;
    )*})*) => {
        /// The kind of a goal.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind { $($($kind,)*)* }

        impl Kind {
            /// All kinds, in the order of the table.
            pub const ALL: &[Self] = &[$($(Self::$kind,)*)*];

            /// Returns the name of the kind in documents, IDs and messages.
            pub fn as_str(self) -> &'static str {
                match self { $($(Self::$kind => $text,)*)* }
            }

            /// Returns the kind with this name.
            pub fn of(text: &str) -> Option<Self> {
                match text { $($($text => Some(Self::$kind),)*)* _ => None }
            }

            /// Returns the kind's row of the table.
            pub fn traits(self) -> Traits {
                match self { $($(Self::$kind => $traits,)*)* }
            }
        }

        impl Goal {
            /// Returns the goal's kind.
            pub fn kind(&self) -> Kind {
                match self { $($(Self::$family($goals::$kind { .. }, ..) => Kind::$kind,)*)* }
            }

            /// Returns the name that distinguishes the goal from others of its kind on the node.
            pub(super) fn name(&self) -> Option<&str> {
                $($($(if let Self::$family($goals::$kind($named), ..) = self {
                    return Some($name);
                })?)*)*
                None
            }

            /// Returns the text that replaces the name in `doing` and `done`.
            pub(super) fn label(&self) -> Option<String> {
                $($($(if let Self::$family($goals::$kind($shown), ..) = self {
                    return Some($label);
                })?)*)*
                None
            }
        }
    };
}

table! {
    Host(HostGoal) {
        Inspected "inspected"
            => text("inspecting the machine", "the machine is suitable for Kubernetes")
                .by_hand("ip route show && cat /etc/resolv.conf").within_s(60);
        Proxy "proxy"
            => text("configuring the proxy", "only downloads use a proxy")
                .by_hand("systemctl show-environment").within_s(60);
        HookRun "hook-run" named |hook| hook.point.as_str(),
            => text("running /etc/quorate/hooks/{}", "the hook {} has succeeded")
                .by_hand("ls -l /etc/quorate/hooks/{}").within_s(660);
        Hosts "hosts"
            => text("updating /etc/hosts", "/etc/hosts is up to date")
                .by_hand("cat /etc/hosts").within_s(60);
        SwapOff "swap-off"
            => text("turning swap off", "swap is off")
                .by_hand("swapon --show").within_s(300);
        KernelModules "kernel-modules"
            => text("loading kernel modules", "kernel modules are loaded")
                .by_hand("lsmod").within_s(60);
        Sysctls "sysctls"
            => text("setting kernel parameters", "kernel parameters are set")
                .by_hand("sysctl --all").within_s(60);
        PackageSource "package-source" named |source| &source.name,
            => text("adding the package source {}", "the package source {} is configured")
                .by_hand("apt-cache policy || dnf repolist").within_s(900);
        Packages "packages"
            => text("installing packages", "packages are installed and held")
                .by_hand("apt-mark showhold || dnf versionlock list").within_s(900)
                .before_disruptions();
        PackagesAvailable "packages-available"
            => text("searching the package sources", "no package source is known to be missing")
                .by_hand("apt-cache policy || dnf repolist").within_s(900)
                .before_disruptions();
        FurtherPackages "further-packages"
            => text("changing the packages of the pool", "the packages of the pool are installed")
                .by_hand("dpkg --list || rpm --query --all").within_s(900);
        FurtherPods "further-pods"
            => text("writing further static pods", "further static pods are as specified")
                .by_hand("ls /etc/kubernetes/manifests").within_s(600)
                .interrupts(Interruption::FurtherPods);
        EtcdFolder "etcd-folder"
            => text("recording the place of etcd's data", "the place of etcd's data is recorded")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(60);
        Hardened "hardened"
            => text("changing the CIS hardening", "the CIS hardening is as specified")
                .by_hand("ls -lR /etc/kubernetes /etc/cni/net.d").within_s(60);
        ServiceRunning "service-running" named |service| &service.unit,
            => text("starting {}", "{} is running")
                .by_hand("systemctl status {}");
        TimeSync "time-sync"
            => text("synchronising the clock", "the clock is synchronised")
                .by_hand("timedatectl status").within_s(900);
        Firewall "firewall"
            => text("opening the firewall", "an active firewall accepts the cluster's traffic")
                .by_hand("systemctl list-units --all firewalld.service ufw.service").within_s(900);
        ApiServerFiles "api-server-files"
            => text("writing the files of the API server", "the API server has its files")
                .by_hand("ls -R /etc/kubernetes/files").within_s(60).before_disruptions();
        Rebooted "rebooted"
            => text("rebooting", "the machine has rebooted")
                .by_hand("uptime --since").within_s(2_700)
                .interrupts(Interruption::Machine).before_disruptions();
        FaultSurvived "fault-survived" named |injection| injection.fault.id(),
            => text("drilling the fault {}", "the node has recovered from the fault {}")
                .within_s(1_200).interrupts(Interruption::Fault);
        Reset "reset"
            => text("removing Kubernetes and etcd", "Kubernetes and etcd are removed")
                .by_hand("ls /etc/kubernetes /var/lib/kubelet /var/lib/etcd").within_s(900)
                .by_admin();
        ClusterRemoved "cluster-removed"
            => text("removing the cluster from the machine", "the machine has no part of the cluster")
                .by_hand("ls /etc/kubernetes /var/lib/kubelet /var/lib/etcd").within_s(900)
                .by_admin();
        RepositoryErased "repository-erased"
            => text("deleting the backups", "the machine has no backups")
                .by_hand("ls /var/backups/quorate").within_s(600).by_admin();
        Mended "mended" named |goal| goal.action.subject(),
            => text("applying the remedy for {}", "the remedy for {} is applied").within_s(480).interrupts(Interruption::Kubelet);
        Vacated "vacated" named |goal| goal.part.id(), shown |goal| goal.part.row().to_owned(),
            => text("removing {its part of the cluster}", "the node is free of {its part of the cluster}")
                .within_s(900).by_admin();
        AgentInstalled "agent-installed" shown |release| release.version.clone(),
            => text("installing agent {}", "agent {} is installed")
                .by_hand("journalctl --unit quorate-agent-upgrade").within_s(900).by_admin();
        AgentConfirmed "agent-confirmed" shown |release| release.version.clone(),
            => text("confirming agent {}", "agent {} answers")
                .by_hand("quorate-agent --version").by_admin();
        Files "files" named |goal| goal.name(),
            shown |goal| if goal.is_early { "files for downloads" } else { "files" }.to_owned(),
            => text("writing the node's {}", "the node's {} are as specified")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(300)
                .with(Material::AddonContent).interrupts(Interruption::Service)
                .before_disruptions();
        TimeServers "time-servers"
            => text("configuring NTP servers", "the NTP servers are as specified")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(900);
        Updated "updated"
            => text("installing updates", "updates are installed, and the node serves")
                .by_hand("apt list --upgradable || dnf list --upgrades").within_s(4_500)
                .interrupts(Interruption::Machine).before_disruptions();
        PackagesDownloaded "packages-downloaded"
            => text("downloading the next kubelet", "the next kubelet is downloaded")
                .by_hand("find /var/cache -name 'kubelet*'").within_s(900).before_disruptions();
        Unchanged "unchanged"
            => text("checking for drift", "the node is as it was last applied")
                .by_hand("quorate-agent check-drift").within_s(60);
        AuthoritiesRequested "authorities-requested"
            => text("requesting the certificate authorities", "the certificate authorities are requested")
                .within_s(60).lives(Lifetime::WhileNeeded);
        AuthoritiesSealed "authorities-sealed" named |transfer| transfer.peer.as_str(),
            => text("encrypting the certificate authorities for {}",
                "the certificate authorities are encrypted for {}")
                .within_s(60).lives(Lifetime::WhileNeeded);
        AuthoritiesReceived "authorities-received"
            => text("receiving the certificate authorities", "the certificate authorities are received")
                .by_hand("ls /etc/kubernetes/pki");
        NextKeys "next-keys"
            => text("preparing the new keys", "the new keys are prepared").by_admin();
        NextKeysSealed "next-keys-sealed" named |transfer| transfer.peer.as_str(),
            => text("encrypting the new keys for {}", "the new keys are encrypted for {}")
                .within_s(60).by_admin().lives(Lifetime::WhileNeeded);
        KeysChanged "keys-changed" named |change| change.stage.id(),
            shown |change| change.stage.meaning().to_owned(),
            => text("rotating keys, next: {}", "key rotation: {}")
                .by_hand("grep -c BEGIN /etc/kubernetes/pki/etcd/ca.crt /etc/kubernetes/pki/sa.pub")
                .within_s(900).by_admin().interrupts(Interruption::Etcd);
        TokensRenewed "tokens-renewed"
            => text("renewing the tokens of pods", "pods have tokens of the new key")
                .within_s(600).by_admin().interrupts(Interruption::Kubelet);
        ShutdownNoted "shutdown-noted"
            shown |is_noted| if *is_noted { "shutdown" } else { "end of the shutdown" }.to_owned(),
            => text("recording the {shutdown}", "the {shutdown} is recorded")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(60);
        MoveNoted "move-noted" named |is_noted| if *is_noted { "beginning" } else { "end" },
            => text("recording the {stage} of the move", "the {stage} of the move is recorded")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(60).by_admin();
        ServersMoved "servers-moved"
            => text("giving the servers their new addresses", "the servers have their new addresses")
                .by_hand("ls /etc/kubernetes/manifests").within_s(300).by_admin();
        Failover "failover"
            => text("configuring the failover", "the failover is configured")
                .by_hand("ls /var/lib/quorate-executor/additions").within_s(60);
        PoweredOff "powered-off"
            => text("powering off", "the machine powers off").by_admin();
        NodeResumed "node-resumed"
            => text("waiting until the node serves", "the node serves")
                .by_hand("systemctl status kubelet").within_s(600);
    }

    Runtime(RuntimeGoal) {
        Containerd "containerd"
            => text("configuring containerd", "containerd is configured")
                .by_hand("containerd config dump")
                .interrupts(Interruption::Containerd);
        ContainerdVersion "containerd-version"
            => text("upgrading containerd", "containerd has the specified version")
                .by_hand("containerd --version").within_s(900)
                .interrupts(Interruption::Containerd);
        Registries "registries"
            => text("configuring registries", "registries are configured")
                .by_hand("ls -R /etc/containerd").within_s(60).with(Material::RegistryCredentials);
        Images "images"
            => text("fetching images", "images are present")
                .by_hand("ctr --namespace k8s.io images list").within_s(1_800)
                .before_disruptions();
    }

    Balancer(BalancerGoal) {
        Selinux "selinux"
            => text("setting SELinux booleans and ports", "SELinux permits the load balancer")
                .by_hand("getsebool -a || test ! -e /sys/fs/selinux/enforce").within_s(600);
        LoadBalancer "load-balancer" shown |balancer| balancer.program.name().to_owned(),
            => text("configuring {the load balancer}", "{the load balancer} is configured")
                .by_hand("ss --listening --tcp --numeric --processes")
                .interrupts(Interruption::Balancer);
        BackendDrained "backend-drained" named |node| node.as_str(),
            => text("draining HAProxy backend {}", "HAProxy backend {} is drained")
                .within_s(60).lives(Lifetime::WhileNeeded);
        BackendUp "backend-up" named |node| node.as_str(),
            => text("waiting for HAProxy backend {}", "HAProxy backend {} is up")
                .by_hand("curl --insecure https://{}:PORT/readyz").awaited()
                .before_disruptions();
        BalancerAnswers "balancer-answers" shown |port| port.to_string(),
            => text("waiting for an API server at port {}", "an API server answers at port {}")
                .by_hand("curl --insecure https://127.0.0.1:{}/readyz").awaited();
        VirtualIp "virtual-ip" shown |virtual_ip| virtual_ip.address.to_string(),
            => text("configuring keepalived for {the virtual IP}", "keepalived is configured for {the virtual IP}")
                .by_hand("ip address show to {the virtual IP}")
                .interrupts(Interruption::Balancer);
    }

    Kubeadm(KubeadmGoal) {
        NextAuthority "next-authority"
            => text("preparing the next certificate authority",
                "the next certificate authority is prepared")
                .by_hand("ls /etc/kubernetes/pki/next").by_admin().with(Material::CertificateKey);
        NextAuthoritySealed "next-authority-sealed"
            => text("encrypting the key of the next certificate authority",
                "the key of the next certificate authority is encrypted")
                .within_s(60).by_admin().with(Material::CertificateKey)
                .lives(Lifetime::WhileNeeded);
        Certificates "certificates"
            => text("creating certificates", "certificates are created")
                .by_hand("kubeadm certs check-expiration")
                .with(Material::TokenAndCertificates);
        Kubeconfigs "kubeconfigs"
            => text("writing kubeconfigs", "kubeconfigs are written")
                .by_hand("grep server: /etc/kubernetes/*.conf")
                .interrupts(Interruption::Controllers);
        EncryptionConfig "encryption-config"
            => text("writing the key for Secrets", "the key for Secrets exists")
                .by_hand("ls /etc/kubernetes/pki/encryption").within_s(60);
        KubeletStarted "kubelet-started"
            => text("starting the kubelet", "the kubelet is running")
                .by_hand("systemctl status kubelet").within_s(900)
                .with(Material::Token).interrupts(Interruption::Kubelet);
        StaticPods "static-pods"
            => text("creating static pods", "static pods are created")
                .by_hand("ls /etc/kubernetes/manifests")
                .interrupts(Interruption::ControlPlane);
        ApiServerReady "api-server-ready"
            => text("waiting for the API server", "the API server is ready")
                .by_hand("curl --insecure https://NODE:PORT/version").within_s(360)
                .awaited().before_disruptions();
        KubeletCertificate "kubelet-certificate"
            => text("requesting the kubelet certificate", "the kubelet has its certificate")
                .by_hand("openssl x509 -noout -text -in /var/lib/kubelet/pki/kubelet-client-current.pem")
                .within_s(360).with(Material::Token).interrupts(Interruption::Kubelet);
        NodeRegistered "node-registered"
            => text("registering the node again", "the node is registered")
                .by_hand("kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node NODE")
                .within_s(360).interrupts(Interruption::Kubelet);
        KubeletMoved "kubelet-moved"
            => text("restarting the kubelet with the new addresses", "the kubelet has the new addresses")
                .by_hand("kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node NODE -o wide")
                .within_s(300).by_admin();
        ControlPlaneMarked "control-plane-marked"
            => text("labelling the control plane node", "the control plane node is labelled")
                .by_hand("kubectl describe node NODE");
        AdminKubeconfig "admin-kubeconfig"
            => text("writing root's kubeconfig", "root's kubeconfig is written")
                .by_hand("kubectl config view");
        ControllersReady "controllers-ready"
            => text("waiting for the controller manager and the scheduler",
                "the controller manager and the scheduler are healthy")
                .by_hand("curl --insecure https://127.0.0.1:10257/healthz https://127.0.0.1:10259/readyz")
                .within_s(360).awaited();
        KubeletClientUsed "kubelet-client-used"
            => text("waiting until the API server uses its new certificate",
                "the API server uses its current certificate for kubelets")
                .by_hand("ls -l /etc/kubernetes/pki/apiserver-kubelet-client.crt").within_s(600)
                .awaited();
        TrustedAuthorities "trusted-authorities"
            => text("changing the trusted certificate authorities",
                "the certificate authorities in ca.crt are trusted")
                .by_hand("grep -c BEGIN /etc/kubernetes/pki/ca.crt").within_s(300).by_admin();
    }

    Etcd(EtcdGoal) {
        EtcdInstalled "etcd-installed" shown |release| release.version.to_string(),
            => text("installing etcd {}", "etcd {} is installed")
                .by_hand("etcd-{} --version").within_s(900).before_disruptions();
        EtcdKey "etcd-key"
            => text("creating a key for etcd", "the key for etcd exists")
                .by_hand("ls /etc/kubernetes/pki /etc/kubernetes/pki/etcd").within_s(60);
        EtcdCertificateIssued "etcd-certificate-issued"
            named |signing| signing.subject.node.as_str(),
            => text("signing the etcd certificate of {}", "the etcd certificate of {} is signed")
                .within_s(60).lives(Lifetime::WhileNeeded);
        EtcdCertificate "etcd-certificate" shown |issued| issued.subject.path("crt"),
            => text("installing the etcd certificate", "the etcd certificate is installed")
                .by_hand("openssl verify -CAfile /etc/kubernetes/pki/etcd/ca.crt {}")
                .within_s(60);
        EtcdMember "etcd-member"
            => text("joining etcd", "the etcd member has joined")
                .by_hand("curl http://127.0.0.1:2381/health").within_s(300)
                .with(Material::Token).interrupts(Interruption::Etcd).before_disruptions();
        EtcdSealed "etcd-sealed"
            => text("sealing the etcd member", "the etcd member cannot start without its data")
                .by_hand("grep initial-cluster /etc/kubernetes/manifests/etcd.yaml").within_s(300)
                .interrupts(Interruption::Etcd);
        EtcdHealthy "etcd-healthy" shown |node| node.etcd_health(),
            => text("waiting for etcd", "all etcd members are healthy")
                .by_hand("{}").within_s(300).awaited();
        EtcdSnapshot "etcd-snapshot" shown |version| version.to_string(),
            => text("saving etcd", "etcd is saved in /var/lib/quorate-executor/etcd-before-{}.db")
                .within_s(900).lives(Lifetime::WhileNeeded);
        BackedUp "backed-up" shown |plan| plan.backups.repository.clone(),
            => text("backing up to {the repository}", "{the repository} has a verified backup")
                .by_hand("restic --repo {the repository} --password-file /etc/quorate/backup.key snapshots")
                .within_s(1_800).with(Material::BackupPassword);
        BackupMade "backup-made" shown |request| request.plan.backups.repository.clone(),
            => text("backing up to {the repository}", "{the repository} has a new verified backup")
                .by_hand("journalctl --unit quorate-backup").within_s(1_800)
                .with(Material::BackupPassword);
        RepositoryChecked "repository-checked"
            shown |request| request.plan.backups.repository.clone(),
            => text("reading all data in {the repository}", "all data in {the repository} are undamaged")
                .by_hand("restic --repo {the repository} --password-file /etc/quorate/backup.key check --read-data")
                .within_s(1_800).with(Material::BackupPassword);
        BackupsMoved "backups-moved" shown |goal| goal.plan.backups.repository.clone(),
            => text("moving backups to {the repository}", "{the repository} has the new password")
                .by_hand("restic --repo {the repository} --password-file /etc/quorate/backup.key snapshots")
                .within_s(3_600).by_admin().with(Material::BackupPassword);
        SpecCopied "spec-copied"
            => text("copying cluster.yaml for backups", "backups have this cluster.yaml")
                .within_s(60).lives(Lifetime::Record);
        Drilled "drilled" shown |request| request.plan.backups.repository.clone(),
            => text("starting a temporary control plane with the newest backup in {the repository}",
                "the newest backup in {the repository} served as a control plane")
                .by_hand("journalctl --unit quorate-temporary-api-server").within_s(900)
                .with(Material::BackupPassword);
        BackupsEnded "backups-ended"
            => text("ending backups", "backups are left to other nodes, or are off")
                .by_hand("systemctl status quorate-backup.timer").within_s(60);
        AuthorityRestored "authority-restored"
            => text("restoring the certificate authorities", "the certificate authorities are restored")
                .by_hand("ls /etc/kubernetes/pki").within_s(900).by_admin()
                .with(Material::BackupPassword);
        RestorePrepared "restore-prepared" shown |plan| plan.source(),
            => text("reading {the backup}", "the data of {the backup} are ready to be restored")
                .by_hand("ls /var/lib/etcd").within_s(900).by_admin().with(Material::BackupPassword);
        EtcdStopped "etcd-stopped" shown |restore| restore.id.clone(),
            => text("stopping etcd and the API server",
                "etcd and the API server have ended, and their data are in /var/lib/etcd/before-{}")
                .by_hand("ctr --namespace k8s.io tasks list").by_admin();
        EtcdRestored "etcd-restored"
            => text("restoring etcd", "etcd has the restored data")
                .by_hand("ls /var/lib/etcd/member").by_admin();
        ServersResumed "servers-resumed"
            => text("starting the servers with their former settings",
                "the servers run with the restored data")
                .by_hand("ls /etc/kubernetes/manifests").within_s(900).by_admin();
        EtcdDefragmented "etcd-defragmented"
            => text("defragmenting the etcd member", "the etcd member is defragmented")
                .by_hand("ls -lh /var/lib/etcd/member/snap/db").within_s(900)
                .interrupts(Interruption::Etcd);
        EtcdDisarmed "etcd-disarmed"
            => text("disarming the alarm NOSPACE", "etcd has no alarm NOSPACE")
                .by_hand("curl http://127.0.0.1:2381/health").within_s(60);
        RestoreEnded "restore-ended"
            => text("ending the restore", "no restore is under way")
                .by_hand("ls /var/lib/quorate-executor/restore.json").within_s(60);
        RestoreAborted "restore-aborted"
            => text("starting etcd with its former data", "etcd has its former data")
                .by_hand("ls /var/lib/etcd/member").by_admin();
        EtcdMemberRemoved "etcd-member-removed"
            named |member| member.node.as_str(), shown |member| member.to_string(),
            => text("removing the etcd member {}", "the etcd member {} is removed").by_admin();
        Rehearsed "rehearsed" shown |goal| goal.image.rsplit(':').next()?.to_owned(),
            => text("starting a temporary API server {} with the newest backup",
                "an API server {} has read all objects of the newest backup")
                .by_hand("journalctl --unit quorate-temporary-api-server").within_s(1_800)
                .with(Material::BackupPassword);
    }

    Cluster(ClusterGoal) {
        ClusterConfig "cluster-config"
            => text("uploading the cluster configuration", "the cluster configuration is uploaded")
                .by_hand("kubectl -n kube-system get configmap kubeadm-config -o yaml")
                .before_disruptions();
        JoinAccess "join-access"
            => text("granting nodes access to join", "nodes have access to join")
                .by_hand("kubectl -n kube-public get configmap cluster-info -o yaml")
                .with(Material::Token);
        WaveSize "wave-size"
            => text("recording maxUnavailable", "maxUnavailable is recorded")
                .by_hand("kubectl -n kube-system get configmap quorate-updates -o yaml")
                .within_s(60).lives(Lifetime::Record);
        Addons "addons"
            => text("installing CoreDNS and kube-proxy", "CoreDNS and kube-proxy are installed")
                .by_hand("kubectl -n kube-system get deployment,daemonset")
                .within_s(600).interrupts(Interruption::KubeProxy);
        BootstrapToken "bootstrap-token"
            => text("creating a bootstrap token", "a bootstrap token exists")
                .with(Material::TokenAndCertificates).lives(Lifetime::WhileNeeded);
        BootstrapTokenDeleted "bootstrap-token-deleted"
            => text("deleting the bootstrap token", "the bootstrap tokens of quorate are deleted")
                .lives(Lifetime::Cleanup);
        Network "network" shown |manifest| manifest.name.clone(),
            => text("installing {the network plugin}", "{the network plugin} is installed")
                .by_hand("kubectl get daemonset -A")
                .within_s(600).interrupts(Interruption::Network);
        AddonInstalled "addon-installed" named |addon| addon.name.as_str(),
            => text("installing add-on {}", "add-on {} is installed")
                .by_hand("kubectl -n kube-system get configmap quorate-addon-{} -o yaml")
                .within_s(600).with(Material::AddonContent).interrupts(Interruption::Addon);
        AddonReady "addon-ready" named |addon| addon.name.as_str(),
            => text("waiting for add-on {}", "add-on {} is ready")
                .by_hand("kubectl get daemonset,deployment,statefulset -A").awaited();
        AddonRemoved "addon-removed" named |addon| addon.name.as_str(),
            => text("uninstalling add-on {}", "add-on {} is uninstalled")
                .by_hand("kubectl -n kube-system get configmap")
                .within_s(600).interrupts(Interruption::Addon);
        NodesReady "nodes-ready"
            => text("waiting for nodes to be Ready", "all nodes are Ready")
                .by_hand("kubectl get nodes").within_s(360).awaited();
        SystemPodsReady "system-pods-ready"
            => text("waiting for system pods", "all system pods are ready")
                .by_hand("kubectl get pods -A -o wide").within_s(600).awaited();
        EndpointReady "endpoint-ready"
            => text("waiting for the endpoint", "the endpoint leads to the API server")
                .by_hand("kubectl cluster-info").awaited();
        ProxyRedirected "proxy-redirected"
            => text("giving kube-proxy the new endpoint", "kube-proxy has the new endpoint")
                .by_hand("kubectl -n kube-system get configmap kube-proxy -o yaml").by_admin();
        ClusterDns "cluster-dns"
            => text("waiting for cluster DNS", "cluster DNS is answering")
                .by_hand("kubectl -n kube-system get endpointslices").within_s(300).awaited();
        PodNetwork "pod-network"
            => text("waiting for the pod network", "the pod network reaches all nodes")
                .by_hand("ip route show").within_s(300).awaited();
        DnsSpread "dns-spread"
            => text("spreading CoreDNS over nodes", "CoreDNS is running on several nodes")
                .by_hand("kubectl -n kube-system get pods -l k8s-app=kube-dns -o wide")
                .within_s(120);
        NodeRemoved "node-removed" named |removal| removal.node.as_str(),
            => text("deleting node {} and its pods", "node {} and its pods are deleted")
                .by_admin();
        RemovalRecorded "removal-recorded" named |record| record.node.as_str(),
            => text("recording the removal of {}", "the removal of {} is recorded").by_admin();
        NodeLabels "node-labels"
            => text("setting labels and taints of nodes", "nodes have their labels and taints")
                .by_hand("kubectl get nodes --show-labels");
        KubeletRequests "kubelet-requests"
            => text("approving requests for serving certificates",
                "requests for serving certificates are approved")
                .by_hand("kubectl get csr").within_s(1_800);
        KubeletsRecorded "kubelets-recorded"
            => text("recording the addresses of kubelets", "the addresses of kubelets are recorded")
                .by_hand("kubectl -n kube-system get configmap quorate-kubelets -o yaml");
        KubeletServing "kubelet-serving" named |kubelet| kubelet.node.as_str(),
            => text("approving the serving certificate of {}",
                "the kubelet of {} serves with a signed certificate")
                .by_hand("kubectl get --raw /api/v1/nodes/{}/proxy/healthz").within_s(600);
        SecretsEncrypted "secrets-encrypted" shown |key| key.to_string(),
            => text("encrypting Secrets with key {}", "Secrets are encrypted with key {}")
                .by_hand("kubectl -n kube-system get configmap quorate-encryption -o yaml")
                .within_s(1_800);
        NodeScheduling "node-scheduling"
            named |it| it.node.as_str(), shown |it| it.label(),
            => text("marking node {}", "Kubernetes has node {}").within_s(60);
        NodeDrained "node-drained" named |drain| drain.node.as_str(),
            => text("draining node {}", "node {} is drained")
                .by_hand("kubectl get pods -A -o wide --field-selector spec.nodeName={}")
                .within_s(1_800);
        NodeReturned "node-returned" named |node| node.as_str(),
            => text("ending the drain of {}", "the drain of {} has ended")
                .by_hand("kubectl get node {}")
                .within_s(60).lives(Lifetime::Restore).before_disruptions();
        RemovedApisUnused "removed-apis-unused" shown |version| version.to_string(),
            => text("looking for clients of APIs that {} does not have",
                "clients use only APIs that {} has")
                .by_hand("kubectl get --raw /metrics | grep apiserver_requested_deprecated_apis");
        GatesOpen "gates-open" named |goal| goal.turn.as_str(), shown |goal| goal.node().to_owned(),
            => text("waiting for the gates before {}", "the gates are open for {}")
                .awaited().lives(Lifetime::WhileNeeded);
        RetiredAuthoritiesRemoved "retired-authorities-removed"
            => text("removing retired CAs for aggregated API servers", "aggregated API servers trust no retired CA")
                .by_hand("kubectl -n kube-system get configmap extension-apiserver-authentication -o yaml")
                .within_s(60);
        ApplicationsStopped "applications-stopped"
            => text("stopping the applications", "all nodes are cordoned, and the applications have stopped")
                .by_hand("kubectl get pods -A -o wide").within_s(600).by_admin();
        StorageReady "storage-ready"
            => text("waiting for the storage", "the pods of the storage are ready")
                .by_hand("kubectl -n kube-system get configmap quorate-shutdown -o yaml").within_s(600);
        StorageGatesOpen "storage-gates-open"
            => text("waiting for the gates", "the gates are open for the applications");
        ApplicationsReleased "applications-released"
            => text("uncordoning the nodes", "the nodes accept pods again").by_hand("kubectl get nodes");
        NamespacesExempt "namespaces-exempt"
            => text("labelling namespaces for Pod Security", "namespaces have their labels for Pod Security")
                .by_hand("kubectl get namespaces --label-columns pod-security.kubernetes.io/enforce")
                .before_disruptions();
        FailoverRights "failover-rights"
            => text("setting the rights of the failover", "the rights of the failover are set")
                .by_hand("kubectl get clusterrole quorate-failover --ignore-not-found -o yaml")
                .within_s(60);
        NodesBarred "nodes-barred"
            => text("barring removed nodes", "removed nodes cannot register again")
                .by_hand("kubectl get validatingadmissionpolicy quorate-removed-nodes -o yaml")
                .within_s(60).by_admin();
        NodesAdmitted "nodes-admitted"
            => text("admitting nodes that were once removed", "the joining nodes may register")
                .by_hand("kubectl get validatingadmissionpolicy quorate-removed-nodes -o yaml")
                .within_s(60);
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
