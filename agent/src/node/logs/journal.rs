//! Reads the entries of services from `journalctl --output=json`.

use futures_util::{StreamExt as _, TryStreamExt as _};
use quorate_proto::LogLine;
use serde_json::Value;

use super::{Portions, Records};
use crate::host::{Command, Host, Result};

/// Returns the entries of the units. With `tail`, they may be older than `from_s`.
pub(super) async fn read(
    host: &dyn Host,
    units: &[&str],
    from_s: u64,
    tail: Option<u32>,
    follow: bool,
) -> Result<Portions> {
    // Without --all, a long message is null.
    let format = ["--output=json", "--output-fields=MESSAGE", "--all", "--quiet", "--no-pager"];
    let mut command = Command::new("journalctl", &format);
    command.args.extend(units.iter().map(|unit| format!("--unit={unit}.service")));
    // Given both, versions of systemd differ in whether they print the first or the last lines.
    command.args.extend(match tail {
        Some(lines) => vec![format!("--lines={}", lines.min(i32::MAX.unsigned_abs()))],
        None => vec!["--no-tail".to_owned(), format!("--since=@{from_s}")],
    });
    command.args.extend(follow.then(|| "--follow".to_owned()));
    let (mut records, mut at_us) = (Records::default(), 0);
    let portions = host.stream(&command).await?.map_ok(move |bytes| {
        let mut lines = Vec::new();
        for record in records.push(&bytes) {
            let (time, message) = entry(&record).unzip();
            at_us = time.unwrap_or(at_us);
            let message = message.unwrap_or_else(|| "(an entry that is too long)".to_owned());
            lines.extend(message.lines().map(|text| LogLine { at_us, text: text.to_owned() }));
        }
        lines
    });
    Ok(portions.boxed())
}

/// Returns the time and the message of an entry; `None` if it was cut.
fn entry(record: &str) -> Option<(i64, String)> {
    let entry: Value = serde_json::from_str(record).ok()?;
    let at_us = entry.get("__REALTIME_TIMESTAMP")?.as_str()?.parse().ok()?;
    let message = entry.get("MESSAGE").unwrap_or(&Value::Null);
    // A message with control characters or invalid UTF-8 is an array of bytes.
    let bytes = message.as_array().into_iter().flatten();
    let bytes = Vec::from_iter(bytes.filter_map(|byte| u8::try_from(byte.as_u64()?).ok()));
    Some((
        at_us,
        message.as_str().map_or_else(|| String::from_utf8_lossy(&bytes), Into::into).into(),
    ))
}
