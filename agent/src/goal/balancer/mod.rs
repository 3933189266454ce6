//! Goals of the load balancer for the API servers, and the trait that its programs implement.

mod added_settings;
mod backend_drained;
mod backend_up;
mod balancer_answers;
mod haproxy;
mod load_balancer;
mod loaded;
mod nginx;
mod other_services;
mod selinux;
mod virtual_ip;

use async_trait::async_trait;
use quorate_proto::goal::{BalancerGoal, BalancerProgram, HealthCheck, LoadBalancer};
use quorate_proto::{Finding, Secret};

use self::haproxy::HaProxy;
pub(in crate::goal) use self::loaded::record_loaded;
use self::nginx::Nginx;
use super::own_file::WRITTEN;
use super::{Work, modules};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

/// Returns the implementation of a program.
pub(in crate::goal) fn program(program: BalancerProgram) -> &'static dyn Balancer {
    match program {
        BalancerProgram::Haproxy(HealthCheck::Readyz) => &HaProxy(HealthCheck::Readyz),
        BalancerProgram::Haproxy(HealthCheck::Tcp) => &HaProxy(HealthCheck::Tcp),
        BalancerProgram::Nginx => &Nginx,
    }
}

fn drop_in_path(unit: &str) -> String {
    format!("/etc/systemd/system/{unit}.service.d/quorate.conf")
}

modules!(BalancerGoal {
    BalancerGoal::Selinux(goal) => selinux(goal),
    BalancerGoal::LoadBalancer(goal) => load_balancer(goal),
    BalancerGoal::BackendDrained(node) => backend_drained(node),
    BalancerGoal::BackendUp(node) => backend_up(node),
    BalancerGoal::BalancerAnswers(port) => balancer_answers(*port),
    BalancerGoal::VirtualIp(goal) => virtual_ip(goal),
});

#[async_trait]
pub(in crate::goal) trait Balancer: Sync {
    /// Returns the name of its service and of its package.
    fn unit(&self) -> &'static str;

    /// Returns the path of its configuration.
    fn path(&self) -> &'static str;

    /// Returns the drop-in for its unit. Not every distribution lets it restart by itself.
    fn drop_in(&self) -> String {
        format!("{WRITTEN}[Service]\nRestart=always\n")
    }

    fn config(&self, goal: &LoadBalancer) -> Config;

    /// Returns a refusal if the program serves something else than this port of the cluster.
    async fn refusal(&self, host: &dyn Host, port: u16) -> Result<Option<Finding>>;

    /// Returns the command that fails if the program would reject a configuration file.
    fn test(&self, path: &str) -> Command;

    /// Returns the description of the configuration with which the program runs.
    async fn description(&self, host: &dyn Host) -> Result<String>;

    /// Returns the name of the processes that each reload replaces.
    fn worker(&self) -> &'static str;

    /// Returns whether the program runs with this configuration; `false` if it does not reply.
    async fn runs(&self, host: &dyn Host, config: &Config) -> Result<bool> {
        match self.description(host).await {
            // A person who edits the file leaves its description as it is.
            Ok(description) if description == config.description => {
                loaded::has_read(host, self.worker(), self.path()).await
            }
            Ok(_) | Err(HostError::Unreachable { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Runs a program that validates a configuration, which is in this file of its folder. It runs as a
/// unit, because the programs bind ports and change their user, which the executor may not do.
async fn validate(
    host: &dyn Host,
    work: &Work<'_>,
    command: Command,
    file: &str,
    config: &str,
) -> Result<()> {
    let files = vec![(file.to_owned(), Secret::new(config.to_owned()))];
    host.run_unit(&Unit::new(Profile::Client, command).with_files(files), work.progress).await
}

/// A configuration, and the description that the running program returns for it.
pub(in crate::goal) struct Config {
    pub text: String,
    pub description: String,
}
