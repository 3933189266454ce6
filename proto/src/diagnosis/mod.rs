//! Known causes of failures with their remedies, best practices, and the evidence for both that
//! agents collect.

mod causes;
mod evidence;
mod folders;
mod objects;
mod outcomes;
mod pod_paths;
mod practices;
mod remedies;
mod stuck;
mod survey;

pub use causes::{Cause, Signature};
pub use evidence::{
    Component, Disk, DnsAnswer, DnsProbes, EtcdEvidence, Evidence, Link, ManifestFile, PodLog,
    PortState, Probes, Readiness, RunState,
};
pub use folders::RestrictedFolder;
pub use objects::{Budget, NodeObject, Objects, PodObject, Resources};
pub use outcomes::{Malfunction, Outcomes, ProbeResult, Safeguards, YoungMalfunction};
pub use pod_paths::{PathReport, PathResult, PathTests, PodPath, ProbePod};
pub use practices::{Practice, Recommendation};
pub use remedies::{Remedy, Treatment};
use serde::Serialize;
pub use stuck::{Obstacle, Stuck};
pub use survey::{Connection, Fsync, PathMtu, Port, Protocol, SurveyReply, SurveyStep};

/// How much a cause harms a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Everything works at the moment.
    Warning,
    /// A component does not work.
    Error,
    /// The API or the DNS of the cluster does not work.
    Critical,
}

impl Cause {
    /// Returns the cause that the output of a failed step shows.
    pub fn in_output<'a>(lines: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let lines: Vec<&str> = lines.into_iter().collect();
        let contains = |fragment: &&str| lines.iter().any(|line| line.contains(fragment));
        if lines.iter().any(|line| lacks_watches(line)) {
            return Some(Self::InotifyLimits);
        }
        Self::ALL.iter().copied().find(|cause| {
            let Signature { output, any_output, .. } = cause.row();
            (!output.is_empty() && output.iter().all(contains)) || any_output.iter().any(contains)
        })
    }

    /// Returns the cause that a line in the log of a failing component shows.
    pub fn in_log(line: &str) -> Option<Self> {
        let matches = |cause: &Self| cause.row().log.iter().any(|text| line.contains(text));
        if lacks_watches(line) {
            return Some(Self::InotifyLimits);
        }
        Self::ALL.iter().copied().find(matches)
    }

    /// Does the same for a known component. A signature counts only for the components that it is
    /// about: containerd has the same database library as etcd.
    pub fn in_log_of(component: &str, line: &str) -> Option<Self> {
        const OF_ETCD: [Cause; 3] =
            [Cause::EtcdDamaged, Cause::MemberRemoved, Cause::LearnerMarkLeft];
        if component == "containerd" && rejects_database(line) {
            return Some(Self::RuntimeDatabaseDamaged);
        }
        let cause = Self::in_log(line)?;
        if cause == Self::EtcdDamaged && component == "containerd" {
            return Some(Self::RuntimeDatabaseDamaged);
        }
        (component == "etcd" || !OF_ETCD.contains(&cause)).then_some(cause)
    }

    /// Returns whether it is about an object of others, which by itself fails no run.
    pub fn is_of_others(self) -> bool {
        matches!(
            self,
            Self::WebhookDown
                | Self::ApiServiceDown
                | Self::HostPortClosed
                | Self::IssuerUnusable
                | Self::NameServerAbsent
                | Self::NamespaceStuck
                | Self::SearchDomainWildcard
                | Self::StartupTaintLeft
        )
    }

    /// Returns whether it ends a component at its start. The lines of others may be old, or effects.
    pub fn is_fatal(self) -> bool {
        const FATAL: [Cause; 12] = [
            Cause::RuntimeDatabaseDamaged,
            Cause::UnknownFlag,
            Cause::UnknownFeatureGate,
            Cause::ConfigInvalid,
            Cause::CriDisabled,
            Cause::PortInUse,
            Cause::SwapOn,
            Cause::InotifyLimits,
            Cause::DnsLoop,
            Cause::EtcdDamaged,
            Cause::MemberRemoved,
            Cause::LearnerMarkLeft,
        ];
        FATAL.contains(&self)
    }

    /// Returns the cause and its remedy in one line, for a cause without a subject.
    pub fn advice(self) -> String {
        let Signature { text, remedy, .. } = self.row();
        format!("{text}: {remedy}")
    }
}

/// Returns whether containerd cannot open its database, or its CRI finds that inconsistent.
fn rejects_database(line: &str) -> bool {
    let has_any = |texts: &[&str]| texts.iter().any(|text| line.contains(text));
    (line.contains("failed to load plugin") && has_any(&["invalid database", "checksum error"]))
        || (line.contains("failed to recover state")
            && has_any(&["is reserved for", "failed to get metadata"]))
}

/// The kernel reports a lack of inotify watches as a lack of space.
fn lacks_watches(line: &str) -> bool {
    line.contains("inotify") && line.contains("o space left on device")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_steps() -> impl Iterator<Item = Cause> {
        Cause::ALL.iter().copied().filter(|cause| !cause.row().output.is_empty())
    }

    #[test]
    fn known_failures_have_cause_and_remedy() {
        let texts = of_steps()
            .map(|cause| format!("{}\n  {}\n", cause.row().output.join(" ... "), cause.advice()));
        insta::assert_snapshot!(texts.collect::<String>());
    }

    #[test]
    fn all_fragments_are_required() {
        let first =
            "error execution phase upload-config/kubeadm: could not bootstrap the admin user";
        assert_eq!(Cause::in_output([first]), None, "the other half is missing");
        let both = [first, "client rate limiter: context deadline exceeded"];
        assert_eq!(Cause::in_output(both), Some(Cause::BalancerNotRouting));
    }

    #[test]
    fn specific_entry_precedes_general_one() {
        let general = "Get \"http://127.0.0.1:10248/healthz\": connection refused";
        let specific = "failed to run Kubelet: running with swap on is not supported";
        assert_eq!(Cause::in_output([general]), Some(Cause::KubeletNotRunning));
        assert_eq!(Cause::in_output([general, specific]), Some(Cause::SwapOn));
    }

    #[test]
    fn every_entry_is_reachable() {
        for cause in of_steps() {
            assert_eq!(Cause::in_output(cause.row().output.iter().copied()), Some(cause));
        }
        for &cause in Cause::ALL {
            for text in cause.row().log {
                assert_eq!(Cause::in_log(text), Some(cause));
            }
        }
    }

    /// The lines are from apt 2.6, apt 3.0 with sqv, dnf 4.14 and dnf 5.4.
    #[test]
    fn failures_of_signatures_are_distinguished() {
        use Cause::{PackageKeyExpired, PackageKeyWrong, PackagesNotSigned};
        let unsigned = "E: The repository 'file:/srv/deb ./ InRelease' is not signed.";
        for (line, cause) in [
            ("signatures were invalid: EXPKEYSIG C25AB59D30070B37", PackageKeyExpired),
            ("The primary key is not live   because: Expired on 2025-01-31", PackageKeyExpired),
            ("the public key is not available: NO_PUBKEY C25AB59D30070B37", PackageKeyWrong),
            ("Missing key 2E5B7C71, which is needed to verify signature.", PackageKeyWrong),
            ("", PackagesNotSigned),
        ] {
            assert_eq!(Cause::in_output([line, unsigned]), Some(cause), "{line}");
        }
        let invalid = |why| format!("repomd.xml GPG signature verification error: {why}");
        let missing = "GPG verification is enabled, but GPG signature is not available.";
        for (line, cause) in [
            (invalid("Bad PGP signature: key has expired"), PackageKeyExpired),
            (invalid("Bad GPG signature"), PackageKeyWrong),
            (invalid("Signing key not found"), PackageKeyWrong),
            (missing.to_owned(), PackagesNotSigned),
        ] {
            assert_eq!(Cause::in_output([&*line]), Some(cause), "{line}");
        }
    }

    #[test]
    fn remedies_go_from_mild_to_strong() {
        for cause in Cause::ALL {
            let strong = |it: &Remedy| [Remedy::ReplaceMember, Remedy::Rejoin].contains(it);
            // A member without data is in the way of the join.
            let is_ordered = cause.row().remedies.is_sorted_by_key(strong);
            assert!(is_ordered || *cause == Cause::NodeNotJoined, "{cause}");
        }
    }

    #[test]
    fn signature_counts_only_for_its_component() {
        let of = |component| Cause::in_log_of(component, "go.etcd.io/bbolt.(*freelist).read");
        let expected = [Some(Cause::EtcdDamaged), Some(Cause::RuntimeDatabaseDamaged), None];
        assert_eq!(["etcd", "containerd", "kube-system/cache"].map(of), expected);
    }

    #[test]
    fn lack_of_watches_is_no_full_disk() {
        let line = "inotify_add_watch /sys/fs/cgroup: no space left on device";
        assert_eq!(
            [Cause::in_log(line), Cause::in_output([line])],
            [Some(Cause::InotifyLimits); 2]
        );
    }

    #[test]
    fn unknown_failure_has_no_cause() {
        assert_eq!(Cause::in_output(["some other failure"]), None);
        assert_eq!(Cause::in_log("some other failure"), None);
    }
}
