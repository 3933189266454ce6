//! Shares the answers to queries among the checks of one call. Many goals ask about the same
//! services, objects and etcd members.

use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;

use super::Result;

/// How long a check waits for the query of another one. A server that hangs would otherwise cost
/// one timeout after the other.
const PATIENCE: Duration = Duration::from_millis(500);

type Answer = Arc<tokio::sync::Mutex<Option<Box<dyn Any + Send>>>>;

tokio::task_local! {
    static ANSWERS: Mutex<HashMap<String, Answer>>;
    static DOCUMENTS: Mutex<HashMap<Vec<u8>, Value>>;
}

/// Runs checks that share their answers. They must change nothing, and wait for no change.
pub(crate) async fn among<F: Future>(checks: F) -> F::Output {
    ANSWERS.scope(Mutex::default(), DOCUMENTS.scope(Mutex::default(), checks)).await
}

/// Returns whether the caller runs within [`among`].
pub(crate) fn is_active() -> bool {
    ANSWERS.try_with(|_| ()).is_ok()
}

/// Returns the document that another check has parsed from the same text, or else parses it.
pub(crate) fn parsed(text: &[u8], parse: impl Fn(&[u8]) -> Value) -> Value {
    let known = DOCUMENTS.try_with(|all| {
        let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(text.to_vec()).or_insert_with(|| parse(text)).clone()
    });
    known.unwrap_or_else(|_outside| parse(text))
}

/// Returns the answer that another check has got for this key, or else runs the query. Errors are
/// not shared, and nothing is outside of [`among`].
pub(crate) async fn once<T: Clone + Send + 'static>(
    key: String,
    query: impl Future<Output = Result<T>>,
) -> Result<T> {
    once_if(key, |_| true, query).await
}

/// Does the same, but shares only an answer that passes a test.
pub(crate) async fn once_if<T: Clone + Send + 'static>(
    key: String,
    is_shared: fn(&T) -> bool,
    query: impl Future<Output = Result<T>>,
) -> Result<T> {
    let answer = ANSWERS.try_with(|all| {
        Arc::clone(all.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default())
    });
    let mut kept = match answer {
        Ok(answer) => timeout(PATIENCE, answer.lock_owned()).await.ok(),
        Err(_outside) => None,
    };
    if let Some(known) = kept.as_ref().and_then(|it| it.as_ref()?.downcast_ref::<T>()) {
        return Ok(known.clone());
    }
    let found = query.await?;
    if let Some(kept) = kept.as_mut().filter(|_| is_shared(&found)) {
        **kept = Some(Box::new(found.clone()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;
    use crate::host::HostError;

    async fn count(queries: &AtomicU32, key: &str) -> u32 {
        let query = async {
            tokio::task::yield_now().await;
            Ok(queries.fetch_add(1, Ordering::Relaxed))
        };
        once(key.to_owned(), query).await.unwrap()
    }

    #[tokio::test]
    async fn answer_lasts_for_one_call() {
        let queries = AtomicU32::new(0);
        let call = || among(join_all(["a", "a", "b", "a"].map(|key| count(&queries, key))));
        for first in [0, 2] {
            let answers = call().await;
            assert_eq!([answers[0], answers[0]], [answers[1], answers[3]]);
            assert_eq!(answers[0].min(answers[2]), first);
        }
        assert_eq!([count(&queries, "a").await, count(&queries, "a").await], [4, 5]);
    }

    #[tokio::test]
    async fn text_is_parsed_once_in_a_call() {
        let parses = AtomicU32::new(0);
        let parse = |_: &[u8]| parses.fetch_add(1, Ordering::Relaxed).into();
        let documents = async || [b"a", b"b", b"a"].map(|text| parsed(text, parse));
        assert_eq!(among(documents()).await, [0, 1, 0]);
        assert_eq!(documents().await, [2, 3, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_do_not_add_up() {
        let deadline = Duration::from_secs(2);
        let hangs = async || {
            sleep(deadline).await;
            Err::<(), _>(HostError::NoRights)
        };
        let checks = among(join_all((0..4).map(|_| once("a".to_owned(), hangs()))));
        let answers = timeout(deadline + PATIENCE * 2, checks).await.unwrap();
        assert!(answers.iter().all(Result::is_err));
    }
}
