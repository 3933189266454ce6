//! The files of installed packages, from rpm's database.

use super::DATABASE;
use crate::goal::host::package_manager::Contents;
use crate::host::{Command, Host, Result};

const FORMAT: &str = "--queryformat=package %{NAME} %{VERSION}-%{RELEASE}.%{ARCH}\\n\
                      [%{FILESTATES} %{FILEFLAGS} %{FILENAMES}\\n]";
/// The state of a file that rpm has written, and no other package has replaced.
const NORMAL: &str = "0";
/// The flags of `%config(missingok)` and `%ghost`.
const MAY_BE_MISSING: u32 = 8 | 64;

pub(super) async fn of(host: &dyn Host, names: &[&str]) -> Result<Vec<Contents>> {
    // With `--all`, a package that is not installed is no error, so the answer is cached.
    let query = ["--query", "--all", "--nodigest", "--nosignature", FORMAT, "--"];
    let command = Command::new("rpm", &[&query, names].concat());
    Ok(parse(&host.query_database(&command, &DATABASE).await?.success(&command)?))
}

fn parse(listed: &str) -> Vec<Contents> {
    let is_required = |flags: &str| flags.parse().is_ok_and(|bits: u32| bits & MAY_BE_MISSING == 0);
    let mut all = Vec::new();
    // The output for huge packages is cut, and half of a path would seem lost.
    for line in listed.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        match Vec::from_iter(line.splitn(3, ' '))[..] {
            ["package", name, version] => all.push(Contents {
                name: name.to_owned(),
                version: version.to_owned(),
                paths: Vec::new(),
            }),
            [NORMAL, flags, path] if is_required(flags) => {
                if let Some(package) = all.last_mut() {
                    package.paths.push(path.to_owned());
                }
            }
            _ => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ghosts_and_excluded_files_are_no_parts() {
        let all = parse(
            "package tar 1-1.noarch\npackage iptables-nft 1.8-1.x86_64\n0 17 /etc/a b\n\
             0 64 /usr/sbin/iptables\n0 9 /etc/optional\n2 0 /usr/bin/excluded\n0 0 /usr/sbin/x\n\
             0 0 /usr/bin/cu",
        );
        assert_eq!(all[0].paths, [""; 0]);
        assert_eq!(all[1].version, "1.8-1.x86_64");
        assert_eq!(all[1].paths, ["/etc/a b", "/usr/sbin/x"]);
    }
}
