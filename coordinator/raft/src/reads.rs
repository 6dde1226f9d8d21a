//! Linearizable reads: finds an applied index at which it is safe to read.
//!
//! Reads that arrive while a read-index request is in flight share the next request. raft-rs silently drops requests (no
//! leader, no commit in the term yet, lost messages), so they are retried with a new context until they time out.

use std::collections::{BTreeMap, HashMap};

use stevedore_types::{Error, Result};
use tokio::sync::oneshot;

/// Ticks after which a request is retried.
const ASK_AGAIN_AFTER: u64 = 3;

pub(crate) type ReadReply = oneshot::Sender<Result<u64>>;

struct Waiting {
    reply: ReadReply,
    deadline: u64,
}

struct Asked {
    at: u64,
    waiting: Vec<Waiting>,
}

pub(crate) struct Reads {
    run: [u8; 16],
    next: u64,
    tick: u64,
    timeout: u64,
    fresh: Vec<Waiting>,
    asked: HashMap<u64, Asked>,
    answered: BTreeMap<u64, Vec<Waiting>>,
}

impl Reads {
    pub(crate) fn new(run: [u8; 16], timeout: u64) -> Self {
        Self {
            run,
            next: 0,
            tick: 0,
            timeout,
            fresh: Vec::new(),
            asked: HashMap::new(),
            answered: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, reply: ReadReply) {
        self.fresh.push(Waiting { reply, deadline: self.tick + self.timeout });
    }

    /// Returns the context of the read-index request to send now, if any.
    pub(crate) fn next_request(&mut self) -> Option<Vec<u8>> {
        // Wait for an earlier request only within the same tick, because it may have been lost.
        if self.fresh.is_empty() || self.asked.values().any(|asked| asked.at == self.tick) {
            return None;
        }
        self.next += 1;
        let waiting = std::mem::take(&mut self.fresh);
        self.asked.insert(self.next, Asked { at: self.tick, waiting });
        Some([self.run.as_slice(), &self.next.to_be_bytes()].concat())
    }

    pub(crate) fn on_read_index(&mut self, context: &[u8], index: u64) {
        let sequence = context
            .strip_prefix(self.run.as_slice())
            .and_then(|rest| rest.try_into().ok())
            .map(u64::from_be_bytes);
        if let Some(asked) = sequence.and_then(|sequence| self.asked.remove(&sequence)) {
            self.answered.entry(index).or_default().extend(asked.waiting);
        }
    }

    /// Completes the reads whose index has been applied.
    pub(crate) fn applied(&mut self, applied: u64) {
        while let Some(entry) = self.answered.first_entry().filter(|entry| *entry.key() <= applied) {
            for waiting in entry.remove() {
                // The caller may be gone.
                let _ = waiting.reply.send(Ok(applied));
            }
        }
    }

    pub(crate) fn tick(&mut self) {
        self.tick += 1;
        let now = self.tick;
        let stale: Vec<u64> = self
            .asked
            .iter()
            .filter(|(_, asked)| asked.at + ASK_AGAIN_AFTER <= now)
            .map(|(k, _)| *k)
            .collect();
        for sequence in stale {
            if let Some(asked) = self.asked.remove(&sequence) {
                self.fresh.extend(asked.waiting);
            }
        }
        self.fresh = expire(std::mem::take(&mut self.fresh), now);
        for waiting in self.answered.values_mut() {
            *waiting = expire(std::mem::take(waiting), now);
        }
    }

    pub(crate) fn fail(&mut self, error: &Error) {
        let asked = self.asked.drain().flat_map(|(_, asked)| asked.waiting);
        let answered = std::mem::take(&mut self.answered).into_values().flatten();
        for waiting in self.fresh.drain(..).chain(asked).chain(answered) {
            let _ = waiting.reply.send(Err(error.clone()));
        }
    }
}

fn expire(waiting: Vec<Waiting>, now: u64) -> Vec<Waiting> {
    let (expired, kept): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|w| w.deadline <= now);
    for waiting in expired {
        let error = Error::unavailable("no leader confirmed a linearizable read in time")
            .hint("a majority of the coordinators must be running and reachable");
        let _ = waiting.reply.send(Err(error));
    }
    kept
}
