//! Reads the lines of the journal and of pods' logs.

use jiff::Timestamp;

/// The marks of errors in the logs of etcd, containerd, CoreDNS, HAProxy and Go programs. CoreDNS
/// logs the errors of its client as information.
const OF_ERRORS: [&str; 16] = [
    r#""level":"error""#,
    r#""level":"fatal""#,
    r#""level":"panic""#,
    r#""error":""#,
    r#""err":""#,
    "level=error",
    "level=fatal",
    "[ERROR]",
    "[FATAL]",
    "[ALERT]",
    "[WARNING] plugin/",
    "Still waiting on",
    "failed to list",
    "Error: ",
    "Err: ",
    "panic: ",
];

/// A line, without what the journal or the runtime has put before it.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogLine<'a> {
    /// Seconds since 1970.
    pub(super) time_s: Option<i64>,
    /// klog's header, such as `E0101 23:31:01.094933 7475 bootstrap.go:241`.
    header: Option<&'a str>,
    pub(super) message: &'a str,
}

impl<'a> LogLine<'a> {
    pub(super) fn of(line: &'a str) -> Self {
        let time = line.split(' ').next().and_then(|word| word.parse::<Timestamp>().ok());
        let of_pod = line.contains(" stderr F ") || line.contains(" stdout F ");
        let own = line.split_once(if of_pod { " F " } else { "]: " }).map_or(line, |(_, own)| own);
        let klog = own
            .split_once("] ")
            .filter(|(header, _)| header.contains(".go:") && !header.contains('"'));
        Self {
            time_s: time.map(Timestamp::as_second),
            header: klog.map(|(header, _)| header),
            message: klog.map_or(own, |(_, message)| message),
        }
    }

    pub(super) fn is_error(self) -> bool {
        self.header.is_some_and(|header| header.starts_with(['E', 'F']))
            || OF_ERRORS.iter().any(|mark| self.message.contains(mark))
    }

    /// Returns a text that is the same for repetitions of the line.
    pub(super) fn origin(self) -> String {
        match self.header.and_then(|header| header.rsplit(' ').next()) {
            Some(source) => source.to_owned(),
            None => self.message.chars().filter(char::is_ascii_alphabetic).take(60).collect(),
        }
    }
}
