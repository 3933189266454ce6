//! The Linux host with a temporary root and stub programs.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use quorate_proto::Event;
use quorate_proto::goal::Entry;
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::super::{HostError, Profile};
use super::*;
use crate::kubeadm::{render, sample};

/// A temporary root with a folder of programs.
struct Place {
    root: TempDir,
    host: LinuxHost,
}

impl Place {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("bin")).unwrap();
        let path = format!("{}/bin:/usr/bin:/bin", root.path().display());
        let host = LinuxHost::under(root.path().to_owned(), path);
        Self { root, host }
    }

    fn program(&self, name: &str, script: &str) {
        let path = self.root.path().join("bin").join(name);
        let root = self.root.path().display();
        let source = self.root.path().join(format!("{name}.sh"));
        fs::write(&source, format!("#!/bin/sh\nROOT={root}\n{script}\n")).unwrap();
        // Another process writes the file. A test that forks at this moment would otherwise hold it
        // open for writing, and the kernel would refuse to execute it.
        let install = std::process::Command::new("install")
            .args(["-m", "755"])
            .args([&source, &path])
            .status();
        assert!(install.unwrap().success(), "installing {}", path.display());
    }

    fn mode(&self, path: &str) -> u32 {
        fs::metadata(self.host.at(path)).unwrap().permissions().mode() & 0o7777
    }
}

#[tokio::test]
async fn file_is_replaced_atomically() {
    let place = Place::new();
    let host = &place.host;
    assert_eq!(host.read("/etc/a/b").await.unwrap(), None);
    host.write("/etc/a/b", b"one", 0o600).await.unwrap();
    fs::write(host.at("/etc/a/.b.quorate-new"), "left by a crash").unwrap();
    host.write("/etc/a/b", b"two", 0o644).await.unwrap();
    assert_eq!(host.read("/etc/a/b").await.unwrap().unwrap(), b"two");
    assert_eq!(place.mode("/etc/a/b"), 0o644);
    assert_eq!(host.list("/etc/a").await.unwrap(), ["b"]);
    assert_eq!(host.sha256("/etc/a/b").await.unwrap(), Some(Sha256::of(b"two")));
    host.remove("/etc/a/b").await.unwrap();
    host.remove("/etc/a/b").await.unwrap();
    assert_eq!(host.list("/etc/a").await.unwrap(), [""; 0]);
    assert_eq!(host.list("/etc/none").await.unwrap(), [""; 0]);
    assert_eq!(host.sha256("/etc/a/b").await.unwrap(), None);
}

#[tokio::test]
async fn time_of_a_file_is_an_uptime() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("proc")).unwrap();
    fs::write(root.path().join("proc/uptime"), "1000.00 1.00\n").unwrap();
    let host = LinuxHost::under(root.path().to_owned(), String::new());
    assert_eq!(host.written_ms("/etc/a").await.unwrap(), 0);
    let before_ms = host.uptime_ms();
    host.write("/etc/a", b"one", 0o600).await.unwrap();
    let written_ms = host.written_ms("/etc/a").await.unwrap();
    // File systems use a clock with ticks of up to 10 ms.
    assert!((before_ms - 20..=host.uptime_ms()).contains(&written_ms), "{written_ms}");
}

#[tokio::test]
async fn kernel_parameter_is_set_in_place() {
    let place = Place::new();
    place.host.write("/proc/sys/a", b"0\n", 0o644).await.unwrap();
    let inode = |host: &LinuxHost| {
        std::os::unix::fs::MetadataExt::ino(&fs::metadata(host.at("/proc/sys/a")).unwrap())
    };
    let before = inode(&place.host);
    place.host.set("/proc/sys/a", "1").await.unwrap();
    assert_eq!(inode(&place.host), before);
    let error = place.host.set("/proc/sys/b", "1").await.unwrap_err();
    assert_eq!(error.to_string(), "setting /proc/sys/b to \"1\"");
}

#[tokio::test]
async fn command_has_clean_environment() {
    let place = Place::new();
    place.program("show", "cat; echo \"$LANG $ASKED $CARGO_MANIFEST_DIR\"; echo bad >&2; exit 3");
    let mut command = Command::new("show", &[]);
    command.stdin = Some(Secret::new("fed\n".to_owned()));
    command.env.push(("ASKED".to_owned(), "yes".to_owned()));
    let output = place.host.run(&command).await.unwrap();
    let wanted = Output { status: 3, stdout: "fed\nC.UTF-8 yes \n".into(), stderr: "bad\n".into() };
    assert_eq!(output, wanted);
    let missing = place.host.run(&Command::new("no-such-program", &[])).await.unwrap_err();
    assert!(missing.program_missing(), "{missing:?}");
}

#[tokio::test]
async fn deadline_kills_process_group() {
    let place = Place::new();
    let fifo = place.root.path().join("fifo");
    let made = place.host.run(&Command::new("mkfifo", &[fifo.to_str().unwrap()])).await.unwrap();
    assert_eq!(made.status, 0);
    // The pipe ends when the grandchild, its only writer, is killed.
    place.program("hang", "echo begun; (sleep 20; echo survived) > $ROOT/fifo & wait");
    let command = Command::new("hang", &[]).within(Duration::from_hours(1));
    let expire = async {
        // The deadline passes when the grandchild runs, however long a busy machine takes for that.
        let pipe = tokio::task::spawn_blocking(|| fs::File::open(fifo)).await.unwrap();
        // The runtime polls for the output of the command before this task continues.
        tokio::task::yield_now().await;
        time::pause();
        pipe.unwrap()
    };
    let (ended, pipe) = tokio::join!(place.host.run(&command), expire);
    let error = ended.unwrap_err();
    assert!(
        matches!(&error, HostError::CommandTimeout { output, .. } if output == &["begun"]),
        "{error:?}"
    );
    assert_eq!(io::read_to_string(pipe).unwrap(), "");
}

#[tokio::test]
async fn output_is_cached_until_program_changes() {
    let place = Place::new();
    let ask = || async {
        let output = place.host.run_remembered(&Command::new("tool", &["version"])).await.unwrap();
        output.stdout
    };
    place.program("tool", "echo asked >> $ROOT/asked; echo 1");
    assert_eq!((ask().await, ask().await), ("1\n".to_owned(), "1\n".to_owned()));
    assert_eq!(fs::read_to_string(place.root.path().join("asked")).unwrap(), "asked\n");
    fs::remove_file(place.root.path().join("bin/tool")).unwrap();
    place.program("tool", "echo 2");
    assert_eq!(ask().await, "2\n");
}

#[tokio::test]
async fn output_is_cached_until_database_changes() {
    let place = Place::new();
    place.program("tool", "echo >> $ROOT/asked; cat $ROOT/database");
    let (command, database) = (Command::new("tool", &[]), place.root.path().join("database"));
    let ask = async |path| {
        let output = place.host.query_database(&command, &[path]).await.unwrap();
        (output.stdout, fs::read(place.root.path().join("asked")).unwrap().len())
    };
    let write = |text, time| {
        fs::write(&database, text).unwrap();
        fs::File::open(&database).unwrap().set_modified(time).unwrap();
    };
    let (now, hour) = (std::time::SystemTime::now(), Duration::from_secs(3_600));
    write("a", now - hour);
    assert_eq!(
        [ask("/database").await, ask("/database").await],
        [("a".into(), 1), ("a".into(), 1)]
    );
    write("ab", now - hour);
    assert_eq!(ask("/database").await, ("ab".into(), 2));
    // Its next change could get the same time.
    write("abc", now + hour);
    assert_eq!([ask("/database").await.1, ask("/database").await.1], [3, 4]);
    assert_eq!([ask("/elsewhere").await.1, ask("/elsewhere").await.1], [5, 6]);
}

#[tokio::test]
async fn cached_output_depends_on_input() {
    let place = Place::new();
    place.program("tool", "cat");
    for input in ["one", "other"] {
        let stdin = Some(Secret::new(input.to_owned()));
        let command = Command { stdin, ..Command::new("tool", &[]) };
        assert_eq!(place.host.run_remembered(&command).await.unwrap().stdout, input);
    }
}

#[tokio::test]
async fn dry_runs_replace_each_other() {
    let place = Place::new();
    let kubeadm = r#"
folder=$ROOT$KUBEADM_INIT_DRYRUN_DIR
mkdir -p "$folder"
cat > "$folder/config.yaml"
echo run >> $ROOT/runs
! grep -q rejected.example "$folder/config.yaml"
"#;
    place.program("kubeadm", kubeadm);
    let node = |domain: &str| {
        let mut node = sample::node(Entry::Init);
        domain.clone_into(&mut node.cluster.dns_domain);
        node
    };
    let (one, other) = ("one.example", "other.example");
    for (domain, runs) in
        [(one, 1), (one, 1), (other, 2), (one, 3), ("rejected.example", 4), (one, 5)]
    {
        let config = render::file(&place.host, &node(domain), "config.yaml").await;
        assert!(config.map_or(runs == 4, |config| config.contains(domain)), "run {runs}");
        let ran = fs::read_to_string(place.host.at("/runs")).unwrap();
        assert_eq!(ran.lines().count(), runs, "{domain}");
    }
    assert_eq!(place.host.list("/run/quorate/dry-run").await.unwrap(), ["files"]);

    // The check for drift has other goals, and does not share the cache.
    let drift = LinuxHost::under(place.host.root.clone(), place.host.path.clone());
    render::file(&drift.beside_executor(), &node(other), "config.yaml").await.unwrap();
    assert!(render::file(&place.host, &node(one), "config.yaml").await.unwrap().contains(one));
}

/// Replaces systemd-run: runs the program, then removes the unit's folder.
const SYSTEMD_RUN: &str = r#"
for arg; do
  case "$arg" in
    --unit=*) name=${arg#--unit=} ;;
    --property=StandardInput=file:*) input=$ROOT${arg#*file:} ;;
  esac
  shift
  [ "$arg" = -- ] && break
done
folder=$ROOT/run/quorate/units/$name
ls -l "$folder" > $ROOT/listing
cat "$folder/config.yaml" > $ROOT/config
"$@" < "${input:-/dev/null}" >> "$folder/output" 2>&1
echo $? > $ROOT/status
rm -r "$folder"
"#;

const SYSTEMCTL: &str = r#"
case "$1" in
  show)
    status=$(cat $ROOT/status)
    [ $status = 0 ] && echo ActiveState=inactive || echo ActiveState=failed
    echo Result=exit-code; echo ExecMainCode=1; echo ExecMainStatus=$status ;;
  list-units) cat $ROOT/units ;;
  *) echo "$@" >> $ROOT/systemctl ;;
esac
"#;

#[tokio::test]
async fn unit_returns_lines_and_status() {
    let place = Place::new();
    place.program("systemd-run", SYSTEMD_RUN);
    place.program("systemctl", SYSTEMCTL);
    place.program("kubeadm", "echo one; cat; echo end >&2; exit $1");
    let (sender, mut events) = mpsc::unbounded_channel();
    let progress = Progress::new(sender);
    let mut command = Command::new("kubeadm", &["0"]);
    command.stdin = Some(Secret::new("fed\n".to_owned()));
    let files = vec![("config.yaml".to_owned(), Secret::new("token in {dir}".to_owned()))];
    let mut unit = Unit::new(Profile::Client, command).with_files(files);
    place.host.run_unit(&unit, &progress).await.unwrap();
    let mut lines = Vec::new();
    while let Ok(Event::Output { line }) = events.try_recv() {
        lines.push(line);
    }
    assert_eq!(lines, ["one", "fed", "end"]);
    let listing = fs::read_to_string(place.root.path().join("listing")).unwrap();
    let modes: Vec<&str> = listing.lines().skip(1).filter_map(|line| line.get(..10)).collect();
    assert_eq!(modes, ["-rw-------"; 3], "{listing}");
    let config = fs::read_to_string(place.root.path().join("config")).unwrap();
    let folder = config.strip_prefix("token in ").unwrap();
    assert!(folder.starts_with("/run/quorate/units/quorate-run-kubeadm-"), "{config}");
    assert_eq!(place.host.list("/run/quorate/units").await.unwrap(), [""; 0]);
    assert_eq!(place.mode("/run/quorate/units"), 0o700);

    unit.command.args = vec!["4".to_owned()];
    let missing = Unit::new(Profile::Client, Command::new("no-such-program", &[]));
    assert!(place.host.run_unit(&missing, &progress).await.unwrap_err().program_missing());
    let error = place.host.run_unit(&unit, &progress).await.unwrap_err();
    let HostError::Failed { command, status: 4, output } = error else { panic!("{error:?}") };
    assert_eq!((command.as_str(), output.len()), ("kubeadm 4", 3));
}

#[tokio::test]
async fn restarted_agent_finds_running_units() {
    let place = Place::new();
    place.program("systemctl", SYSTEMCTL);
    let runs = "quorate-run-apt-get-1.service";
    let failed = "quorate-run-kubeadm-2.service";
    let units =
        format!("{runs} loaded active running quorate: apt-get\n{failed} loaded failed failed x\n");
    fs::write(place.root.path().join("units"), units).unwrap();
    for name in [runs, failed, "quorate-run-kubeadm-3.service"] {
        fs::create_dir_all(place.host.at("/run/quorate/units").join(name)).unwrap();
    }
    assert_eq!(place.host.units_under_way().await.unwrap(), [runs]);
    assert_eq!(place.host.list("/run/quorate/units").await.unwrap(), [runs]);
    let asked = fs::read_to_string(place.root.path().join("systemctl")).unwrap();
    assert_eq!(asked, format!("reset-failed -- {failed}\n"));
}
