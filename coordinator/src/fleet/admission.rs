//! Lets only so many calls begin at the same time.
//!
//! Thousands of handshakes at once would share the processor until all have missed their deadline.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// More than a tenth of the largest cluster, so that so many silent nodes delay no other one.
const CALLS: usize = 512;
/// A call that takes longer waits for its node, not for this process, and lets the next one begin.
const TURN: Duration = Duration::from_secs(1);

/// The processor is shared by all fleets of the process.
static TURNS: Semaphore = Semaphore::const_new(CALLS);

/// Starts a call when it has its turn, and returns its result.
pub(super) async fn admitted<F: Future>(start: impl FnOnce() -> F) -> F::Output {
    admitted_by(&TURNS, start).await
}

async fn admitted_by<F: Future>(turns: &Semaphore, start: impl FnOnce() -> F) -> F::Output {
    let turn = turns.acquire().await;
    let mut call = pin!(start());
    if let Ok(answer) = timeout(TURN, &mut call).await {
        return answer;
    }
    drop(turn);
    call.await
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_nodes_share_their_timeout() {
        let (began, deadline) = (Instant::now(), Duration::from_secs(5));
        let turns = Semaphore::new(CALLS);
        let calls = (0..2 * CALLS).map(|_| {
            admitted_by(&turns, async || {
                let started = began.elapsed();
                sleep(deadline).await;
                started
            })
        });
        let starts = join_all(calls).await;
        assert_eq!(starts.iter().filter(|it| it.is_zero()).count(), CALLS);
        assert_eq!(began.elapsed(), TURN + deadline);
    }
}
