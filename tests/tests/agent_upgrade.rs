//! The script that upgrades an agent, with the real dpkg and rpm in a folder, and a fake systemctl.
//!
//! The tests of .deb packages need a machine with dpkg, and do nothing on others.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_tests::lab::text;
use tempfile::TempDir;

use crate::house::root;

const PROGRAM: &str = "usr/bin/quorate-agent";
const SETTINGS: &str = "etc/quorate/agent.yaml";
const UNIT: &str = "etc/systemd/system/quorate-agent-upgrade.service";
const FOLDER: &str = "var/lib/quorate-executor/upgrade";
/// A service starts if the agent's program succeeds, and each start has a new ID.
const SYSTEMCTL: &str = r#"
for unit; do :; done
case $1 in
show) shift 3; for unit; do cat "$QUORATE_ROOT/$unit" 2>/dev/null || echo; done ;;
is-active) [ -e "$QUORATE_ROOT/$unit" ] ;;
restart) rm -f "$QUORATE_ROOT/$unit"; sh "$QUORATE_ROOT/usr/bin/quorate-agent" && echo "id$$." >"$QUORATE_ROOT/$unit" ;;
esac"#;

/// A machine on which a person has installed 1.0 from a file that is gone, and edited its settings.
struct Machine {
    folder: TempDir,
    form: &'static str,
}

impl Machine {
    fn new(form: &'static str) -> Self {
        let machine = Self { folder: tempfile::tempdir().unwrap(), form };
        let of_dpkg = "--root=\"$QUORATE_ROOT\"";
        let unprivileged =
            "--force-not-root --force-script-chrootless --force-bad-path --log=/dev/null";
        for (program, script) in [
            ("systemctl", SYSTEMCTL.to_owned()),
            ("dpkg", format!("exec /usr/bin/dpkg {of_dpkg} {unprivileged} \"$@\"")),
            ("dpkg-query", format!("exec /usr/bin/dpkg-query {of_dpkg} \"$@\"")),
            ("rpm", format!("exec /usr/bin/rpm {of_dpkg} --dbpath=/rpm \"$@\"")),
            ("rpmdb", format!("exec /usr/bin/rpmdb {of_dpkg} --dbpath=/rpm \"$@\"")),
        ] {
            // A file that this process wrote could still be open in a child of another thread. It
            // would not start, and the shell would run the machine's own program instead.
            machine.write("../script", &format!("#!/bin/sh\n{script}\n"));
            machine.sh(&format!("install -D ../script ../bin/{program}"));
        }
        machine.write("var/lib/dpkg/status", "");
        machine.sh("mkdir var/lib/dpkg/info var/lib/dpkg/updates");
        machine.install(&machine.package("other", "1.0", "", ""));
        machine.install(&machine.package("quorate-agent", "1.0", "exit 0", ""));
        machine.write(SETTINGS, "edited");
        machine.sh(
            "systemctl restart quorate-executor.service; systemctl restart quorate-agent.service",
        );
        machine
    }

    fn path(&self, path: &str) -> PathBuf {
        let root = self.folder.path().join("root");
        fs::create_dir_all(&root).unwrap();
        root.join(path)
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    fn command(&self) -> Command {
        let mut command = Command::new("sh");
        let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.path("../bin").display());
        command.env_clear().env("PATH", path).env("HOME", self.path(".."));
        command.env("QUORATE_ROOT", self.folder.path().join("root")).current_dir(self.path(""));
        command
    }

    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let output = self.command().args(["-euc", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {}", text(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Builds a package with a file of its version. `afterwards` is the script of a .deb.
    fn package(&self, name: &str, version: &str, program: &str, afterwards: &str) -> PathBuf {
        let (tree, file) =
            (format!("../{name}-{version}"), self.path(&format!("../{name}-{version}.file")));
        let settings = if name == "other" { "etc/other" } else { SETTINGS };
        let own = format!("usr/share/{name}/{version}");
        for (path, content) in
            [(&*format!("usr/bin/{name}"), program), (settings, version), (&own, "")]
        {
            self.write(&format!("{tree}/{path}"), content);
        }
        if self.form == "deb" {
            let fields = "Architecture: all\nMaintainer: m\nDescription: d\n more\n";
            self.write(
                &format!("{tree}/DEBIAN/control"),
                &format!("Package: {name}\nVersion: {version}-1\n{fields}"),
            );
            self.write(&format!("{tree}/DEBIAN/conffiles"), &format!("/{settings}\n"));
            self.write(&format!("{tree}/DEBIAN/postinst"), &format!("#!/bin/sh\n{afterwards}\n"));
            self.sh(&format!(
                "chmod 755 {tree}/DEBIAN; dpkg-deb --build -Znone {tree} {}",
                file.display()
            ));
        } else {
            let spec = format!(
                "Name: {name}\nVersion: {version}\nRelease: 1\nSummary: s\nLicense: l\nBuildArch: noarch\n\
                 AutoReqProv: no\n%description\n%install\ncp -a {}/. %{{buildroot}}\n%files\n\
                 /usr/bin/{name}\n/{own}\n%config(noreplace) /{settings}\n",
                self.path(&tree).display()
            );
            self.write("../package.spec", &spec);
            let built = format!("../rpmbuild/RPMS/noarch/{name}-{version}-1.noarch.rpm");
            self.sh(&format!(
                "rpmbuild -bb --nodeps ../package.spec; mv {built} {}",
                file.display()
            ));
        }
        file
    }

    fn install(&self, package: &Path) {
        let install = if self.form == "deb" { "dpkg --force-confold -i" } else { "rpm -U" };
        self.sh(&format!("{install} {}", package.display()));
    }

    /// Does what the executor does before it starts the service.
    fn request(&self, package: &Path) {
        self.sh(&format!("rm -rf {FOLDER}"));
        self.write(&format!("{FOLDER}/stage/requested"), "");
        self.write(UNIT, "");
        fs::copy(package, self.path(&format!("{FOLDER}/new"))).unwrap();
    }

    fn script(&self) -> Command {
        let mut command = self.command();
        command.arg(root().join("agent/src/goal/host/agent/upgrade.sh"));
        command
    }

    fn start(&self, trial_s: u32) -> Child {
        self.script()
            .args(["run", self.form, &trial_s.to_string()])
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    }

    fn stage(&self) -> String {
        self.sh(&format!("ls {FOLDER}/stage")).trim().to_owned()
    }

    /// Starts the service, and returns it when it waits for a confirmation.
    fn on_trial(&self, package: &Path) -> Child {
        self.request(package);
        let (mut service, began) = (self.start(300), Instant::now());
        while !self.path(&format!("{FOLDER}/stage/trial")).exists() {
            assert_eq!(
                service.try_wait().unwrap(),
                None,
                "{}",
                self.read(&format!("{FOLDER}/why"))
            );
            assert!(began.elapsed() < Duration::from_mins(2));
            std::thread::sleep(Duration::from_millis(20));
        }
        service
    }

    /// Runs the service to its end without a confirmation, and requires the former agent.
    #[track_caller]
    fn returns_to(&self, version: &str) {
        assert!(self.start(0).wait().unwrap().success());
        assert_eq!(self.stage(), "returned");
        self.has(version);
    }

    /// Requires that files, database and services are those of a version, and that nothing remains.
    #[track_caller]
    fn has(&self, version: &str) {
        let listed = self.sh(match self.form {
            "deb" => "dpkg-query -Wf '${Package} ${Version} ${db:Status-Status}\n'",
            _ => "rpm -V --noconfig quorate-agent; rpm -qa --qf '%{NAME} %{VERSION}-%{RELEASE} installed\n' | sort",
        });
        assert_eq!(listed, format!("other 1.0-1 installed\nquorate-agent {version}-1 installed\n"));
        assert_eq!(self.sh("ls usr/share/quorate-agent"), format!("{version}\n"));
        assert_eq!((&*self.read(PROGRAM), &*self.read(SETTINGS)), ("exit 0", "edited"));
        self.sh("systemctl is-active quorate-agent.service; systemctl is-active quorate-executor.service");
        assert!(!self.path(UNIT).exists() && !self.path(&format!("{FOLDER}/work")).exists());
    }

    fn described(&self) -> usize {
        let output = self.script().args(["describe", self.form]).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().count()
    }

    fn agent(&self, version: &str, program: &str) -> PathBuf {
        self.package("quorate-agent", version, program, "")
    }
}

/// Plays the life of a node: returns without a former package, an upgrade, and a return with one.
fn upgrades_and_returns(machine: &Machine) {
    let (broken, good) = (machine.agent("3.0", "exit 1"), machine.agent("2.0", "exit 0"));
    machine.request(&broken);
    machine.returns_to("1.0");
    assert!(machine.read(&format!("{FOLDER}/why")).contains("quorate-executor.service"));
    machine.request(&good);
    machine.returns_to("1.0");
    assert_eq!(machine.described(), 1);

    let mut service = machine.on_trial(&good);
    machine.sh(&format!("mv {FOLDER}/stage/trial {FOLDER}/stage/confirmed"));
    assert!(service.wait().unwrap().success());
    machine.has("2.0");
    assert_eq!(machine.described(), 2);

    // Another build of the installed version is not installed.
    let rebuilt = machine.agent("2.0", "exit 1");
    machine.request(&rebuilt);
    fs::copy(&rebuilt, machine.path(&format!("{FOLDER}/received"))).unwrap();
    assert_eq!(machine.described(), 2);
    machine.returns_to("2.0");
}

/// Cuts the power in each stage that changes the machine.
fn returns_after_a_reboot(machine: &Machine) {
    let good = machine.agent("2.0", "exit 0");
    for stage in ["installing", "trial", "returning"] {
        let mut service = machine.on_trial(&good);
        service.kill().and_then(|()| service.wait()).unwrap();
        let at = |stage| machine.path(&format!("{FOLDER}/stage/{stage}"));
        fs::rename(at("trial"), at(stage)).unwrap();
        machine.returns_to("1.0");
    }
}

#[test]
#[cfg_attr(not(has_dpkg), ignore = "needs dpkg")]
fn deb_stays_only_if_confirmed() {
    upgrades_and_returns(&Machine::new("deb"));
}

#[test]
#[cfg_attr(not(has_dpkg), ignore = "needs dpkg")]
fn deb_is_reverted_after_a_reboot() {
    returns_after_a_reboot(&Machine::new("deb"));
}

#[test]
#[cfg_attr(not(has_dpkg), ignore = "needs dpkg")]
fn unusable_deb_leaves_the_former_agent() {
    let machine = Machine::new("deb");
    machine.sh("echo quorate-agent hold | dpkg --set-selections");
    machine.write("../text", "no package");
    let failing = machine.package("quorate-agent", "2.0", "exit 0", "exit 1");
    for file in [machine.path("../text"), machine.package("other", "2.0", "", ""), failing] {
        machine.request(&file);
        machine.returns_to("1.0");
    }
    assert!(machine.sh("dpkg --get-selections quorate-agent").contains("hold"));
}

#[test]
#[ignore = "needs root, rpm and rpmbuild"]
fn rpm_stays_only_if_confirmed() {
    upgrades_and_returns(&Machine::new("rpm"));
}

#[test]
#[ignore = "needs root, rpm and rpmbuild"]
fn rpm_is_reverted_after_a_reboot() {
    returns_after_a_reboot(&Machine::new("rpm"));
}
