//! Reads name, version and architecture from the start of a .deb or an .rpm, without their tools.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::read::GzDecoder;

use super::Form;

/// Both formats have their header within this many bytes of a package as small as the agent's.
const START: u64 = 1 << 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) form: Form,
    pub(super) name: String,
    pub(super) version: String,
    pub(super) architecture: String,
}

pub(super) fn read(path: &Path) -> io::Result<Header> {
    let mut start = Vec::new();
    File::open(path)?.take(START).read_to_end(&mut start)?;
    let header = of_deb(&start).or_else(|| of_rpm(&start));
    header.ok_or_else(|| {
        io::Error::other("it is neither an .rpm, nor a .deb whose control file is plain or gzip")
    })
}

/// See deb(5): an archive of ar, whose second member has the control file.
fn of_deb(file: &[u8]) -> Option<Header> {
    let (_, _, rest) = member(file.strip_prefix(b"!<arch>\n")?)?;
    let (name, archive, _) = member(rest)?;
    let control = match name {
        "control.tar.gz" => control(GzDecoder::new(archive).take(START))?,
        "control.tar" => control(archive)?,
        _ => return None,
    };
    let field = |name| Some(control.lines().find_map(|it| it.strip_prefix(name))?.trim().into());
    Some(Header {
        form: Form::Deb,
        name: field("Package:")?,
        version: field("Version:")?,
        architecture: field("Architecture:")?,
    })
}

/// Returns the name and the content of the first member, and the following ones.
fn member(members: &[u8]) -> Option<(&str, &[u8], &[u8])> {
    let (head, rest) = members.split_at_checked(60)?;
    let field = |range| Some(std::str::from_utf8(head.get(range)?).ok()?.trim_end());
    let (content, rest) = rest.split_at_checked(field(48..58)?.parse().ok()?)?;
    let rest = rest.get(content.len() % 2..).unwrap_or_default();
    Some((field(0..16)?.trim_end_matches('/'), content, rest))
}

fn control(archive: impl Read) -> Option<String> {
    let mut archive = tar::Archive::new(archive);
    let mut entries = archive.entries().ok()?.map_while(Result::ok);
    io::read_to_string(entries.find(|it| it.path().is_ok_and(|it| it.ends_with("control")))?).ok()
}

/// See rpm's manual, "V4 Package format": a lead of 96 bytes, a padded signature, the header.
fn of_rpm(file: &[u8]) -> Option<Header> {
    let file = file.strip_prefix(&[0xed, 0xab, 0xee, 0xdb])?.get(92..)?;
    let (index, data) = section(file)?;
    let (index, data) = section(file.get((16 + index.len() + data.len()).next_multiple_of(8)..)?)?;
    let text = |tag| {
        let entry = index.chunks(16).find(|entry| number(entry, 0) == Some(tag))?;
        let text = data.get(number(entry, 8)?..)?.split(|byte| *byte == 0).next()?;
        String::from_utf8(text.to_vec()).ok()
    };
    Some(Header {
        form: Form::Rpm,
        name: text(1000)?,
        version: format!("{}-{}", text(1001)?, text(1002)?),
        architecture: text(1022)?,
    })
}

/// Returns the index and the data of a signature or a header.
fn section(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (index, rest) = bytes.get(16..)?.split_at_checked(number(bytes, 8)?.checked_mul(16)?)?;
    Some((index, rest.get(..number(bytes, 12)?)?))
}

fn number(bytes: &[u8], offset: usize) -> Option<usize> {
    u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?).try_into().ok()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn deb(name: &str, version: &str, architecture: &str) -> Vec<u8> {
        let text = format!("Package: {name}\nVersion: {version}\nArchitecture: {architecture}\n");
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len().try_into().unwrap());
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header, "./control", text.as_bytes()).unwrap();
        let archive = archive.into_inner().unwrap();
        let head = |name, size| format!("{name:48}{size:<10}`\n");
        let start = format!("!<arch>\n{}2.0\n", head("debian-binary", 4));
        [start.as_bytes(), head("control.tar", archive.len()).as_bytes(), &archive].concat()
    }

    pub(crate) fn rpm(name: &str, version: &str, release: &str, architecture: &str) -> Vec<u8> {
        let numbers = |numbers: [usize; 4]| {
            numbers.map(|number| u32::try_from(number).unwrap().to_be_bytes()).concat()
        };
        let section = |tags: &[(usize, &str)]| {
            let (mut index, mut data) = (Vec::new(), Vec::new());
            for (tag, text) in tags {
                index.extend(numbers([*tag, 6, data.len(), 1]));
                data.extend(text.bytes().chain([0]));
            }
            [numbers([0x8ead_e801, 0, tags.len(), data.len()]), index, data].concat()
        };
        let header =
            section(&[(1000, name), (1001, version), (1002, release), (1022, architecture)]);
        let lead = [&[0xed, 0xab, 0xee, 0xdb], &[0; 92][..]].concat();
        [lead, section(&[(269, "ab")]), vec![0; 5], header].concat()
    }

    #[test]
    fn truncated_header_is_not_read() {
        let (deb, rpm) = (deb("a", "1", "amd64"), rpm("a", "1", "1", "x86_64"));
        assert!(of_deb(&deb).is_some() && of_rpm(&rpm).is_some());
        assert!((0..deb.len()).all(|end| of_deb(&deb[..end]).is_none()));
        assert!((0..rpm.len()).all(|end| of_rpm(&rpm[..end]).is_none()));
    }
}
