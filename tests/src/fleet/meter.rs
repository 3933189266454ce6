//! Runs `quorate`, and measures what it costs.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, kill};
use nix::sys::time::TimeValLike as _;
use nix::unistd::Pid;
use tokio::process::Command;

use crate::process::peak_mib;

/// What one command has cost.
#[derive(Debug, Clone)]
pub struct Cost {
    pub took: Duration,
    /// Also of other children of this process that have ended meanwhile.
    pub processor: Duration,
    pub peak_mib: f64,
    pub output: String,
}

fn of_children() -> Duration {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).expect("the kernel knows it");
    Duration::from_micros(
        (usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs(),
    )
}

pub(super) async fn run(program: &Path, folder: &Path, words: &str, code: i32) -> Cost {
    let (found, cost) = run_until(program, folder, words, || false).await;
    let lines = cost.output.lines();
    let end = Vec::from_iter(lines.clone().skip(lines.count().saturating_sub(60)));
    assert_eq!(found, Some(code), "quorate {words:.60}:\n{}", end.join("\n"));
    cost
}

/// Presses Ctrl-C once as soon as `is_due`. The exit code is `None` if that signal has ended it.
pub(super) async fn run_until(
    program: &Path,
    folder: &Path,
    words: &str,
    is_due: impl Fn() -> bool,
) -> (Option<i32>, Cost) {
    let (path, mut command) = (folder.join("output"), Command::new("sh"));
    let output = File::create(&path).expect("a file");
    command
        .args(["-c", r#"ulimit -Sn 1024 && exec "$@""#, "sh"])
        .arg(program)
        .args(words.split(' '));
    command.current_dir(folder).env("QUORATE_STATE", folder.join("state")).env("HOME", folder);
    command.stderr(output.try_clone().expect("a file")).stdout(output).kill_on_drop(true);
    let (began, before, mut peak) = (Instant::now(), of_children(), 0.0_f64);
    let mut child = command.stdin(std::process::Stdio::null()).spawn().expect("a shell");
    let pid = child.id().expect("it runs");
    let mut is_interrupted = false;
    let status = loop {
        tokio::select! {
            status = child.wait() => break status.expect("a status"),
            () = tokio::time::sleep(Duration::from_millis(10)) => {
                peak = peak.max(peak_mib(pid).unwrap_or_default());
                if !is_interrupted && is_due() {
                    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGINT).expect("it is a child");
                    is_interrupted = true;
                }
            }
        }
    };
    let (took, processor) = (began.elapsed(), of_children() - before);
    let output = fs::read_to_string(path).expect("text");
    (status.code(), Cost { took, processor, peak_mib: peak, output })
}
