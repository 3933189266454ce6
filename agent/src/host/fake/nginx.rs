//! The fake nginx, which returns the text of its configuration on a Unix socket.

use super::{State, failed, printed};
use crate::host::Output;

/// Runs `env nginx -t -q -c PATH`.
pub(super) fn validate(state: &State, args: &[&str]) -> Output {
    match args {
        [.., path] if state.text(path).contains("nonsense") => {
            failed(1, "nginx: [emerg] unknown directive\n")
        }
        ["-t", "-q", "-c", path] if state.text(path).contains("stream {") => printed(""),
        _ => failed(1, "nginx: [emerg] no stream\n"),
    }
}

/// Runs `curl https://127.0.0.1:PORT/readyz`.
pub(super) fn request(state: &State) -> Output {
    if state.systemd.active("nginx") && state.uptime_ms >= state.api_from_ms {
        printed("")
    } else {
        failed(52, "curl: (52) Empty reply from server\n")
    }
}

/// Returns the reply of the socket; `None` if the running configuration does not have it.
pub(super) fn answer(state: &State, path: &str) -> Option<String> {
    let service = state.systemd.services.get("nginx").filter(|service| service.active)?;
    let config = String::from_utf8_lossy(service.read.as_deref()?).into_owned();
    let (_, server) = config.split_once(&format!("listen unix:{path};"))?;
    let text = server.trim().strip_prefix("return \"")?;
    Some(text.split('"').next()?.to_owned())
}
