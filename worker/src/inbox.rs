//! Pairs rows sent to this worker with the attempt that they belong to.
//!
//! Takes streams of Flight messages from the Flight service, each keyed by an attempt, and passes them undecoded to the slice
//! that runs that attempt. Either side may arrive first, and waits a limited time for the other. Rows for an attempt that is
//! not running here are rejected, as is a second stream for the same attempt.

use std::collections::HashMap;
use std::time::Duration;

use arrow_flight::FlightData;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use stevedore_types::ids::AttemptKey;
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// How long one side waits for the other.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Rows on their way to an attempt.
pub struct Delivery {
    /// Arrow messages, from the schema up to the end marker.
    pub messages: BoxStream<'static, Result<FlightData>>,
    /// Signalled when the rows have been fully consumed, or with the error that prevented it.
    pub taken: oneshot::Sender<Result<()>>,
}

impl std::fmt::Debug for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Delivery").finish_non_exhaustive()
    }
}

/// The rendezvous point for rows and attempts.
#[derive(Debug)]
pub struct Inbox {
    waiting: Mutex<HashMap<AttemptKey, Waiting>>,
    patience: Duration,
}

impl Default for Inbox {
    fn default() -> Self {
        Self { waiting: Mutex::default(), patience: TIMEOUT }
    }
}

#[derive(Debug)]
enum Waiting {
    /// The attempt waits for its rows.
    Attempt(oneshot::Sender<Delivery>),
    /// The rows wait for their attempt.
    Rows(Delivery, oneshot::Sender<()>),
}

/// Keeps an entry in the inbox while one side waits. The other side removes the entry when it arrives.
struct InboxEntry<'a> {
    inbox: &'a Inbox,
    attempt: AttemptKey,
    met: bool,
}

impl Drop for InboxEntry<'_> {
    fn drop(&mut self) {
        if !self.met {
            self.inbox.waiting.lock().remove(&self.attempt);
        }
    }
}

impl Inbox {
    /// Passes rows to their attempt, and returns once they have been fully consumed.
    ///
    /// # Errors
    /// The error that stopped consumption; not found, if the attempt is not running here; conflict, if it already has its rows.
    pub async fn put(
        &self,
        attempt: AttemptKey,
        messages: BoxStream<'static, Result<FlightData>>,
    ) -> Result<()> {
        let (taken, answer) = oneshot::channel();
        match self.offer(attempt, Delivery { messages, taken })? {
            Some(meeting) => self.await_attempt(attempt, meeting, answer).await,
            None => answer.await.unwrap_or_else(|_| Err(gone(attempt))),
        }
    }

    /// Passes rows to a waiting attempt. If none is waiting, stores them and returns a receiver that fires when it arrives.
    fn offer(&self, attempt: AttemptKey, delivery: Delivery) -> Result<Option<oneshot::Receiver<()>>> {
        let mut waiting = self.waiting.lock();
        match waiting.remove(&attempt) {
            Some(Waiting::Attempt(slice)) => match slice.send(delivery) {
                Ok(()) => Ok(None),
                Err(_) => Err(gone(attempt)),
            },
            Some(rows @ Waiting::Rows(..)) => {
                waiting.insert(attempt, rows);
                Err(Error::conflict(format!("rows for attempt {attempt} were sent twice")))
            }
            None => {
                let (met, meeting) = oneshot::channel();
                waiting.insert(attempt, Waiting::Rows(delivery, met));
                Ok(Some(meeting))
            }
        }
    }

    async fn await_attempt(
        &self,
        attempt: AttemptKey,
        met: oneshot::Receiver<()>,
        answer: oneshot::Receiver<Result<()>>,
    ) -> Result<()> {
        let mut place = InboxEntry { inbox: self, attempt, met: false };
        if matches!(timeout(self.patience, met).await, Ok(Ok(()))) {
            place.met = true;
            return answer.await.unwrap_or_else(|_| Err(gone(attempt)));
        }
        Err(Error::not_found(format!("attempt {attempt} is not running on this worker")).retryable(true))
    }

    /// Waits for the rows of an attempt that is running here.
    ///
    /// # Errors
    /// Unavailable, if no rows arrive.
    pub async fn rows_of(&self, attempt: AttemptKey) -> Result<Delivery> {
        let coming = {
            let mut waiting = self.waiting.lock();
            match waiting.remove(&attempt) {
                Some(Waiting::Rows(delivery, met)) => {
                    // The sender may have just given up. In that case the stream reports it.
                    let _ = met.send(());
                    return Ok(delivery);
                }
                Some(Waiting::Attempt(_)) | None => {
                    let (slice, coming) = oneshot::channel();
                    waiting.insert(attempt, Waiting::Attempt(slice));
                    coming
                }
            }
        };
        let mut place = InboxEntry { inbox: self, attempt, met: false };
        match timeout(self.patience, coming).await {
            Ok(Ok(delivery)) => {
                place.met = true;
                Ok(delivery)
            }
            _ => Err(Error::unavailable("the rows to ingest did not arrive")
                .hint("nothing was loaded; send them again")),
        }
    }
}

fn gone(attempt: AttemptKey) -> Error {
    Error::unavailable(format!("attempt {attempt} ended before it received all its rows"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use futures::{StreamExt, stream};
    use stevedore_types::ErrorKind;
    use stevedore_types::ids::{Attempt, JobId, SliceIndex, SliceKey};

    use super::*;

    fn attempt(n: u32) -> AttemptKey {
        let slice = SliceKey { job: JobId(uuid::Uuid::nil()), slice: SliceIndex(0) };
        AttemptKey { slice, attempt: Attempt(n) }
    }

    fn rows(n: usize) -> BoxStream<'static, Result<FlightData>> {
        stream::iter((0..n).map(|_| Ok(FlightData::default()))).boxed()
    }

    fn impatient() -> Inbox {
        Inbox { patience: Duration::from_millis(20), ..Inbox::default() }
    }

    async fn take(inbox: &Inbox, n: u32) -> usize {
        let delivery = inbox.rows_of(attempt(n)).await.unwrap();
        let count = delivery.messages.count().await;
        delivery.taken.send(Ok(())).unwrap();
        count
    }

    #[tokio::test]
    async fn rows_meet_their_attempt_whichever_comes_first() {
        let inbox = Inbox::default();
        let (put, taken) = tokio::join!(inbox.put(attempt(1), rows(3)), take(&inbox, 1));
        assert_eq!((put.unwrap(), taken), ((), 3));
        let (taken, put) = tokio::join!(take(&inbox, 2), inbox.put(attempt(2), rows(2)));
        assert_eq!((put.unwrap(), taken), ((), 2));
        assert!(inbox.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn who_waits_in_vain_is_told_and_leaves_nothing() {
        let inbox = impatient();
        let error = inbox.put(attempt(1), rows(1)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
        let error = inbox.rows_of(attempt(1)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(inbox.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn a_second_stream_for_an_attempt_is_refused() {
        let inbox = impatient();
        let (first, second) = tokio::join!(inbox.put(attempt(1), rows(1)), inbox.put(attempt(1), rows(1)));
        assert_eq!(second.unwrap_err().kind(), ErrorKind::Conflict);
        assert_eq!(first.unwrap_err().kind(), ErrorKind::NotFound);
    }

    #[tokio::test]
    async fn an_attempt_that_ends_tells_whoever_sends() {
        let inbox = Inbox::default();
        let take = async { drop(inbox.rows_of(attempt(1)).await.unwrap()) };
        let (put, ()) = tokio::join!(inbox.put(attempt(1), rows(1)), take);
        assert_eq!(put.unwrap_err().kind(), ErrorKind::Unavailable);
    }
}
