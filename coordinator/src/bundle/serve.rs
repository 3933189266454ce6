//! Serves the files of a bundle over HTTP, without unpacking it.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use axum::routing::get;
use futures_util::stream::{self, StreamExt as _};
use http::header::CONTENT_LENGTH;
use http::{StatusCode, Uri};
use percent_encoding::percent_decode_str;
use tokio::net::TcpListener;

use super::{BundleError, INDEX, failed};
use crate::listener::{self, Limits};

/// Bytes that are read together.
const BLOCK: usize = 256 << 10;

/// An open bundle.
#[derive(Debug)]
pub(crate) struct Content {
    file: File,
    /// The offset and the size of each file, by its path.
    places: HashMap<String, (u64, u64)>,
}

impl Content {
    /// Reads the list of a bundle's files.
    ///
    /// # Errors
    /// Also if it is no bundle, or was copied in part.
    pub(crate) fn open(path: &Path) -> Result<Self, BundleError> {
        let file = File::open(path).map_err(failed("read", path))?;
        places(&file)
            .ok()
            .filter(|places| places.contains_key(INDEX))
            .map(|places| Self { file, places })
            .ok_or_else(|| BundleError::Incomplete(path.display().to_string()))
    }

    /// Answers requests, and never returns.
    pub(crate) async fn serve(self, listener: TcpListener) {
        let content = Arc::new(self);
        let respond = move |uri: Uri| std::future::ready(content.respond(uri.path()));
        // All nodes download at the same time, maybe through one proxy.
        listener::serve(listener, None, Limits::NONE, Router::new().fallback(get(respond))).await;
    }

    fn respond(self: Arc<Self>, path: &str) -> Response {
        let path = percent_decode_str(path).decode_utf8_lossy();
        let parts: Vec<&str> = path.split('/').filter(|part| !["", "."].contains(part)).collect();
        let place = self.places.get(&parts.join("/")).copied();
        let (start, size) = place.unwrap_or_default();
        let blocks = stream::iter((0..size).step_by(BLOCK)).then(move |offset| {
            let content = Arc::clone(&self);
            let read = tokio::task::spawn_blocking(move || {
                let mut block = vec![0; usize::try_from(size - offset).unwrap_or(BLOCK).min(BLOCK)];
                content.file.read_exact_at(&mut block, start + offset)?;
                io::Result::Ok(block)
            });
            async { read.await.map_err(io::Error::other)? }
        });
        let mut response = Response::new(Body::from_stream(blocks));
        response.headers_mut().insert(CONTENT_LENGTH, size.into());
        *response.status_mut() =
            if place.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
        response
    }
}

fn places(file: &File) -> io::Result<HashMap<String, (u64, u64)>> {
    let (mut archive, length) = (tar::Archive::new(file), file.metadata()?.len());
    let mut places = HashMap::new();
    for entry in archive.entries_with_seek()? {
        let entry = entry?;
        let (start, size) = (entry.raw_file_position(), entry.size());
        // Two empty blocks end an archive.
        if start.saturating_add(size).saturating_add(1024) > length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if entry.header().entry_type().is_file() {
            places.insert(entry.path()?.display().to_string(), (start, size));
        }
    }
    Ok(places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_files_of_a_whole_bundle_are_served() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut archive = tar::Builder::new(file.as_file());
        let large = vec![7; BLOCK + 1];
        for (path, content) in [(INDEX, &b"{}"[..]), ("deb/a+b.deb", &large)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len().try_into().unwrap());
            archive.append_data(&mut header, path, content).unwrap();
        }
        archive.finish().unwrap();
        let content = Arc::new(Content::open(file.path()).unwrap());
        let response = Arc::clone(&content).respond("/deb/./a%2bb.deb");
        assert_eq!(
            http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes(),
            large
        );
        assert_eq!(content.respond("/deb/../../etc/passwd").status(), StatusCode::NOT_FOUND);

        file.as_file().set_len(4096).unwrap();
        assert!(matches!(Content::open(file.path()), Err(BundleError::Incomplete(_))));
    }
}
