//! The objects in kube-system that the operators of a cluster share: a Lease, a Secret with the
//! record of what was applied, and a ConfigMap with the recent runs.

use std::cmp::Reverse;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::{ByteString, NamespaceResourceScope};
use kube::api::PostParams;
use kube::{Resource, ResourceExt as _};
use quorate_proto::stored;
use quorate_proto::team::{Answer, Holder, KEPT_RUNS, LEASE, SharedRun};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{SYSTEM, config_maps, namespaced};
use crate::host::{Host, HostError, Result};

const LEASE_NAME: &str = "quorate";
const HOLDER: &str = "quorate.dev/holder";
const RECORD_NAME: &str = "quorate-applied";
const RECORD: &str = "record.json";
const RUNS_NAME: &str = "quorate-runs";
const RUNS: &str = "runs.json";
/// A coordinator may send one change to each control plane.
const ATTEMPTS: usize = 4;

#[derive(Serialize, Deserialize)]
struct Runs {
    runs: Vec<SharedRun>,
}

/// Changes or creates an object, unless `edit` leaves it as it is. Repeats that after a conflict.
async fn update<K, T>(host: &dyn Host, name: &str, edit: impl Fn(&mut K) -> T) -> Result<T>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Default + PartialEq + Serialize + DeserializeOwned + std::fmt::Debug,
{
    let (api, options) = (namespaced::<K>(host, SYSTEM).await?, PostParams::default());
    for _ in 0..ATTEMPTS {
        let found = api.get_opt(name).await?;
        let mut object = found.clone().unwrap_or_default();
        let result = edit(&mut object);
        if object == found.clone().unwrap_or_default() {
            return Ok(result);
        }
        object.meta_mut().name = Some(name.to_owned());
        let written = match found {
            Some(_) => api.replace(name, &options, &object).await,
            None => api.create(&options, &object).await,
        };
        match written {
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            written => return Ok(written.map(|_| result)?),
        }
    }
    Err(HostError::NotYet(format!("other clients keep changing {SYSTEM}/{name}")))
}

async fn now(host: &dyn Host) -> Timestamp {
    let now_ms = i64::try_from(host.clock_ms().await).unwrap_or_default();
    Timestamp::from_millisecond(now_ms).unwrap_or_default()
}

/// Returns the holder, unless its lease has expired. A renewal in the far future does not count.
fn holder_of(lease: &Lease, now: Timestamp) -> Option<Holder> {
    let spec = lease.spec.as_ref()?;
    spec.holder_identity.as_ref()?;
    let age = now.duration_since(spec.renew_time.as_ref()?.0).unsigned_abs();
    serde_json::from_str(lease.annotations().get(HOLDER)?).ok().filter(|_| age < LEASE)
}

fn name_holder(lease: &mut Lease, holder: &Holder) {
    let json = serde_json::to_string(holder).unwrap_or_default();
    lease.annotations_mut().insert(HOLDER.to_owned(), json);
}

pub(crate) async fn holder(host: &dyn Host) -> Result<Option<Holder>> {
    let lease = namespaced::<Lease>(host, SYSTEM).await?.get_opt(LEASE_NAME).await?;
    let now = now(host).await;
    Ok(lease.and_then(|lease| holder_of(&lease, now)))
}

/// Takes or renews the lease, unless another command holds it.
pub(crate) async fn hold(host: &dyn Host, own: &Holder, takes_over: bool) -> Result<Answer> {
    let now = now(host).await;
    update(host, LEASE_NAME, |lease| contend(lease, own, takes_over, now)).await
}

fn contend(lease: &mut Lease, own: &Holder, takes_over: bool, now: Timestamp) -> Answer {
    let mut own = own.clone();
    match holder_of(lease, now) {
        Some(held) if held.id == own.id => own.is_wanted = held.is_wanted && own.is_service,
        Some(mut other) if !takes_over => {
            other.is_wanted |= other.is_service && !own.is_service;
            name_holder(lease, &other);
            return Answer::HeldBy(other);
        }
        Some(_) | None => {}
    }
    name_holder(lease, &own);
    lease.spec = Some(LeaseSpec {
        holder_identity: Some(format!("{} ({})", own.operator, own.machine)),
        lease_duration_seconds: LEASE.as_secs().try_into().ok(),
        renew_time: Some(MicroTime(now)),
        ..LeaseSpec::default()
    });
    if own.is_wanted { Answer::Wanted } else { Answer::Done }
}

pub(crate) async fn release(host: &dyn Host, id: &str) -> Result<()> {
    let now = now(host).await;
    let free = |lease: &mut Lease| {
        if holder_of(lease, now).is_some_and(|held| held.id == id) {
            lease.annotations_mut().remove(HOLDER);
            lease.spec = Some(LeaseSpec::default());
        }
    };
    update(host, LEASE_NAME, free).await
}

/// The list only informs, so one that cannot be read starts again.
fn runs_in(json: Option<&String>) -> Vec<SharedRun> {
    let list = json.and_then(|json| stored::read::<Runs>(RUNS, json.as_bytes()).ok());
    list.map(|it| it.runs).unwrap_or_default()
}

/// Returns the recent runs, newest first.
pub(crate) async fn runs(host: &dyn Host) -> Result<Vec<SharedRun>> {
    Ok(runs_in(config_maps::value(host, RUNS_NAME, RUNS).await?.as_ref()))
}

/// Adds runs, or updates them. A late request does not undo the end of one.
pub(crate) async fn add_runs(host: &dyn Host, new: &[SharedRun]) -> Result<()> {
    if new.is_empty() {
        return Ok(());
    }
    let add = |map: &mut ConfigMap| {
        let data = map.data.get_or_insert_default();
        let mut runs = [new, &runs_in(data.get(RUNS))].concat();
        runs.sort_by_key(|it| Reverse((it.started_ms, it.run.clone(), it.ended_ms)));
        runs.dedup_by(|one, other| one.run == other.run);
        runs.truncate(KEPT_RUNS);
        data.insert(RUNS.to_owned(), stored::document(&Runs { runs }).to_string());
    };
    update(host, RUNS_NAME, add).await
}

/// Returns the record, which anybody with rights in kube-system may have written.
pub(crate) async fn record(host: &dyn Host) -> Result<Option<String>> {
    let secret = namespaced::<Secret>(host, SYSTEM).await?.get_opt(RECORD_NAME).await?;
    let bytes = secret.and_then(|secret| secret.data?.remove(RECORD));
    Ok(bytes.map(|it| String::from_utf8_lossy(&it.0).into_owned()))
}

pub(crate) async fn put_record(host: &dyn Host, record: &str) -> Result<()> {
    let put = |secret: &mut Secret| {
        secret.data = Some([(RECORD.to_owned(), ByteString(record.into()))].into());
    };
    update(host, RECORD_NAME, put).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(id: &str, is_service: bool) -> Holder {
        let mut holder = Holder::default();
        (holder.id, holder.is_service) = (id.to_owned(), is_service);
        holder
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_000 + seconds).unwrap()
    }

    #[test]
    fn lease_is_held_until_it_expires() {
        let (mut lease, one, other) = (Lease::default(), named("1", false), named("2", false));
        assert_eq!(contend(&mut lease, &one, false, at(0)), Answer::Done);
        assert_eq!(contend(&mut lease, &one, false, at(20)), Answer::Done);
        assert_eq!(contend(&mut lease, &other, false, at(44)), Answer::HeldBy(one.clone()));
        assert_eq!(contend(&mut lease, &other, false, at(45)), Answer::Done);
        assert_eq!(contend(&mut lease, &one, true, at(46)), Answer::Done);
        assert_eq!(holder_of(&lease, at(47)), Some(one));
        assert_eq!(holder_of(&lease, at(-100)), None, "the clock was set back");
    }

    #[test]
    fn only_a_person_displaces_the_service() {
        let (mut lease, service) = (Lease::default(), named("1", true));
        contend(&mut lease, &service, false, at(0));
        contend(&mut lease, &named("2", true), false, at(1));
        assert_eq!(contend(&mut lease, &service, false, at(2)), Answer::Done);
        contend(&mut lease, &named("3", false), false, at(3));
        assert_eq!(contend(&mut lease, &service, false, at(4)), Answer::Wanted);
    }

    #[test]
    fn runs_of_version_1_are_read() {
        let json = include_str!("../../../tests/compat/team-1/runs.json").to_owned();
        assert_eq!(runs_in(Some(&json))[0].outcome.as_deref(), Some("satisfied"));
    }
}
