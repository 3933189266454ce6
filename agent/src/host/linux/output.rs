//! Reads the output of a unit while it runs.
//!
//! The program writes to a file in memory, so it never waits for the agent. The space of lines that
//! were read is released, except for the start and the end of the file. So a large output does not
//! fill the memory, and a restarted agent still finds both ends.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};
use quorate_proto::Redactor;
use quorate_proto::redact::Stream;

use crate::host::command::LINES_KEPT;
use crate::host::progress::Progress;

/// Bytes kept at each end of the file: ten times the output of kubeadm or apt-get.
const KEPT: u64 = 1 << 20;
/// Bytes of one read.
const BLOCK: usize = 1 << 16;

/// The open output file. It can be read to its end even after its removal.
#[derive(Debug)]
pub(super) struct Lines {
    file: File,
    stream: Stream,
    read: u64,
    released: u64,
}

impl Lines {
    /// Opens the file; `None` if it does not exist.
    pub(super) fn open(path: &Path, redactor: Redactor) -> io::Result<Option<Self>> {
        match OpenOptions::new().read(true).write(true).open(path) {
            Ok(file) => {
                let stream = Stream::new(redactor);
                Ok(Some(Self { file, stream, read: 0, released: KEPT }))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the file was removed.
    pub(super) fn is_removed(&self) -> bool {
        self.file.metadata().map_or(true, |meta| meta.nlink() == 0)
    }

    /// Reads a block and returns the lines that it completes; `None` if there is no new data.
    pub(super) fn read(&mut self) -> Option<Vec<String>> {
        let mut block = vec![0; BLOCK];
        // The file is in memory, so a failed read means that there is no new data.
        let count = self.file.read(&mut block).unwrap_or_default();
        let bytes = block.get(..count).filter(|bytes| !bytes.is_empty())?;
        self.read += u64::try_from(count).unwrap_or_default();
        if bytes.iter().all(|&byte| byte == 0) {
            self.skip_hole();
            // The text before a hole and the text after it are different lines.
            return Some(self.stream.push(b"\n"));
        }
        let lines = self.stream.push(bytes);
        self.release();
        Some(lines)
    }

    /// Returns the last line if it has no line end.
    pub(super) fn finish(&mut self) -> Option<String> {
        self.stream.finish()
    }

    /// Skips a hole that an earlier agent made.
    fn skip_hole(&mut self) {
        let next = i64::try_from(self.read).ok();
        let data = next.and_then(|next| lseek(&self.file, next, Whence::SeekData).ok());
        let data = data.and_then(|data| u64::try_from(data).ok());
        // If there is no data after the hole, it reaches the end of the file.
        self.read = data.or_else(|| self.file.seek(SeekFrom::End(0)).ok()).unwrap_or(self.read);
        self.released = self.released.max(self.read);
    }

    fn release(&mut self) {
        let until = self.read.saturating_sub(KEPT);
        let length = until.saturating_sub(self.released);
        if length < KEPT {
            return;
        }
        let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let (Ok(from), Ok(size)) = (i64::try_from(self.released), i64::try_from(length)) else {
            return;
        };
        // If the file system does not support holes, the file only keeps its space.
        fallocate(&self.file, hole, from, size).ok();
        self.released = until;
    }
}

/// Bytes of output that are passed on immediately. Of the rest, only the last lines are.
const FORWARDED: usize = 1 << 20;
/// Bytes of the last lines.
const TAIL: usize = 1 << 18;

/// Passes on the lines of a unit: the first ones immediately, and the last ones at its end.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    bytes: usize,
    /// The newest lines, whether or not they were passed on.
    last: VecDeque<String>,
    last_bytes: usize,
    skipped: usize,
}

impl Forwarder {
    /// Adds a line.
    pub(super) fn take(&mut self, line: String, progress: &Progress) {
        self.bytes += line.len();
        if self.bytes <= FORWARDED {
            progress.output(line.as_str());
        } else {
            self.skipped += 1;
        }
        self.last_bytes += line.len();
        self.last.push_back(line);
        while self.last.len() > LINES_KEPT || self.last_bytes > TAIL {
            let line = self.last.pop_front().unwrap_or_default();
            self.last_bytes -= line.len();
        }
    }

    /// Passes on the last lines after the unit has ended, and returns them.
    pub(super) fn finish(self, progress: &Progress) -> Vec<String> {
        if let Some(omitted) = self.skipped.checked_sub(self.last.len()).filter(|&n| n > 0) {
            progress.output(format!("({omitted} lines are omitted here)"));
        }
        let forwarded = self.last.len().saturating_sub(self.skipped);
        for line in self.last.iter().skip(forwarded) {
            progress.output(line.as_str());
        }
        self.last.into()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use quorate_proto::Event;
    use tokio::sync::mpsc;

    use super::*;

    fn all(lines: &mut Lines) -> Vec<String> {
        std::iter::from_fn(|| lines.read()).flatten().collect()
    }

    #[test]
    fn lines_are_read_after_file_removal() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("output");
        assert!(Lines::open(&path, Redactor::default()).unwrap().is_none());
        let mut writer = File::create(&path).unwrap();
        let mut lines = Lines::open(&path, Redactor::default()).unwrap().unwrap();
        writer.write_all(b"one\ntw").unwrap();
        assert_eq!(all(&mut lines), ["one"]);
        writer.write_all(b"o\n 5%\r 99%\r\n\xff\x1b[1mthree").unwrap();
        assert!(!lines.is_removed());
        assert_eq!(all(&mut lines), ["two", " 99%"]);
        std::fs::remove_file(&path).unwrap();
        assert!(lines.is_removed());
        assert_eq!(lines.finish().as_deref(), Some("\u{fffd}three"));
    }

    #[test]
    fn large_output_keeps_both_ends() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("output");
        let mut writer = File::create(&path).unwrap();
        let mut lines = Lines::open(&path, Redactor::default()).unwrap().unwrap();
        let (mut number, mut most) = (0, 0);
        for _ in 0..32 {
            let text: String = (0..1 << 14).map(|at| format!("{:063}\n", number + at)).collect();
            writer.write_all(text.as_bytes()).unwrap();
            number += all(&mut lines).len();
            most = most.max(writer.metadata().unwrap().blocks() * 512);
        }
        assert_eq!(number, 32 << 14);
        assert!(most <= 5 * KEPT, "{most} of {} bytes were kept", number * 64);

        let mut again = Lines::open(&path, Redactor::default()).unwrap().unwrap();
        let found = all(&mut again);
        let one = |number: usize| format!("{number:063}");
        assert!(found.len() < 5 << 14, "{}", found.len());
        assert_eq!(found.first(), Some(&one(0)));
        assert_eq!(found.last(), Some(&one(number - 1)));
    }

    #[test]
    fn middle_of_large_output_is_omitted() {
        let (sender, mut events) = mpsc::unbounded_channel();
        let progress = Progress::new(sender);
        let mut forwarded = Forwarder::default();
        for number in 0..100_000 {
            forwarded.take(format!("{number:063}"), &progress);
        }
        let last = forwarded.finish(&progress);
        let mut lines = Vec::new();
        while let Ok(Event::Output { line }) = events.try_recv() {
            lines.push(line);
        }
        assert_eq!(lines.len(), FORWARDED / 63 + 1 + LINES_KEPT);
        let omitted = 100_000 - FORWARDED / 63 - LINES_KEPT;
        let note = format!("({omitted} lines are omitted here)");
        assert_eq!(lines[FORWARDED / 63], note);
        assert_eq!(lines[lines.len() - LINES_KEPT..], last);
    }
}
