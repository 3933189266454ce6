//! The agent's own settings, /etc/quorate/agent.yaml. Settings of the cluster are in cluster.yaml,
//! and come with each operation.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use quorate_proto::stored::{self, FormatError};
use serde::Deserialize;

use crate::enrol::identity;
use crate::host::{Files, HostError};

/// The default path.
pub const PATH: &str = "/etc/quorate/agent.yaml";

/// Why the settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("reading the settings {path}")]
    Read {
        path: String,
        #[source]
        source: HostError,
    },
    #[error("the settings {path} do not exist; create the file, or omit --settings to use {PATH}")]
    Missing { path: String },
    #[error("the settings {path} are invalid; correct them and run `quorate-agent check-config`")]
    Yaml {
        path: String,
        /// Contains the position and the line.
        #[source]
        source: Box<serde_saphyr::Error>,
    },
    #[error("{path}: {key} is {value:?}, but must be an absolute path")]
    Relative { path: String, key: &'static str, value: String },
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// The agent's settings. All of them are optional in the file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", default)]
pub struct Settings {
    pub format_version: u64,
    /// The address of the front end.
    pub listen: SocketAddr,
    /// The folder of the executor's ledger.
    pub state_folder: String,
    /// The folder of the node's key and certificate.
    pub identity_folder: String,
    pub log_level: LogLevel,
    pub enrol: EnrolSettings,
    pub metrics: MetricsSettings,
    pub drift: DriftSettings,
}

/// The settings of `/metrics`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", default)]
pub struct MetricsSettings {
    /// `None` turns metrics off.
    pub listen: Option<SocketAddr>,
    pub tls: Option<MetricsTls>,
}

/// The paths of PEM files for `/metrics`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct MetricsTls {
    pub cert_file: String,
    pub key_file: String,
    /// The authorities of clients; `None` accepts clients without a certificate.
    pub client_ca_file: Option<String>,
}

/// The settings of the check for drift.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", default)]
pub struct DriftSettings {
    pub every: Interval,
}

/// The time between two checks; `None` turns them off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Interval(pub Option<Duration>);

impl Default for Interval {
    fn default() -> Self {
        Self(Some(Duration::from_mins(10)))
    }
}

impl TryFrom<String> for Interval {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text == "never" {
            return Ok(Self(None));
        }
        let time = quorate_proto::parse_duration(&text).ok().filter(|time| time.as_secs() >= 10);
        time.map(|time| Self(Some(time)))
            .ok_or("an interval is at least 10s, such as 10m, or never")
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.map(|time| time.as_secs()) {
            None => f.write_str("never"),
            Some(seconds) if seconds.is_multiple_of(60) => write!(f, "{}m", seconds / 60),
            Some(seconds) => write!(f, "{seconds}s"),
        }
    }
}

impl Default for MetricsSettings {
    fn default() -> Self {
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, quorate_proto::METRICS_PORT));
        Self { listen: Some(listen), tls: None }
    }
}

impl fmt::Display for MetricsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listen = self.listen.map_or_else(|| "null".to_owned(), |at| format!("\"{at}\""));
        write!(f, "{{listen: {listen}")?;
        if let Some(MetricsTls { cert_file, key_file, client_ca_file }) = &self.tls {
            write!(f, ", tls: {{certFile: {cert_file:?}, keyFile: {key_file:?}")?;
            client_ca_file.iter().try_for_each(|file| write!(f, ", clientCaFile: {file:?}"))?;
            f.write_str("}")?;
        }
        f.write_str("}")
    }
}

/// The settings of `quorate-agent enrol`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", default)]
pub struct EnrolSettings {
    /// `HOST:PORT` of each coordinator, in the order in which they are tried.
    pub coordinators: Vec<String>,
}

/// The least severe messages in the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            format_version: stored::VERSION,
            listen: SocketAddr::from((Ipv6Addr::UNSPECIFIED, quorate_proto::AGENT_PORT)),
            state_folder: "/var/lib/quorate-executor".to_owned(),
            identity_folder: identity::FOLDER.to_owned(),
            log_level: LogLevel::Info,
            enrol: EnrolSettings::default(),
            metrics: MetricsSettings::default(),
            drift: DriftSettings::default(),
        }
    }
}

impl Settings {
    /// Returns the settings in a file, or the defaults if the default file does not exist.
    pub async fn load(host: &dyn Files, path: &str) -> Result<Self, SettingsError> {
        match host.text(path).await {
            Ok(None) if path == PATH => Ok(Self::default()),
            Ok(None) => Err(SettingsError::Missing { path: path.to_owned() }),
            Ok(Some(text)) => Self::parse(&text, path),
            Err(source) => Err(SettingsError::Read { path: path.to_owned(), source }),
        }
    }

    fn parse(text: &str, path: &str) -> Result<Self, SettingsError> {
        let path = path.to_owned();
        // YAML reads a file with only comments as null.
        let blank = |line: &str| line.trim().is_empty() || line.trim_start().starts_with('#');
        if text.lines().all(blank) {
            return Ok(Self::default());
        }
        // First, because another version may have other keys.
        if let Ok(document) = serde_saphyr::from_str::<serde_json::Value>(text)
            && let Some(version) = document.get("formatVersion")
        {
            stored::check(&path, &version.to_string())?;
        }
        let settings: Self = match serde_saphyr::from_str(text) {
            Ok(settings) => settings,
            Err(source) => return Err(SettingsError::Yaml { path, source: Box::new(source) }),
        };
        let folders = [
            ("stateFolder", &settings.state_folder),
            ("identityFolder", &settings.identity_folder),
        ];
        for (key, folder) in folders {
            if !folder.starts_with('/') {
                return Err(SettingsError::Relative { path, key, value: folder.clone() });
            }
        }
        Ok(settings)
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // YAML and Rust quote texts in the same way. An IPv6 address would be a list.
        writeln!(f, "listen: {:?}", self.listen.to_string())?;
        writeln!(f, "stateFolder: {}", self.state_folder)?;
        writeln!(f, "identityFolder: {}", self.identity_folder)?;
        writeln!(f, "logLevel: {}", self.log_level)?;
        writeln!(f, "enrol: {{coordinators: {:?}}}", self.enrol.coordinators)?;
        writeln!(f, "metrics: {}", self.metrics)?;
        writeln!(f, "drift: {{every: {}}}", self.drift.every)
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::in_one_line;

    use super::*;
    use crate::host::fake::FakeHost;

    const SAMPLE: &str = include_str!("../../packaging/agent.yaml");

    #[test]
    fn the_packaged_sample_shows_the_defaults() {
        assert_eq!(Settings::parse(SAMPLE, PATH).unwrap(), Settings::default());
        let shown: Vec<_> = SAMPLE.lines().filter_map(|line| line.strip_prefix("#")).collect();
        let shown = shown.into_iter().filter(|line| !line.starts_with(' ')).collect::<Vec<_>>();
        let uncommented = Settings::parse(&shown.join("\n"), PATH).unwrap();
        assert_eq!(uncommented, Settings::default());
        assert_eq!(shown.join("\n") + "\n", Settings::default().to_string());
    }

    #[tokio::test]
    async fn a_file_that_was_named_has_to_be_there() {
        let host = FakeHost::bare();
        assert_eq!(Settings::load(&host, PATH).await.unwrap(), Settings::default());
        let missing = Settings::load(&host, "/etc/quorate/agnet.yaml").await.unwrap_err();
        assert!(matches!(missing, SettingsError::Missing { .. }), "{missing:?}");
    }

    #[test]
    fn a_setting_that_is_left_out_has_its_default() {
        let settings = Settings::parse("listen: '[::]:7000'\n", PATH).unwrap();
        let listen = "[::]:7000".parse().unwrap();
        assert_eq!(settings, Settings { listen, ..Settings::default() });
    }

    #[test]
    fn coordinators_read_back_as_they_are_shown() {
        let text = "enrol:\n  coordinators: [10.0.0.5:7444, '[fd00::5]:7444']\n";
        let settings = Settings::parse(text, PATH).unwrap();
        assert_eq!(settings.enrol.coordinators, ["10.0.0.5:7444", "[fd00::5]:7444"]);
        assert_eq!(Settings::parse(&settings.to_string(), PATH).unwrap(), settings);
        assert!(Settings::parse("enrol: {coordinator: a}\n", PATH).is_err());
    }

    #[test]
    fn metrics_and_drift_can_be_turned_off() {
        let text =
            "metrics: {listen: null, tls: {certFile: /a, keyFile: /b}}\ndrift: {every: never}";
        let settings = Settings::parse(text, PATH).unwrap();
        assert_eq!((settings.metrics.listen, settings.drift.every), (None, Interval(None)));
        assert_eq!(Settings::parse(&settings.to_string(), PATH).unwrap(), settings);
        assert!(Settings::parse("drift: {every: 0s}", PATH).is_err());
    }

    #[test]
    fn invalid_setting_is_reported_with_its_line() {
        let error = Settings::parse("logLevel: info\nlistens: 1.2.3.4:5\n", PATH).unwrap_err();
        insta::assert_snapshot!(in_one_line(&error));
        for wrong in ["listen: 7443\n", "logLevel: loud\n", "stateFolder: state\n", "- a\n", "{"] {
            assert!(Settings::parse(wrong, PATH).is_err(), "{wrong}");
        }
    }
}
