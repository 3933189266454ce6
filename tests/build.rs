//! Tells the tests which programs this machine lacks, so that they are reported as ignored.

use std::path::Path;

const DPKG: &str = "/usr/bin/dpkg";

fn main() {
    println!("cargo::rustc-check-cfg=cfg(has_dpkg)");
    // A file that is missing would count as changed in every build.
    if Path::new(DPKG).exists() {
        println!("cargo::rustc-cfg=has_dpkg");
        println!("cargo::rerun-if-changed={DPKG}");
    } else {
        println!("cargo::rerun-if-changed=build.rs");
    }
}
