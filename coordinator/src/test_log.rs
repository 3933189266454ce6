//! Captures the log that `-vv` prints.

use std::cell::RefCell;
use std::io;

use quorate_proto::log::{self, LevelFilter, Time};

thread_local! {
    static LINES: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

struct OfThread;

impl io::Write for OfThread {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.as_mut().map(|lines| lines.extend(line)));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the log of the process, before a test of the command line starts its own.
pub(crate) fn start() {
    // With a subscriber for one thread, parallel tests would disable the lines that they reach first.
    static STARTED: std::sync::Once = std::sync::Once::new();
    STARTED.call_once(|| log::init(LevelFilter::DEBUG, Time::Omitted, || OfThread));
}

/// Requires that some work logs a line with all these parts.
#[track_caller]
pub(crate) fn assert_logs<T>(parts: &[&str], work: impl FnOnce() -> T) {
    start();
    tracing::callsite::rebuild_interest_cache();
    LINES.set(Some(Vec::new()));
    work();
    let log = String::from_utf8(LINES.take().unwrap()).unwrap();
    assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{log}");
}
