//! Reads the files that a specification refers to: keys, manifests, lists of archives.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The largest specification; one for 5000 labelled nodes without ranges has up to 2 MiB.
pub(in crate::spec) const LARGEST: usize = 4 * 1024 * 1024;
/// The largest manifest, which must fit into a message to an agent: see
/// [`quorate_proto::wire::MESSAGE_BYTES`].
pub(in crate::spec) const LARGEST_MANIFEST: usize = 4 * 1024 * 1024;

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(in crate::spec) enum ReadError {
    #[error("cannot read {path}: {source}")]
    Io { path: String, source: io::Error },
    #[error("{path} is larger than the limit of {}", size(*.limit))]
    Large { path: String, limit: usize },
    #[error("line {line} of {path} is neither UTF-8 nor UTF-16")]
    Encoding { path: String, line: usize },
}

fn size(bytes: usize) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{} KiB", bytes >> 10) }
}

/// Returns the path that a specification in a directory means. It may start with `~/`.
pub(crate) fn locate(directory: &Path, written: &str) -> PathBuf {
    let literal = directory.join(written);
    match written.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) if !literal.exists() => home.join(rest),
        Some(_) | None => literal,
    }
}

/// Returns the text of a file of at most so many bytes, in UTF-8 or UTF-16.
pub(in crate::spec) fn read(path: &Path, limit: usize) -> Result<String, ReadError> {
    decoded(path, &read_bytes(path, limit)?, |_| false)
}

/// Returns the text of a specification or a file to import, whose comments may be in any encoding,
/// such as Latin-1.
pub(in crate::spec) fn read_commented(path: &Path) -> Result<String, ReadError> {
    decoded(path, &read_bytes(path, LARGEST)?, is_comment)
}

/// Returns the same from standard input.
pub(in crate::spec) fn read_input() -> Result<String, ReadError> {
    let name = Path::new("standard input");
    decoded(name, &limited(name, Ok(io::stdin()), LARGEST)?, is_comment)
}

fn is_comment(before: &str) -> bool {
    let code = before.split_once(" #").map(|(code, _)| code);
    before.starts_with(['#', ';'])
        || code.is_some_and(|code| code.matches(['"', '\'']).count() % 2 == 0)
}

/// Returns a file of at most so many bytes.
pub(in crate::spec) fn read_bytes(path: &Path, limit: usize) -> Result<Vec<u8>, ReadError> {
    limited(path, fs::File::open(path), limit)
}

fn limited(path: &Path, file: io::Result<impl Read>, limit: usize) -> Result<Vec<u8>, ReadError> {
    let shown = || path.display().to_string();
    let mut bytes = Vec::new();
    let most = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    let read = file.and_then(|file| file.take(most).read_to_end(&mut bytes));
    if read.map_err(|source| ReadError::Io { path: shown(), source })? > limit {
        return Err(ReadError::Large { path: shown(), limit });
    }
    Ok(bytes)
}

/// `is_harmless` gets the part of a line before a byte that is not UTF-8.
fn decoded(path: &Path, bytes: &[u8], is_harmless: fn(&str) -> bool) -> Result<String, ReadError> {
    let shown = || path.display().to_string();
    if let Some(text) = utf_16(bytes) {
        return Ok(text);
    }
    let is_invalid = |line: &[u8]| {
        line.utf8_chunks()
            .next()
            .is_some_and(|it| !it.invalid().is_empty() && !is_harmless(it.valid()))
    };
    match bytes.split(|byte| *byte == b'\n').position(is_invalid) {
        Some(at) => Err(ReadError::Encoding { path: shown(), line: at + 1 }),
        None => Ok(String::from_utf8_lossy(bytes).into_owned()),
    }
}

/// Decodes what `>` of Windows PowerShell writes. The first bytes show the encoding, as in section
/// 5.2 of the YAML specification.
fn utf_16(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let (pairs, []) = bytes.as_chunks() else { return None };
    let text = String::from_utf16(&Vec::from_iter(pairs.iter().copied().map(unit))).ok()?;
    Some(text.trim_start_matches('\u{feff}').to_owned())
}
