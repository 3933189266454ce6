//! The exit codes of `quorate-agent`. For this test cargo builds the program, which `tests/tests` runs too.

use std::process::Command;

#[test]
fn exit_code_tells_the_kind_of_error() {
    for (args, code) in [
        (&["--version"][..], 0),
        (&["--unknown"], 64),
        (&["check-config", "--settings=/missing.yaml"], 78),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate-agent")).args(args).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{args:?}");
    }
}
