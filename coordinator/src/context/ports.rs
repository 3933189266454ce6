//! The ports of the service of each context, in ports.json beside contexts.yaml.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use quorate_proto::{ENROL_PORT, stored};
use serde::{Deserialize, Serialize};

use super::file::{self, failed};
use super::{ContextError, Contexts};
use crate::site::replace_private;

const NAME: &str = "ports.json";
/// Those of the system's service, and of the samples for cloud-init and Prometheus.
const USUAL: [u16; 2] = [ENROL_PORT, 7446];
const FURTHER: u16 = 7450;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ports {
    pub(crate) enrolment: u16,
    pub(crate) metrics: u16,
}

/// A removed context keeps its entry: its service may still run, and it may be added again.
#[derive(Default, Serialize, Deserialize)]
struct Document {
    contexts: BTreeMap<String, Ports>,
}

impl Contexts {
    /// Returns the ports of each context whose service has ever started.
    pub(crate) fn ports(&self) -> Result<BTreeMap<String, Ports>, ContextError> {
        let Some(folders) = &self.folders else { return Ok(BTreeMap::new()) };
        Ok(read(&folders.config.join(NAME))?.contexts)
    }

    /// Returns the ports of a context. At first, these are the first pair that nothing else has.
    pub(crate) fn assign_ports(
        &self,
        name: &str,
        is_free: impl Fn(u16) -> bool,
    ) -> Result<Ports, ContextError> {
        let directory = &self.folders()?.config;
        // systemd starts the services of all contexts simultaneously.
        let _lock = file::lock(directory)?;
        let path = directory.join(NAME);
        let mut document = read(&path)?;
        if let Some(ports) = document.contexts.get(name) {
            return Ok(*ports);
        }
        let taken = Vec::from_iter(
            document.contexts.values().flat_map(|ports| [ports.enrolment, ports.metrics]),
        );
        let further = (FURTHER..u16::MAX).step_by(2).map(|port| [port, port + 1]);
        let mut pairs = std::iter::once(USUAL).chain(further);
        let free =
            pairs.find(|pair| pair.iter().all(|port| !taken.contains(port) && is_free(*port)));
        let Some([enrolment, metrics]) = free else {
            return Err(failed("find free ports for", &path)(ErrorKind::AddrInUse.into()));
        };
        let ports = Ports { enrolment, metrics };
        document.contexts.insert(name.to_owned(), ports);
        replace_private(&path, format!("{:#}\n", stored::document(&document)))
            .map_err(failed("write", &path))?;
        Ok(ports)
    }
}

fn read(path: &Path) -> Result<Document, ContextError> {
    match fs::read(path) {
        Ok(json) => stored::read(&path.display().to_string(), &json).map_err(ContextError::Format),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Document::default()),
        Err(error) => Err(failed("read", path)(error)),
    }
}
