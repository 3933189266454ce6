//! Commands of quorate that run beside a test.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A command that listens. It is killed at the end of the test.
pub(crate) struct Server(Child, BufReader<ChildStdout>);

impl Server {
    /// Returns after the first line, which the command prints when it listens.
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        assert_ne!(output.read_line(&mut String::new()).unwrap(), 0, "{command:?} has exited");
        Self(child, output)
    }

    pub(crate) fn succeeds(mut self) {
        let mut output = String::new();
        self.1.read_to_string(&mut output).unwrap();
        println!("{output}");
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}
