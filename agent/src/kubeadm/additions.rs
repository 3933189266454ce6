//! The records of what quorate has added to a node. Only what they name is ever undone.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::host::{Host, Result, stored};

const FOLDER: &str = "/var/lib/quorate-executor/additions";

/// A stored document is an object, which has its version.
#[derive(Serialize, Deserialize)]
struct Record<T> {
    added: T,
}

/// Returns the names of all records.
pub(crate) async fn names(host: &dyn Host) -> Result<Vec<String>> {
    host.list(FOLDER).await
}

/// Returns a record; the default if there is none.
pub(crate) async fn read<T: DeserializeOwned + Default>(host: &dyn Host, name: &str) -> Result<T> {
    let record: Option<Record<T>> = stored::read(host, &format!("{FOLDER}/{name}")).await?;
    Ok(record.map(|record| record.added).unwrap_or_default())
}

/// Writes a record if it differs. The default removes it.
pub(crate) async fn write<T>(host: &dyn Host, name: &str, added: &T) -> Result<()>
where
    T: Serialize + DeserializeOwned + Default + PartialEq + Sync,
{
    let path = format!("{FOLDER}/{name}");
    if *added == T::default() {
        return host.remove(&path).await;
    }
    if read::<T>(host, name).await? == *added {
        return Ok(());
    }
    stored::write(host, &path, &Record { added }).await
}
