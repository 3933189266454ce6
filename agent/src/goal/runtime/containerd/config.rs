//! The files of containerd. quorate sets some keys of config.toml, and keeps all others.
//!
//! Imported files override it: up to containerd 1.7 even the whole table of a plugin. If there are
//! imports, a last one therefore repeats the settings of quorate, with all others of these tables.

use quorate_proto::goal::{Containerd, Proxy};
use toml_edit::{Array, DocumentMut, Item, Table, TableLike, Value};

use super::Release;
use crate::goal::own_file::{self, WRITTEN};
use crate::goal::runtime::registries::FOLDER as CERTS;
use crate::host::{Host, HostError, Result};

pub(super) const CONFIG: &str = "/etc/containerd/config.toml";
/// Without the usual ending, so that no pattern of an import matches it earlier.
const LAST_IMPORT: &str = "/etc/containerd/quorate.import";
const DROP_IN: &str = "/etc/systemd/system/containerd.service.d/quorate-proxy.conf";
const RUNC: &str = "io.containerd.runc.v2";
const SOCKET: &str = "/run/containerd/containerd.sock";
/// The first line of config.toml, once quorate has changed it.
const MERGED: &str = "# quorate sets some keys of this file, and keeps all others.\n";

/// The plugins of the CRI: one in version 2 of the file, and two from version 3.
const CRI: &str = "io.containerd.grpc.v1.cri";
const IMAGES: &str = "io.containerd.cri.v1.images";
const RUNTIME: &str = "io.containerd.cri.v1.runtime";
const LOCAL_PULL: &str = "use_local_image_pull";

/// A file that differs. `None` stands for a missing file.
pub(super) struct Change {
    pub path: &'static str,
    /// It may have comments in any encoding.
    pub former: Option<Vec<u8>>,
    pub wanted: Option<String>,
    pub summary: &'static str,
}

impl Change {
    /// Whether quorate has not written the file before.
    pub(super) fn is_foreign(&self) -> bool {
        let former = self.former.as_deref().map(String::from_utf8_lossy);
        former.is_some_and(|it| !own_file::is_own(&it) && !it.starts_with(MERGED))
    }
}

/// Returns the files to change, in an order in which containerd can start after each one.
///
/// # Errors
/// `Refused` if settings of the administrator cannot be kept.
pub(super) async fn changes(
    host: &dyn Host,
    goal: &Containerd,
    release: Release,
) -> Result<Vec<Change>> {
    // Version 0.1.0 wrote a key into a table in which it has no effect. That is corrected with the
    // next change, so that an upgrade of quorate restarts nothing.
    if differences(host, goal, release, false).await?.is_empty() {
        return Ok(Vec::new());
    }
    differences(host, goal, release, true).await
}

async fn differences(
    host: &dyn Host,
    goal: &Containerd,
    release: Release,
    moves_local_pull: bool,
) -> Result<Vec<Change>> {
    let found = host.text(CONFIG).await?.unwrap_or_default();
    let mut config = parse(CONFIG, &found)?;
    let unchanged = config.to_string();
    let version = version(&config, release)?;
    set(&mut config, &["version"], version);
    enable_cri(&mut config)?;
    let reads_certs = !ignores_certs(host).await?;
    let configure = |config: &mut DocumentMut| {
        configure(config, goal, version, release);
        if moves_local_pull && get(config, &["plugins", CRI, LOCAL_PULL]).is_some() {
            table(config, &["plugins", CRI]).and_then(|cri| cri.remove(LOCAL_PULL));
        }
        configure_certs(config, reads_certs, version, release);
    };
    configure(&mut config);
    let last_import = last_import(host, &mut config, version).await?.map(|mut last| {
        configure(&mut last);
        format!("{WRITTEN}{last}")
    });
    let mut text = config.to_string();
    if text == unchanged {
        text = found;
    } else {
        text = format!("{MERGED}{}", text.replace(MERGED, "").replace(WRITTEN, ""));
    }
    let mut changes = Vec::new();
    let needs_import = last_import.is_some();
    let files = [
        (LAST_IMPORT, last_import, "the settings of quorate, after all other imports"),
        (CONFIG, Some(text), "the settings of quorate"),
        (DROP_IN, drop_in(&goal.proxy), "the proxy of cluster.yaml"),
    ];
    for (path, wanted, summary) in files {
        let former = host.read(path).await?;
        if former.as_deref().map(String::from_utf8_lossy).as_deref() != wanted.as_deref() {
            changes.push(Change { path, former, wanted, summary });
        }
    }
    if !needs_import {
        // config.toml has to stop naming the file before it is removed.
        changes.reverse();
    }
    Ok(changes)
}

/// The message of the parser would show the line, which may have a password.
fn parse(path: &str, text: &str) -> Result<DocumentMut> {
    text.parse().map_err(|error: toml_edit::TomlError| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        HostError::Refused(format!(
            "line {} of {path} is not valid TOML, so its settings cannot be kept: correct it, or \
             run `mv {path} /root`",
            before.matches('\n').count() + 1
        ))
    })
}

/// Returns the version of the file's format. Newer releases still read version 2.
fn version(config: &DocumentMut, release: Release) -> Result<i64> {
    let plugins = config.get("plugins").and_then(Item::as_table_like);
    let mut plugins = plugins.into_iter().flat_map(TableLike::iter).map(|(name, _)| name);
    let given = config.get("version").and_then(Item::as_integer).filter(|version| *version >= 2);
    if let Some(name) = plugins.find(|name| given.is_none() && !name.contains('.')) {
        return Err(HostError::Refused(format!(
            "{CONFIG} has [plugins.{name}] in the format of version 1, which would be lost: rewrite \
             it with version = 2, or run `mv {CONFIG} /root`"
        )));
    }
    let has_former_plugin = get(config, &["plugins", CRI]).is_some();
    Ok(given.unwrap_or(if release.major < 2 || has_former_plugin { 2 } else { 3 }))
}

/// Docker's package disables the CRI.
fn enable_cri(config: &mut DocumentMut) -> Result<()> {
    if let Some(disabled) = config.get_mut("disabled_plugins").and_then(Item::as_array_mut) {
        disabled.retain(|it| {
            !it.as_str().is_some_and(|it| ["cri", CRI, IMAGES, RUNTIME].contains(&it))
        });
    }
    match get(config, &["grpc", "address"]).and_then(Item::as_str) {
        Some(socket) if !socket.ends_with(SOCKET) => Err(HostError::Refused(format!(
            "{CONFIG} has the address {socket}, and the kubelet connects to {SOCKET}: remove the line"
        ))),
        _ => Ok(()),
    }
}

fn configure(config: &mut DocumentMut, goal: &Containerd, version: i64, release: Release) {
    let (images, runtime) = if version < 3 { (CRI, CRI) } else { (IMAGES, RUNTIME) };
    let sandbox: &[&str] =
        if version < 3 { &["sandbox_image"] } else { &["pinned_images", "sandbox"] };
    set(config, &[&["plugins", images], sandbox].concat(), goal.sandbox_image.as_str());
    set(config, &["plugins", runtime, "restrict_oom_score_adj"], goal.restrict_oom_score_adj);
    let cni = |key| ["plugins", runtime, "cni", key];
    // 2.1 accepts a list as well, but not both keys, and 2.3 accepts only a list.
    if version >= 3 && release >= (Release { major: 2, minor: 1 }) {
        let given = get(config, &cni("bin_dirs")).and_then(Item::as_array);
        let mut folders = given.cloned().unwrap_or_default();
        if !folders.iter().any(|folder| folder.as_str() == Some("/opt/cni/bin")) {
            folders.insert(0, "/opt/cni/bin");
        }
        set(config, &cni("bin_dirs"), folders);
        table(config, &["plugins", runtime, "cni"]).and_then(|cni| cni.remove("bin_dir"));
    } else {
        set(config, &cni("bin_dir"), "/opt/cni/bin");
    }
    set(config, &cni("conf_dir"), crate::node::cni::FOLDER);
    let runtimes = ["plugins", runtime, "containerd", "runtimes"];
    set(config, &[&runtimes[..], &["runc", "runtime_type"]].concat(), RUNC);
    // Those for GPUs have the same type, and may be the default.
    let is_runc = |item: &Item| item.get("runtime_type").and_then(Item::as_str) == Some(RUNC);
    let names = entries(config, &runtimes).filter(|(_, item)| is_runc(item));
    for name in Vec::from_iter(names.map(|(name, _)| name.to_owned())) {
        let key = [&runtimes[..], &[&name, "options", "SystemdCgroup"]].concat();
        set(config, &key, goal.systemd_cgroup);
    }
}

/// Adds the folder for `spec.registries` to those of the administrator.
fn configure_certs(config: &mut DocumentMut, reads_certs: bool, version: i64, release: Release) {
    let images = if version < 3 { CRI } else { IMAGES };
    let registry = |key| ["plugins", images, "registry", key];
    let given = get(config, &registry("config_path")).and_then(Item::as_str).unwrap_or_default();
    let mut folders: Vec<&str> = given.split(':').filter(|folder| !folder.is_empty()).collect();
    if !reads_certs {
        // containerd does not start with both this folder and the former settings.
        folders.retain(|folder| *folder != CERTS);
    } else if !folders.contains(&CERTS) {
        folders.push(CERTS);
    }
    let (is_list, folders) = (folders.len() > 1, folders.join(":"));
    set(config, &registry("config_path"), folders);
    let is_misplaced = version < 3 && get(config, &["plugins", CRI, LOCAL_PULL]).is_some();
    if is_list && !is_misplaced && release >= (Release { major: 2, minor: 1 }) {
        // Its newer way of pulling takes the list for one folder (containerd#12415). It reads
        // this key only from the newer table, also in a file of version 2.
        set(config, &["plugins", IMAGES, LOCAL_PULL], true);
    }
}

/// Whether the file has settings for registries in the form that certs.d has replaced.
fn has_former_mirrors(config: &DocumentMut) -> bool {
    [CRI, IMAGES].iter().any(|plugin| {
        let entries = |key| entries(config, &["plugins", plugin, "registry", key]);
        entries("mirrors").next().is_some()
            || entries("configs").any(|(_, it)| it.get("tls").is_some())
    })
}

/// Returns whether config.toml or an import has settings with which containerd does not read
/// certs.d.
pub(in crate::goal::runtime) async fn ignores_certs(host: &dyn Host) -> Result<bool> {
    let config = host.text(CONFIG).await?.unwrap_or_default().parse().unwrap_or_default();
    let mut ignores = has_former_mirrors(&config);
    for path in expand(host, &imports(&config)).await? {
        let text = host.text(&path).await?.unwrap_or_default();
        ignores |= has_former_mirrors(&text.parse().unwrap_or_default());
    }
    Ok(ignores)
}

/// Returns the imports of the administrator.
fn imports(config: &DocumentMut) -> Vec<String> {
    let imports = config.get("imports").and_then(Item::as_array).into_iter().flatten();
    let imports = imports.filter_map(Value::as_str);
    imports.filter(|path| ![LAST_IMPORT, CONFIG].contains(path)).map(str::to_owned).collect()
}

/// Lets the imports end with the file of quorate, and returns the tables of the CRI from all files
/// before it; `None` if no imported file configures the CRI.
async fn last_import(
    host: &dyn Host,
    config: &mut DocumentMut,
    version: i64,
) -> Result<Option<DocumentMut>> {
    let mut imports = imports(config);
    let mut files = Vec::new();
    for path in expand(host, &imports).await? {
        files.push(parse(&path, &host.text(&path).await?.unwrap_or_default())?);
    }
    let plugins: &[&str] = if version < 3 { &[CRI] } else { &[IMAGES, RUNTIME] };
    let has_cri =
        |file| [CRI, IMAGES, RUNTIME].iter().any(|it| get(file, &["plugins", it]).is_some());
    let is_needed = files.iter().any(has_cri);
    imports.extend(is_needed.then(|| LAST_IMPORT.to_owned()));
    let listed = config.get("imports").and_then(Item::as_array).into_iter().flatten();
    let is_listed = listed.filter_map(Value::as_str).any(|path| path == LAST_IMPORT);
    if is_needed || is_listed {
        set(config, &["imports"], Array::from_iter(imports));
    }
    let mut last = DocumentMut::new();
    set(&mut last, &["version"], version);
    for file in std::iter::once(&*config).chain(&files) {
        for path in plugins.iter().map(|plugin| ["plugins", plugin]) {
            get(file, &path).into_iter().for_each(|item| merge(&mut last, &path, item));
        }
    }
    Ok(is_needed.then_some(last))
}

/// Returns the files of imports, whose names may have a `*`.
async fn expand(host: &dyn Host, imports: &[String]) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for import in imports {
        let path = std::path::Path::new("/etc/containerd").join(import).display().to_string();
        let (folder, pattern) = path.rsplit_once('/').unwrap_or_default();
        let Some((start, end)) = pattern.split_once('*') else {
            paths.push(path);
            continue;
        };
        let names = host.list(folder).await?.into_iter();
        let names = names.filter(|name| name.starts_with(start) && name.ends_with(end));
        paths.extend(names.map(|name| format!("{folder}/{name}")));
    }
    paths.retain(|path| ![LAST_IMPORT, CONFIG].contains(&path.as_str()));
    Ok(paths)
}

fn drop_in(proxy: &Proxy) -> Option<String> {
    let variables = proxy.variables();
    // systemd replaces specifiers such as %n.
    let line = |(name, value): &(String, String)| {
        format!("Environment=\"{name}={}\"\n", value.replace('%', "%%"))
    };
    let lines: String = variables.iter().map(line).collect();
    (!lines.is_empty()).then(|| format!("{WRITTEN}[Service]\n{lines}"))
}

fn get<'a>(config: &'a DocumentMut, path: &[&str]) -> Option<&'a Item> {
    path.iter().try_fold(config.as_item(), |item, key| item.get(key))
}

fn entries<'a>(
    config: &'a DocumentMut,
    path: &[&str],
) -> impl Iterator<Item = (&'a str, &'a Item)> + use<'a> {
    get(config, path).and_then(Item::as_table_like).into_iter().flat_map(TableLike::iter)
}

/// Returns the table at a path, which is created if it is missing.
fn table<'a>(config: &'a mut DocumentMut, path: &[&str]) -> Option<&'a mut dyn TableLike> {
    let mut empty = Table::new();
    empty.set_implicit(true);
    path.iter().try_fold(config.as_item_mut().as_table_like_mut()?, |table, key| {
        if !table.contains_key(key) {
            table.insert(key, Item::Table(empty.clone()));
        }
        table.get_mut(key)?.as_table_like_mut()
    })
}

/// Sets a value. An equal one keeps its spelling and its comments.
fn set(config: &mut DocumentMut, path: &[&str], value: impl Into<Value>) {
    let value = value.into();
    let found = get(config, path).and_then(Item::as_value);
    if found.is_some_and(|found| is_equal(found, &value)) {
        return;
    }
    let Some((key, parents)) = path.split_last() else { return };
    if let Some(table) = table(config, parents) {
        match table.get_mut(key) {
            Some(item) => *item = Item::Value(value),
            None => drop(table.insert(key, Item::Value(value))),
        }
    }
}

fn is_equal(one: &Value, other: &Value) -> bool {
    if let Some((one, other)) = one.as_array().zip(other.as_array()) {
        return one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_equal(a, b));
    }
    let plain = |it: &Value| (it.as_str().map(str::to_owned), it.as_bool(), it.as_integer());
    plain(one) == plain(other)
}

/// Copies an item with all below it to a path, key by key.
fn merge(config: &mut DocumentMut, path: &[&str], item: &Item) {
    if let Some(table) = item.as_table_like() {
        for (key, item) in table.iter() {
            merge(config, &[path, &[key]].concat(), item);
        }
    } else if let Ok(value) = item.clone().into_value() {
        set(config, path, value.decorated(" ", ""));
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::host::fake::FakeHost;

    /// Returns the changed files or the refusal, and checks that a second look finds no change.
    async fn changed(host: &FakeHost, (major, minor): (u32, u32)) -> String {
        let goal = Containerd {
            sandbox_image: "registry.k8s.io/pause:3.10.1".to_owned(),
            systemd_cgroup: true,
            restrict_oom_score_adj: false,
            proxy: Proxy::default(),
        };
        let mut texts = Vec::new();
        match changes(host, &goal, Release { major, minor }).await {
            Err(refusal) => return format!("{refusal}\n"),
            Ok(changes) => {
                for Change { path, wanted, .. } in changes {
                    texts.push(format!("{path} of {major}.{minor}:\n{}", wanted.as_ref().unwrap()));
                    host.state().put(path, &wanted.unwrap());
                }
            }
        }
        assert!(changes(host, &goal, Release { major, minor }).await.unwrap().is_empty());
        texts.join("\n")
    }

    fn with(config: &str) -> FakeHost {
        let host = FakeHost::bare();
        host.state().put(CONFIG, config);
        host
    }

    #[tokio::test]
    async fn format_depends_on_release() {
        let mut texts = Vec::new();
        for release in [(1, 6), (2, 0), (2, 2)] {
            texts.push(changed(&with("# Docker\ndisabled_plugins = [\"cri\"]\n"), release).await);
        }
        assert_snapshot!(texts.join("\n"));
    }

    #[tokio::test]
    async fn settings_and_imports_are_kept() {
        let host = with(&format!(
            "version = 2\nroot = '/data' # large\nimports = ['conf.d/*.toml']\n\
             [plugins.'{CRI}'.registry.mirrors.'docker.io']\nendpoint = ['https://mirror']\n"
        ));
        let nvidia =
            format!("[plugins.'{CRI}'.containerd.runtimes.nvidia]\nruntime_type = '{RUNC}'\n");
        host.state().put("/etc/containerd/conf.d/nvidia.toml", &nvidia);
        assert_snapshot!(changed(&host, (1, 7)).await);
        assert!(ignores_certs(&host).await.unwrap());
    }

    #[tokio::test]
    async fn list_of_folders_needs_local_pulls() {
        let config = format!("version = 3\n[plugins.'{IMAGES}'.registry]\nconfig_path = '/own'\n");
        for (release, needs) in [((2, 0), false), ((2, 2), true)] {
            let text = changed(&with(&config), release).await;
            assert_eq!(text.contains("use_local_image_pull"), needs, "{text}");
        }
    }

    #[tokio::test]
    async fn local_pull_moves_with_the_next_change() {
        let tables = |host: &FakeHost| {
            let config = host.state().text(CONFIG).parse().unwrap();
            [CRI, IMAGES].map(|plugin| get(&config, &["plugins", plugin, LOCAL_PULL]).is_some())
        };
        let host =
            with(&format!("version = 2\n[plugins.'{CRI}'.registry]\nconfig_path = '/own'\n"));
        changed(&host, (1, 7)).await;
        let former = host
            .state()
            .text(CONFIG)
            .replace("sandbox_image", "use_local_image_pull = true\nsandbox_image");
        changed(&host, (2, 2)).await;
        assert_eq!(tables(&host), [false, true]);
        assert_eq!(changed(&with(&former), (2, 2)).await, "");
        let host = with(&former.replace("pause:3.10.1", "pause:3.9"));
        changed(&host, (2, 2)).await;
        assert_eq!(tables(&host), [false, true]);
    }

    #[tokio::test]
    async fn settings_that_cannot_be_kept_are_refused() {
        let mut texts = Vec::new();
        for config in ["a = 1\npassword = canary\n", "[plugins.cri]\n", "[grpc]\naddress = '/a'\n"]
        {
            texts.push(changed(&with(config), (1, 7)).await);
        }
        assert_snapshot!(texts.concat());
    }
}
