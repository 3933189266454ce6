//! The process of the service.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use crate::programs::site::LocalSite;

const SERVE: &str = "serve --maintain --listen 127.0.0.1:0";

#[test]
fn only_service_of_a_folder_ends_with_sigterm() {
    let site = LocalSite::empty();
    site.exits(1, SERVE);
    site.exits(0, "init");
    for usage in ["--interval 0s", "--interval 1h", "--until-enrolled cp-1"] {
        site.exits(2, &format!("{SERVE} {usage}"));
    }
    site.exits(2, "serve --backup-dir here");

    let mut service =
        site.command(SERVE).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut notes = BufReader::new(service.stderr.take().unwrap()).lines();
    // It has its lock by then.
    let first = notes.next();
    let second = site.quorate(SERVE);
    let kill = format!("kill -TERM {}", service.id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    assert_eq!(
        (service.wait().unwrap().code(), second.status.code()),
        (Some(0), Some(4)),
        "{first:?}"
    );
}
