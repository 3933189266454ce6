//! Lets only so many calls begin at the same time.
//!
//! Thousands of handshakes at once would share the processor until all have missed their deadline.

use std::pin::pin;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// More than a tenth of the largest cluster, so that so many silent nodes delay no other one.
const CALLS: usize = 512;
/// A call that takes longer lets the next one begin, unless this process is busy.
const TURN: Duration = Duration::from_secs(1);
/// If this process uses so much CPU time in a turn, a slow call may be waiting for it rather than
/// for its node. It is less than a whole core, which other programs may share.
const BUSY: Duration = Duration::from_millis(300);
/// Until the shortest deadline. A process that is busy with other work must still make calls.
const MOST_TURNS: u32 = 5;

/// The processor is shared by all fleets of the process.
static TURNS: Semaphore = Semaphore::const_new(CALLS);

/// Starts a call when it has its turn, and returns its result.
pub(super) async fn admitted<F: Future>(start: impl FnOnce() -> F) -> F::Output {
    admitted_by(&TURNS, cpu_time, start).await
}

/// Does the same for a sequence of calls, which then do not queue behind those of all other nodes.
pub(crate) async fn admitted_together<F: Future>(start: impl FnOnce() -> F) -> F::Output {
    static SEQUENCES: Semaphore = Semaphore::const_new(CALLS);
    admitted_by(&SEQUENCES, cpu_time, start).await
}

async fn admitted_by<F: Future>(
    turns: &Semaphore,
    cpu_time: impl Fn() -> Duration,
    start: impl FnOnce() -> F,
) -> F::Output {
    let turn = turns.acquire().await;
    let mut call = pin!(start());
    for _ in 0..MOST_TURNS {
        let before = cpu_time();
        if let Ok(answer) = timeout(TURN, &mut call).await {
            return answer;
        }
        if cpu_time() < before + BUSY {
            break;
        }
    }
    drop(turn);
    call.await
}

/// Returns the CPU time of all threads of this process.
fn cpu_time() -> Duration {
    let used = getrusage(UsageWho::RUSAGE_SELF).map(|it| it.user_time() + it.system_time());
    Duration::from_millis(used.map_or(0, |it| it.num_milliseconds().unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::sync::Mutex;
    use tokio::time::{Instant, sleep};

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(5);

    /// Returns when the calls to twice as many silent nodes as there are turns begin.
    async fn starts(cpu_time: impl Fn() -> Duration) -> Vec<Duration> {
        let (began, turns) = (Instant::now(), Semaphore::new(CALLS));
        let call = async || {
            let started = began.elapsed();
            sleep(10 * DEADLINE).await;
            started
        };
        join_all((0..2 * CALLS).map(|_| admitted_by(&turns, &cpu_time, call))).await
    }

    #[tokio::test(start_paused = true)]
    async fn silent_nodes_share_their_timeout() {
        let expected = [[Duration::ZERO; CALLS], [TURN; CALLS]].concat();
        assert_eq!(starts(Duration::default).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn busy_process_still_makes_calls() {
        let began = Instant::now();
        assert_eq!(starts(|| began.elapsed()).await.last(), Some(&DEADLINE));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_processor_misses_no_deadline() {
        let (turns, core) = (Semaphore::new(CALLS), Mutex::new(()));
        let (used, slice) = (Cell::new(Duration::ZERO), Duration::from_millis(1));
        // Half a core, which completes 250 calls a second.
        let work = async || {
            for _ in 0..4 {
                let _core = core.lock().await;
                sleep(slice).await;
                used.set(used.get() + slice / 2);
            }
        };
        let call = |_| admitted_by(&turns, || used.get(), || timeout(DEADLINE, work()));
        let answers = join_all((0..5000).map(call)).await;
        assert_eq!(answers.iter().filter(|it| it.is_err()).count(), 0);
    }
}
