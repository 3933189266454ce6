//! JSON documents on a stream, each after its length as a big-endian `u32`.

use std::io;

use quorate_proto::Secret;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Largest document in bytes. A manifest may have 4 MiB. A signed command contains it as JSON in a
/// JSON string, which escapes quadruple at most.
pub(super) const MAX_DOCUMENT: u32 = 16 * 1024 * 1024;

/// Why a document could not be sent or received.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("a document of {0} bytes exceeds the limit of {MAX_DOCUMENT}")]
    Oversize(u64),
    #[error("the connection ended within a document")]
    Incomplete,
    #[error(
        "a document cannot be read: front end and executor must have the same version (`systemctl \
         restart quorate-executor quorate-agent`)"
    )]
    Json(#[source] serde_json::Error),
    #[error("a document is not UTF-8 text")]
    Text,
    #[error("the socket failed")]
    Io(#[from] io::Error),
}

/// Returns the next document; `None` if the connection ended before it.
pub(super) async fn read<T: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
) -> Result<Option<T>, FrameError> {
    let mut length = Vec::with_capacity(4);
    (&mut *from).take(4).read_to_end(&mut length).await?;
    let length = match <[u8; 4]>::try_from(length.as_slice()) {
        Ok(length) => u32::from_be_bytes(length),
        Err(_) if length.is_empty() => return Ok(None),
        Err(_) => return Err(FrameError::Incomplete),
    };
    if length > MAX_DOCUMENT {
        return Err(FrameError::Oversize(length.into()));
    }
    // The buffer grows with the received bytes, so a length without a document uses no memory.
    let mut bytes = Vec::new();
    let read = from.take(length.into()).read_to_end(&mut bytes).await?;
    // The document may contain secrets.
    let text = String::from_utf8(bytes).ok().map(Secret::new).ok_or(FrameError::Text)?;
    if u32::try_from(read) != Ok(length) {
        return Err(FrameError::Incomplete);
    }
    serde_json::from_str(text.expose()).map(Some).map_err(FrameError::Json)
}

/// Sends a document.
pub(super) async fn write(
    to: &mut (impl AsyncWrite + Unpin),
    document: &impl Serialize,
) -> Result<(), FrameError> {
    let text = Secret::new(serde_json::to_string(document).map_err(FrameError::Json)?);
    let bytes = text.expose().as_bytes();
    let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= MAX_DOCUMENT);
    let oversize = || FrameError::Oversize(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
    to.write_all(&length.ok_or_else(oversize)?.to_be_bytes()).await?;
    to.write_all(bytes).await?;
    Ok(to.flush().await?)
}
