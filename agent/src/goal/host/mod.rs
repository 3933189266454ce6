//! Goals that prepare a machine for Kubernetes.

pub(in crate::goal) mod agent;
pub(in crate::goal) mod api_server_files;
mod apt;
mod boot_file;
pub(in crate::goal) mod cluster_removed;
mod dnf;
mod etcd_folder;
mod failover;
mod fault_survived;
mod files;
mod firewall;
mod further_packages;
mod further_pods;
pub(in crate::goal) mod hardened;
mod hook_run;
mod hosts;
pub(in crate::goal) mod inspected;
mod kernel_modules;
mod node_packages;
mod package_files;
mod package_key;
pub(in crate::goal) mod package_manager;
mod package_remedy;
mod package_source;
pub(in crate::goal) mod packages;
mod packages_available;
mod packages_downloaded;
pub(in crate::goal) mod proxy;
pub(in crate::goal) mod rebooted;
mod repository_erased;
pub(in crate::goal) mod reset;
pub(in crate::goal) mod service_running;
mod swap_off;
mod sysctls;
mod time_servers;
mod time_sync;
mod unchanged;
pub(in crate::goal) mod updated;

use quorate_proto::goal::HostGoal;

use self::agent::{confirmed as agent_confirmed, installed as agent_installed};
use super::keys::{keys_changed, next_keys, next_keys_sealed, tokens_renewed};
use super::kubeadm::transfer::{received, requested, sealed};
use super::modules;
use super::moves::{move_noted, servers_moved};
use super::repair::{mended, vacated};
use super::shutdown::{node_resumed, powered_off, shutdown_noted};

modules!(HostGoal {
    HostGoal::Inspected(goal) => inspected(goal),
    HostGoal::Proxy(goal) => proxy(goal),
    HostGoal::HookRun(hook) => hook_run(hook),
    HostGoal::Hosts(goal) => hosts(goal),
    HostGoal::SwapOff => swap_off(),
    HostGoal::KernelModules(goal) => kernel_modules(goal),
    HostGoal::Sysctls(goal) => sysctls(goal),
    HostGoal::PackageSource(source) => package_source(source),
    HostGoal::Packages(goal) => node_packages(goal),
    HostGoal::PackagesAvailable(goal) => packages_available(goal),
    HostGoal::PackagesDownloaded(goal) => packages_downloaded(goal),
    HostGoal::AuthoritiesRequested => requested(),
    HostGoal::AuthoritiesSealed(goal) => sealed(goal),
    HostGoal::AuthoritiesReceived(goal) => received(goal),
    HostGoal::ServiceRunning(service) => service_running(service),
    HostGoal::FurtherPackages(goal) => further_packages(goal),
    HostGoal::FurtherPods(goal) => further_pods(goal),
    HostGoal::EtcdFolder(goal) => etcd_folder(goal),
    HostGoal::Hardened(goal) => hardened(goal),
    HostGoal::Unchanged(digest) => unchanged(digest),
    HostGoal::TimeSync => time_sync(),
    HostGoal::Firewall(goal) => firewall(goal),
    HostGoal::ApiServerFiles(goal) => api_server_files(goal),
    HostGoal::Rebooted(goal) => rebooted(goal),
    HostGoal::FaultSurvived(goal) => fault_survived(goal),
    HostGoal::Reset(goal) => reset(goal),
    HostGoal::ClusterRemoved => cluster_removed(),
    HostGoal::RepositoryErased(copied) => repository_erased(copied),
    HostGoal::AgentInstalled(release) => agent_installed(release),
    HostGoal::AgentConfirmed(release) => agent_confirmed(release),
    HostGoal::Mended(goal) => mended(goal),
    HostGoal::Vacated(goal) => vacated(goal),
    HostGoal::Files(goal) => files(goal),
    HostGoal::TimeServers(goal) => time_servers(goal),
    HostGoal::Updated(goal) => updated(goal),
    HostGoal::NextKeys(goal) => next_keys(goal),
    HostGoal::NextKeysSealed(goal) => next_keys_sealed(goal),
    HostGoal::KeysChanged(goal) => keys_changed(goal),
    HostGoal::TokensRenewed(key) => tokens_renewed(key),
    HostGoal::ShutdownNoted(is_wanted) => shutdown_noted(*is_wanted),
    HostGoal::MoveNoted(is_wanted) => move_noted(*is_wanted),
    HostGoal::ServersMoved(goal) => servers_moved(goal),
    HostGoal::Failover(settings) => failover(settings.as_ref()),
    HostGoal::PoweredOff => powered_off(),
    HostGoal::NodeResumed(node) => node_resumed(node),
});
