//! Fetches packages with all their dependencies, and makes signed repositories of them.
//!
//! apt and dnf get an empty database, so that they fetch what any machine of the distribution may
//! lack. They verify the signatures of the sources.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_proto::goal::{DebRepository, Package, PackageSource, RpmRepository, Upstream};
use quorate_proto::openpgp::Pinned;

use super::create::Parts;
use super::programs::{files, make_folder, run, write};
use super::{BundleError, DEB, RPM, failed};
use crate::spec::needs::all_packages;

/// Nodes with dnf install these to hold packages and for SELinux, unless they have them.
const RPM_TOOLS: [&str; 2] = ["dnf-command(versionlock)", "policycoreutils-python-utils"];

/// A key pair for one bundle.
pub(super) struct Key(PathBuf);

impl Key {
    pub(super) fn create(scratch: &Path) -> Result<Self, BundleError> {
        let key = Self(scratch.join("gpg"));
        fs::DirBuilder::new().mode(0o700).create(&key.0).map_err(failed("create", &key.0))?;
        let generate = ["--quick-generate-key", "quorate bundle", "rsa3072", "sign", "never"];
        run("gpg", key.gpg().args(["--passphrase", ""]).args(generate))?;
        Ok(key)
    }

    pub(super) fn public(&self) -> Result<String, BundleError> {
        Ok(String::from_utf8_lossy(&run("gpg", self.gpg().arg("--export"))?).into_owned())
    }

    fn gpg(&self) -> Command {
        let mut command = Command::new("gpg");
        command.args(["--batch", "--armor", "--homedir"]).arg(&self.0);
        command
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        // The agent of gpg also ends when its folder is removed, but later.
        Command::new("gpgconf").arg("--homedir").arg(&self.0).args(["--kill", "all"]).output().ok();
    }
}

/// Creates the repositories for which the specification has a source, by default that for apt.
/// Returns the path of the program kubeadm.
pub(super) fn collect(parts: &Parts<'_>, key: &Key) -> Result<PathBuf, BundleError> {
    let source = source(parts)?;
    let (deb, rpm) = source.as_ref().map_or((None, None), |it| (it.deb.as_ref(), it.rpm.as_ref()));
    let has_debs = deb.is_some() || rpm.is_none();
    let fits = |file: &&PathBuf| match file.extension().and_then(OsStr::to_str) {
        Some("deb") => has_debs,
        extension => extension == Some("rpm") && rpm.is_some(),
    };
    if let Some(file) = parts.options.add.iter().find(|file| !fits(file)) {
        return Err(BundleError::Unfit(file.display().to_string()));
    }
    let root = parts.scratch.join("kubeadm");
    if let Some(rpm) = rpm {
        let kubeadm = File::open(rpms(parts, rpm, key)?).map_err(failed("read", Path::new(RPM)))?;
        let packed = run("rpm", Command::new("rpm2archive").arg("-").stdin(kubeadm))?;
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&packed[..]));
        archive.unpack(&root).map_err(failed("write", &root))?;
    }
    if has_debs {
        let kubeadm = debs(parts, deb, key)?;
        run("dpkg", Command::new("dpkg-deb").arg("--extract").arg(kubeadm).arg(&root))?;
    }
    Ok(root.join("usr/bin/kubeadm"))
}

/// Returns the source of the specification. pkgs.k8s.io has both formats, so it is reduced to those
/// for which there are sources of a distribution, and gets its key.
fn source(parts: &Parts<'_>) -> Result<Option<PackageSource>, BundleError> {
    let Some(mut source) = parts.spec.packages.repository.clone() else { return Ok(None) };
    let Some(upstream) = source.upstream.take() else { return Ok(Some(source)) };
    let repositories = files(&parts.options.rpm_repositories).unwrap_or_default();
    if !repositories.iter().any(|name| name.ends_with(".repo")) {
        source.rpm = None;
    } else if parts.options.deb_sources.is_empty() && !Path::new("/etc/apt").exists() {
        source.deb = None;
    }
    if let Some(deb) = &mut source.deb {
        let copies = upstream_key(&upstream, Upstream::DEB_KEY)?;
        deb.key = copies.map(|[valid, own]| valid.followed_by(&own).text).unwrap_or_default();
    }
    if let Some(rpm) = &mut source.rpm {
        let copies = upstream_key(&upstream, Upstream::RPM_KEY)?;
        rpm.key = copies.map(|[valid, _]| valid.text).unwrap_or_default();
    }
    Ok(Some(source))
}

/// Returns a copy of the key that has not expired if any minor version has one, and the copy of the
/// cluster's own.
fn upstream_key(upstream: &Upstream, path: &str) -> Result<Option<[Pinned; 2]>, BundleError> {
    let mut copies = upstream.minors.iter().map(|minor| {
        let url = format!("{minor}/{path}");
        let options = ["--fail", "--silent", "--show-error", "--location", "--max-time", "60"];
        let text = run("curl", Command::new("curl").args(options).args(["--url", &url]))?;
        Pinned::read(&String::from_utf8_lossy(&text), &upstream.fingerprint)
            .map_err(|why| BundleError::Key { url, why })
    });
    let own = copies.next().transpose()?;
    let now_s = jiff::Timestamp::now().as_second();
    // A mirror may lack the newer versions.
    let valid = own.clone().into_iter().chain(copies.flatten()).find(|key| key.end_s > now_s);
    Ok(own.map(|own| [valid.unwrap_or_else(|| own.clone()), own]))
}

/// Returns the packages of all nodes, without a revision if any is accepted.
fn packages(parts: &Parts<'_>) -> impl Iterator<Item = Package> {
    let settings = &parts.spec.packages;
    all_packages(parts.spec).into_iter().map(|(name, version)| match version {
        Some(it) if it == settings.kubernetes => {
            Package::pinned(&name, settings.accepted_kubernetes())
        }
        version => Package { name, version, held: false, may_downgrade: false },
    })
}

/// Returns the path of kubeadm's package.
fn debs(parts: &Parts<'_>, own: Option<&DebRepository>, key: &Key) -> Result<PathBuf, BundleError> {
    (parts.notify)("fetching deb packages");
    let (apt, folder) = (parts.scratch.join("apt"), parts.content.join(DEB));
    apt_sources(parts, own, &apt.join("sources"))?;
    write(&apt.join("status"), "")?;
    [apt.join("lists/partial"), folder.join("partial")]
        .iter()
        .try_for_each(|it| make_folder(it))?;
    let command = |program| {
        let mut command = Command::new(program);
        for (option, path) in [
            ("Dir::Cache", apt.clone()),
            ("Dir::Cache::Archives", folder.clone()),
            ("Dir::Etc::SourceList", "/dev/null".into()),
            ("Dir::Etc::SourceParts", apt.join("sources")),
            ("Dir::State::Lists", apt.join("lists")),
            ("Dir::State::Status", apt.join("status")),
        ] {
            command.arg(format!("--option={option}={}", path.display()));
        }
        command.args([
            "--option=Debug::NoLocking=1",
            "--option=APT::Sandbox::User=root",
            "--option=APT::Get::Assume-Yes=true",
        ]);
        command
    };
    let apt_get = || command("apt-get");
    run("apt", apt_get().args(["--error-on=any", "update"]))?;
    let mut names = Vec::new();
    for package in packages(parts) {
        let Some(wanted) = &package.version else {
            names.push(package.name);
            continue;
        };
        let listed = run("apt", command("apt-cache").args(["madison", &package.name]))?;
        let listed = String::from_utf8_lossy(&listed);
        let mut versions = listed.lines().filter_map(|line| Some(line.split('|').nth(1)?.trim()));
        // apt-get reports a version that is missing.
        let version = versions.find(|version| package.accepts(version)).unwrap_or(wanted);
        names.push(format!("{}={version}", package.name));
    }
    run(
        "apt",
        apt_get().args(["--download-only", "--no-install-recommends", "install"]).args(names),
    )?;
    add_files(parts, "deb", &folder)?;
    let list = |kind| {
        run("apt-utils", Command::new("apt-ftparchive").args([kind, "."]).current_dir(&folder))
    };
    write(&folder.join("Packages"), list("packages")?)?;
    write(&apt.join("Release"), list("release")?)?;
    let signed =
        run("gpg", key.gpg().args(["--clearsign", "--output=-"]).arg(apt.join("Release")))?;
    write(&folder.join("InRelease"), signed)?;
    find(&folder, "kubeadm_")
}

/// Writes the sources of the distribution and of the specification into a folder.
fn apt_sources(
    parts: &Parts<'_>,
    own: Option<&DebRepository>,
    to: &Path,
) -> Result<(), BundleError> {
    let mut paths = parts.options.deb_sources.clone();
    if paths.is_empty() {
        let folder = Path::new("/etc/apt/sources.list.d");
        paths.extend(files(folder).unwrap_or_default().iter().map(|name| folder.join(name)));
        paths.extend(Some(PathBuf::from("/etc/apt/sources.list")).filter(|path| path.exists()));
    }
    make_folder(to)?;
    let mut sources = Vec::new();
    for (number, path) in paths.iter().enumerate() {
        let name = format!("{number}-{}", path.file_name().unwrap_or_default().display());
        let text = fs::read_to_string(path).map_err(failed("read", path))?;
        let text = own.map_or_else(|| text.clone(), |own| without(&text, &own.url));
        sources.push((name, text));
    }
    if let Some(DebRepository { url, suite, components, key }) = own {
        let (path, components) = (to.with_file_name("key.asc"), components.join(" "));
        write(&path, key)?;
        let line = format!("deb [signed-by={}] {url} {suite} {components}\n", path.display());
        sources.push(("kubernetes.list".to_owned(), line));
    }
    // apt would use the files of a local source where they are.
    sources
        .iter()
        .try_for_each(|(name, text)| write(&to.join(name), text.replace(" file:", " copy:")))
}

/// Removes the sources with a URL. apt rejects one repository with two paths of its key.
fn without(sources: &str, url: &str) -> String {
    let is_other = |entry: &&str| {
        !entry
            .split_whitespace()
            .any(|word| word.trim_end_matches('/') == url.trim_end_matches('/'))
    };
    let separator = if sources.contains("URIs:") { "\n\n" } else { "\n" };
    sources.split_inclusive(separator).filter(is_other).collect()
}

/// Returns the path of kubeadm's package.
fn rpms(parts: &Parts<'_>, own: &RpmRepository, key: &Key) -> Result<PathBuf, BundleError> {
    (parts.notify)("fetching rpm packages");
    let (dnf, folder) = (parts.scratch.join("dnf"), parts.content.join(RPM));
    write(&dnf.join("key.asc"), &own.key)?;
    let (url, at) = (&own.url, dnf.display());
    let repository = format!(
        "[quorate]\nname=quorate\nbaseurl={url}\ngpgcheck=1\nrepo_gpgcheck=1\ngpgkey=file://{at}/key.asc\n"
    );
    write(&dnf.join("quorate.repo"), repository)?;
    let others =
        std::path::absolute(&parts.options.rpm_repositories).map_err(failed("find", &dnf))?;
    // dnf would search its variables in the empty root. Those beside the repositories come last,
    // and so override those of this machine.
    let variables = format!("/etc/dnf/vars,{}", others.with_file_name("dnf/vars").display());
    let has_dnf_5 = run("dnf", Command::new("dnf5").arg("--version")).is_ok();
    let (program, destination) =
        if has_dnf_5 { ("dnf5", "--setopt=destdir") } else { ("dnf", "--destdir") };
    let install = || {
        let mut command = Command::new(program);
        command.args([
            "install",
            "--assumeyes",
            "--downloadonly",
            "--setopt=install_weak_deps=False",
        ]);
        command.args([
            format!("{destination}={}", folder.display()),
            format!("--setopt=varsdir={variables}"),
            format!("--installroot={at}/root"),
            format!("--releasever={}", parts.options.rpm_release),
            format!("--setopt=reposdir={at},{}", others.display()),
        ]);
        command
    };
    let names = packages(parts).map(|Package { name, version, .. }| match version {
        // The pattern also matches containerd.io, which only provides the name.
        Some(version) if name == "containerd" => format!("containerd*-{version}"),
        Some(version) => format!("{name}-{}", version.split('-').next().unwrap_or_default()),
        None => name.replace("libnginx-", "nginx-"),
    });
    run("dnf", install().args(names))?;
    run("dnf", install().arg("--setopt=strict=False").args(RPM_TOOLS))?;
    add_files(parts, "rpm", &folder)?;
    run("createrepo_c", Command::new("createrepo_c").arg(&folder))?;
    run("gpg", key.gpg().arg("--detach-sign").arg(folder.join("repodata/repomd.xml")))?;
    find(&folder, "kubeadm-")
}

fn add_files(parts: &Parts<'_>, extension: &str, to: &Path) -> Result<(), BundleError> {
    for file in parts.options.add.iter().filter(|it| it.extension() == Some(OsStr::new(extension)))
    {
        fs::copy(file, to.join(file.file_name().unwrap_or_default()))
            .map_err(failed("copy", file))?;
    }
    Ok(())
}

fn find(folder: &Path, prefix: &str) -> Result<PathBuf, BundleError> {
    let name = files(folder)?.into_iter().find(|name| name.starts_with(prefix));
    name.map(|name| folder.join(name))
        .ok_or_else(|| BundleError::Incomplete(folder.display().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_of_the_specification_is_not_repeated() {
        let lines = "deb http://a/ main\ndeb [signed-by=k] http://b /\n";
        assert_eq!(without(lines, "http://b/"), "deb http://a/ main\n");
        let stanzas = "Types: deb\nURIs: http://b/\n\nTypes: deb\nURIs: http://b/c\n";
        assert_eq!(without(stanzas, "http://b/"), "Types: deb\nURIs: http://b/c\n");
    }
}
