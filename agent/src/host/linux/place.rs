//! Writes files as root without following symbolic links.
//!
//! The folder of a file is opened step by step from the root. A user who can write to one of the
//! folders can therefore not redirect root, not even during a write. `openat2` could do this in one
//! call, but it cannot create missing folders, and older kernels do not have it.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, RenameFlags, open, openat, renameat, renameat2};
use nix::sys::stat::{FileStat, Mode, SFlag, fstat, fstatat, mkdirat};
use nix::unistd::{UnlinkatFlags, geteuid, unlinkat};

use super::files::refused;

/// A name in a folder that is held open.
pub(super) struct Place {
    folder: OwnedFd,
    name: String,
}

impl Place {
    /// Returns the place of `path` below `root`; `None` if a folder is missing.
    pub(super) fn find(root: &Path, path: &str) -> io::Result<Option<Self>> {
        Self::reach(root, path, false)
    }

    /// Returns the place of `path` below `root`, and creates missing folders.
    pub(super) fn make(root: &Path, path: &str) -> io::Result<Self> {
        Self::reach(root, path, true)?.ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn reach(root: &Path, path: &str, make: bool) -> io::Result<Option<Self>> {
        let mut steps = Vec::new();
        for component in Path::new(path).components() {
            match component {
                Component::RootDir => {}
                Component::Normal(step) => steps.push(step.to_string_lossy().into_owned()),
                Component::Prefix(_) | Component::CurDir | Component::ParentDir => {
                    return Err(refused(format!("{path} has a component such as `..`")));
                }
            }
        }
        let name = steps.pop().ok_or_else(|| refused(format!("{path} does not name a file")))?;
        let mut folder = open(root, FOLDER, Mode::empty())?;
        let mut so_far = String::new();
        for step in steps {
            so_far += "/";
            so_far += &step;
            folder = match enter(&folder, &step, make) {
                Ok(next) => next,
                Err(Errno::ENOENT) => return Ok(None),
                Err(Errno::ELOOP | Errno::ENOTDIR) => {
                    return Err(refused(format!(
                        "{so_far} is a symbolic link or not a directory: quorate runs as root and \
                         does not follow symbolic links; replace it with a directory or a mount"
                    )));
                }
                Err(error) => return Err(error.into()),
            };
        }
        Ok(Some(Self { folder, name }))
    }

    /// Replaces the file. After a crash it has the old or the new content.
    ///
    /// # Errors
    /// If there is something else than a regular file of this user, such as a link.
    pub(super) fn replace(&self, content: &[u8], mode: u32) -> io::Result<()> {
        self.check_existing()?;
        let new = self.write_hidden(content, Permissions::from_mode(mode))?;
        renameat(&self.folder, new.as_str(), &self.folder, self.name.as_str())?;
        self.sync_folder()
    }

    /// Appends to the file durably. After a failed write, the former length is restored if
    /// possible.
    ///
    /// # Errors
    /// The same as those of [`Self::replace`].
    pub(super) fn append(&self, content: &[u8]) -> io::Result<()> {
        self.check_existing()?;
        let flags = OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_NOFOLLOW;
        let file = openat(&self.folder, self.name.as_str(), flags | OFlag::O_CLOEXEC, PRIVATE)?;
        check_file(&fstat(&file)?)?; // it may have been replaced since
        let mut file = File::from(file);
        let before = file.metadata()?.len();
        if let Err(error) = file.write_all(content) {
            file.set_len(before).ok();
            return Err(error);
        }
        file.sync_data()?;
        if before == 0 { self.sync_folder() } else { Ok(()) }
    }

    /// Writes to an existing file in place, which files of the kernel need.
    pub(super) fn set(&self, value: &str) -> io::Result<()> {
        let flags = OFlag::O_WRONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = openat(&self.folder, self.name.as_str(), flags, Mode::empty())?;
        File::from(file).write_all(value.as_bytes())
    }

    /// Removes the file durably; succeeds if it does not exist.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.unlink(&self.name)?;
        self.sync_folder()
    }

    /// Replaces the file by a copy of itself, so that programs that watch the folder see that it is
    /// removed and created. After a crash it exists, too.
    pub(super) fn recreate(&self) -> io::Result<()> {
        let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = openat(&self.folder, self.name.as_str(), flags, Mode::empty())?;
        check_file(&fstat(&file)?)?;
        let mut file = File::from(file);
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        let copy = self.write_hidden(&content, file.metadata()?.permissions())?;
        let exchange = RenameFlags::RENAME_EXCHANGE;
        renameat2(&self.folder, self.name.as_str(), &self.folder, copy.as_str(), exchange)?;
        self.unlink(&copy)?;
        self.sync_folder()
    }

    /// Writes a new file beside this one, and returns its name.
    fn write_hidden(&self, content: &[u8], permissions: Permissions) -> io::Result<String> {
        // The name is hidden and has an unknown suffix, so that no program reads the file.
        let new = format!(".{}.quorate-new", self.name);
        self.unlink(&new)?; // left by a crash
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW;
        let file = openat(&self.folder, new.as_str(), flags | OFlag::O_CLOEXEC, PRIVATE)?;
        let mut file = File::from(file);
        file.set_permissions(permissions)?;
        file.write_all(content)?;
        file.sync_all()?;
        Ok(new)
    }

    fn unlink(&self, name: &str) -> io::Result<()> {
        match unlinkat(&self.folder, name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn check_existing(&self) -> io::Result<()> {
        match fstatat(&self.folder, self.name.as_str(), AtFlags::AT_SYMLINK_NOFOLLOW) {
            Err(Errno::ENOENT) => Ok(()),
            found => check_file(&found?),
        }
    }

    fn sync_folder(&self) -> io::Result<()> {
        File::from(self.folder.as_fd().try_clone_to_owned()?).sync_all()
    }
}

const FOLDER: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);
const PRIVATE: Mode = Mode::S_IRUSR.union(Mode::S_IWUSR);

/// Opens a folder inside another. If `make` is set, it is created if missing.
fn enter(folder: &OwnedFd, step: &str, make: bool) -> Result<OwnedFd, Errno> {
    match openat(folder, step, FOLDER, Mode::empty()) {
        Err(Errno::ENOENT) if make => {
            match mkdirat(folder, step, Mode::from_bits_truncate(0o755)) {
                Ok(()) | Err(Errno::EEXIST) => {}
                Err(error) => return Err(error),
            }
            nix::unistd::fsync(folder)?;
            openat(folder, step, FOLDER, Mode::empty())
        }
        entered => entered,
    }
}

fn check_file(found: &FileStat) -> io::Result<()> {
    let what = if !is_plain(found) {
        "not a regular file"
    } else if found.st_nlink != 1 {
        "a file with several hard links"
    } else if found.st_uid != geteuid().as_raw() {
        "owned by another user"
    } else {
        return Ok(());
    };
    Err(refused(format!(
        "it is {what}: find out what created it, and replace it with a regular file"
    )))
}

fn is_plain(found: &FileStat) -> bool {
    SFlag::from_bits_truncate(found.st_mode) & SFlag::S_IFMT == SFlag::S_IFREG
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    fn write(root: &Path, path: &str) -> io::Result<()> {
        Place::make(root, path)?.replace(b"ours", 0o644)
    }

    #[test]
    fn symbolic_link_in_path_is_refused() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        symlink(outside.path(), root.path().join("etc")).unwrap();
        insta::assert_snapshot!(write(root.path(), "/etc/hosts").unwrap_err());
        assert!(Place::find(root.path(), "/etc/hosts").is_err());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);

        fs::write(root.path().join("file"), "").unwrap();
        assert!(write(root.path(), "/file/hosts").is_err());
    }

    #[test]
    fn recreated_file_keeps_its_content() {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), "/pod.yaml").unwrap();
        Place::make(root.path(), "/pod.yaml").unwrap().recreate().unwrap();
        assert_eq!(fs::read(root.path().join("pod.yaml")).unwrap(), b"ours");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn irregular_file_is_not_changed() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let theirs = outside.path().join("theirs");
        fs::write(&theirs, "theirs").unwrap();
        symlink(&theirs, root.path().join("link")).unwrap();
        fs::hard_link(&theirs, root.path().join("hard")).unwrap();
        fs::create_dir(root.path().join("folder")).unwrap();
        nix::unistd::mkfifo(&root.path().join("pipe"), PRIVATE).unwrap();
        let refusals = ["link", "hard", "folder", "pipe"].map(|name| {
            let appended = Place::make(root.path(), name).and_then(|place| place.append(b"ours"));
            let written = write(root.path(), name).unwrap_err().to_string();
            assert_eq!(appended.unwrap_err().to_string(), written);
            format!("{name}: {written}")
        });
        insta::assert_snapshot!(refusals.join("\n"));
        assert_eq!(fs::read_to_string(&theirs).unwrap(), "theirs");
        assert_eq!(fs::read_link(root.path().join("link")).unwrap(), theirs);
        let names = fs::read_dir(root.path()).unwrap().count();
        assert_eq!(names, 4, "a temporary file was left");
    }

    #[test]
    fn append_keeps_content_and_privacy() {
        let root = tempfile::tempdir().unwrap();
        for line in ["one\n", "two\n"] {
            Place::make(root.path(), "state/log").unwrap().append(line.as_bytes()).unwrap();
        }
        let path = root.path().join("state/log");
        assert_eq!(fs::read_to_string(&path).unwrap(), "one\ntwo\n");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn invalid_path_is_refused() {
        let root = tempfile::tempdir().unwrap();
        for path in ["/etc/../hosts", "..", "/", ""] {
            assert!(write(root.path(), path).is_err(), "{path:?}");
        }
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }

    #[test]
    fn swapped_folder_cannot_redirect_write() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (folder, aside) = (root.path().join("etc"), root.path().join("aside"));
        fs::create_dir(&folder).unwrap();
        let over = AtomicBool::new(false);
        let written = std::thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..10_000 {
                    fs::rename(&folder, &aside).unwrap();
                    symlink(outside.path(), &folder).unwrap();
                    fs::remove_file(&folder).unwrap();
                    fs::rename(&aside, &folder).unwrap();
                }
                over.store(true, Ordering::Release);
            });
            let mut written = 0;
            while !over.load(Ordering::Acquire) {
                let place = Place::find(root.path(), "etc/hosts");
                let done =
                    place.and_then(|place| place.map_or(Ok(()), |at| at.replace(b"", 0o644)));
                written += usize::from(done.is_ok());
            }
            written
        });
        assert!(written > 0, "every write failed");
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }
}
