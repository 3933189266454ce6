//! The password of the site's backups. It is in the state folder, from where nodes get it, and
//! beside the root keys, of which people keep a copy.

use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
use std::path::{Path, PathBuf};

use quorate_proto::{PasswordTag, Secret, stored};

use super::folder::{lock, read, remove, write_private};
use super::keys::root_keys_folder;
use super::{Site, SiteError};
use crate::procedure::BegunRotation;
use crate::random::letters;

pub(super) const PASSWORD: &str = "backup.key";
const ROTATION: &str = "backup-rotation.json";

impl Site {
    /// Returns the password of the repositories with backups: 160 random bits, created with the
    /// first call.
    pub fn backup_password(&self) -> Result<Secret, SiteError> {
        // The usual case needs no lock, and so no folder that can be written.
        if let Some(password) = password_in(&self.folder)? {
            return Ok(password);
        }
        let _lock = lock(&self.folder)?;
        if let Some(password) = password_in(&self.folder)? {
            return Ok(password);
        }
        // A new one would open none of the backups.
        let password = match password_in(&self.root_keys_folder(None))? {
            Some(password) => password,
            None => generate()?,
        };
        store(&self.folder, &password)?;
        Ok(password)
    }

    /// Returns a new password whose tag is none of these, without saving it.
    pub(crate) fn new_backup_password(used: &[PasswordTag]) -> Result<Secret, SiteError> {
        loop {
            let password = generate()?;
            if !used.contains(&PasswordTag::of(&password)) {
                return Ok(password);
            }
        }
    }

    /// Saves another password, also beside the root keys if they are present. Returns the file that
    /// has the previous one; `None` if that was the same.
    pub(crate) fn set_backup_password(
        &self,
        password: &Secret,
        root_keys: Option<&Path>,
    ) -> Result<Option<PathBuf>, SiteError> {
        let has_keys = self.has_root_keys(root_keys);
        if let Some(folder) = root_keys.filter(|_| !has_keys) {
            return Err(SiteError::NoRootKeys { folder: folder.to_owned() });
        }
        let _lock = lock(&self.folder)?;
        let previous = store(&self.folder, password)?;
        if has_keys {
            store(&self.root_keys_folder(root_keys), password)?;
        }
        Ok(previous)
    }

    /// Returns the rotation of the password that this state directory has begun and not completed.
    pub(crate) fn begun_rotation(&self) -> Result<Option<BegunRotation>, SiteError> {
        let path = self.folder.join(ROTATION);
        let Some(json) = read(&path)? else { return Ok(None) };
        let begun = stored::read(&path.display().to_string(), json.expose().as_bytes());
        begun.map(Some).map_err(SiteError::Format)
    }

    pub(crate) fn begin_rotation(&self, begun: &BegunRotation) -> Result<(), SiteError> {
        write_private(&self.folder.join(ROTATION), &format!("{}\n", stored::document(begun)))
    }

    pub(crate) fn end_rotation(&self) -> Result<(), SiteError> {
        let path = self.folder.join(ROTATION);
        if path.exists() { remove(&path) } else { Ok(()) }
    }

    /// Gives the root keys the password of the state folder, which a person may have replaced.
    pub(super) fn share_password(&self, root_keys: Option<&Path>) -> Result<(), SiteError> {
        if !self.has_root_keys(root_keys) {
            return Ok(());
        }
        let shared = password_in(&self.folder).and_then(|password| {
            password.map(|it| store(&self.root_keys_folder(root_keys), &it)).transpose()
        });
        match shared {
            // Keys may be on a medium that is mounted read-only, where they still sign.
            Err(SiteError::Io { source, .. })
                if matches!(source.kind(), ReadOnlyFilesystem | PermissionDenied) =>
            {
                Ok(())
            }
            // The commands that need the password report that. `status` has to work.
            Ok(_) | Err(SiteError::Exposed { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the folder of the root keys, which need not exist.
    pub(crate) fn root_keys_folder(&self, root_keys: Option<&Path>) -> PathBuf {
        root_keys_folder(&self.folder, root_keys)
    }
}

/// Returns the password in a folder; `None` if its file is missing or empty.
fn password_in(folder: &Path) -> Result<Option<Secret>, SiteError> {
    let text = read(&folder.join(PASSWORD))?;
    let password = text.map(|text| Secret::new(text.expose().trim().to_owned()));
    Ok(password.filter(|password| !password.expose().is_empty()))
}

/// Writes the password to a folder, unless it has it. Another one may open older backups, so it
/// moves to the file that is returned.
fn store(folder: &Path, password: &Secret) -> Result<Option<PathBuf>, SiteError> {
    let line = |password: &Secret| Secret::new(format!("{}\n", password.expose()));
    let mut kept = None;
    if let Some(previous) = password_in(folder)? {
        if previous == *password {
            return Ok(None);
        }
        let mut paths = (1..u32::MAX).map(|it| folder.join(format!("{PASSWORD}.previous-{it}")));
        kept = paths.find(|path| !path.exists());
        kept.iter().try_for_each(|path| write_private(path, line(&previous).expose()))?;
    }
    write_private(&folder.join(PASSWORD), line(password).expose())?;
    Ok(kept)
}

fn generate() -> Result<Secret, SiteError> {
    // Groups are easier to write down.
    let groups: Result<Vec<String>, _> = (0..8).map(|_| letters::<4>()).collect();
    Ok(Secret::new(groups.map_err(SiteError::Random)?.join("-")))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn password_is_created_once() {
        let folder = tempfile::tempdir().unwrap();
        let site = Site::create(&folder.path().join("site"), SystemTime::now()).unwrap();
        let password = site.backup_password().unwrap();
        assert_eq!(password.expose().len(), 39);
        assert_eq!(site.backup_password().unwrap(), password);
    }

    #[test]
    fn begun_rotation_of_version_1_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let site = Site::create(&folder.path().join("site"), SystemTime::now()).unwrap();
        let stored = include_str!("../../../tests/compat/begun-1/backup-rotation.json");
        write_private(&site.folder.join(ROTATION), stored).unwrap();
        let begun = site.begun_rotation().unwrap().unwrap();
        assert_eq!(begun.to, PasswordTag::of(&Secret::new("other".to_owned())));
        site.end_rotation().unwrap();
        assert_eq!(site.begun_rotation().unwrap(), None);
        site.begin_rotation(&begun).unwrap();
        assert_eq!(site.begun_rotation().unwrap(), Some(begun));
    }

    #[test]
    fn lost_password_returns_from_the_root_keys() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("site");
        let password = Site::create(&state, SystemTime::now()).unwrap().backup_password().unwrap();
        fs::write(state.join(PASSWORD), "").unwrap();
        assert_eq!(Site::open(&state).unwrap().backup_password().unwrap(), password);
        fs::remove_file(state.join(PASSWORD)).unwrap();
        assert_eq!(Site::open(&state).unwrap().backup_password().unwrap(), password);
    }

    #[test]
    fn moved_root_keys_get_a_changed_password() {
        let folder = tempfile::tempdir().unwrap();
        let (state, keys) = (folder.path().join("site"), folder.path().join("keys"));
        let mut site = Site::create_apart(&state, Some(&keys), SystemTime::now()).unwrap();
        let (first, other) = (site.backup_password().unwrap(), Secret::new("other".to_owned()));
        let previous = site.set_backup_password(&other, None).unwrap().unwrap();
        assert_eq!(fs::read_to_string(previous).unwrap().trim(), first.expose());
        assert_eq!(site.set_backup_password(&other, None).unwrap(), None);
        assert_eq!(password_in(&keys).unwrap(), Some(first));
        site.reissue(Some(&keys), SystemTime::now()).unwrap();
        assert_eq!(password_in(&keys).unwrap(), Some(other));
    }
}
