//! Copies the state folder while it is in use.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use super::folder::{failed, lock, write_private};
use super::{FETCHED, SITE, Site, SiteError};
use crate::store::Store;

impl Site {
    /// Writes a copy of the state folder to a new folder. It is a site only when it is complete.
    ///
    /// # Errors
    /// If the folder exists, or cannot be written.
    pub fn copy_to(&self, copy: &Path) -> Result<(), SiteError> {
        // Otherwise the original and the copy would each create one.
        self.backup_password()?;
        let _lock = lock(&self.folder)?;
        copy_folder(&self.folder, copy, copy)?;
        self.store()?.copy_to(copy).map_err(SiteError::Store)?;
        write_private(&copy.join(SITE), &format!("{}\n", self.id()))
    }
}

/// Copies a folder, except for the store, locks, the marker of the site, fetched backups, and the
/// copy itself.
fn copy_folder(from: &Path, to: &Path, whole: &Path) -> Result<(), SiteError> {
    DirBuilder::new().mode(0o700).create(to).map_err(failed("create", to))?;
    let whole = whole.canonicalize().map_err(failed("access", whole))?;
    for entry in fs::read_dir(from).map_err(failed("list", from))? {
        let entry = entry.map_err(failed("list", from))?;
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        let is_copy = path.canonicalize().is_ok_and(|path| path == whole);
        let is_apart = name == SITE || name == FETCHED;
        if is_copy || is_apart || name.ends_with("lock") || Store::has_file(&name) {
            continue;
        }
        let copy = to.join(name);
        if path.is_dir() {
            copy_folder(&path, &copy, &whole)?;
        } else {
            let copied = fs::copy(&path, &copy).and_then(|_| File::open(&copy)?.sync_all());
            copied.map_err(failed("write", &copy))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use quorate_proto::RunId;

    use super::*;
    use crate::site::ROOT_KEYS;
    use crate::store::StoredRun;

    #[test]
    fn copy_of_a_site_in_use_is_complete() {
        let folder = tempfile::tempdir().unwrap();
        let site = Site::create(&folder.path().join("site"), SystemTime::now()).unwrap();
        // While this connection is open, the run is only in the write-ahead log.
        let mut store = site.store().unwrap();
        let (id, spec_sha256) = (RunId("a".to_owned()), String::new());
        let run =
            StoredRun { id, term: 1, spec_sha256, started_ms: 1, ended_ms: None, outcome: None };
        store.begin_run(&run).unwrap();

        let path = folder.path().join("copy");
        site.copy_to(&path).unwrap();
        let copy = Site::open(&path).unwrap();
        assert_eq!(copy.id(), site.id());
        assert_eq!(copy.backup_password().unwrap(), site.backup_password().unwrap());
        assert_eq!(copy.store().unwrap().runs().unwrap(), [run]);
        copy.run_credentials(SystemTime::now()).unwrap();
        assert!(path.join(ROOT_KEYS).read_dir().unwrap().count() > 1);
        assert!(site.copy_to(&path).is_err(), "it overwrites a copy");
    }
}
