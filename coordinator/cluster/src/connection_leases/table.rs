//! Decides who may connect to an account: in the order of arrival, up to the limit, and with one attempt at a password at a time.

use std::collections::HashMap;
use std::time::Instant;

use stevedore_types::connection_lease::{LEASE_DURATION, LeasePhase, LeaseRequest, LeaseVerdict};

struct Entry {
    request: LeaseRequest,
    expires_at: Instant,
}

#[derive(Default)]
pub(super) struct LeaseTable {
    /// The holders and waiters of each account, in the order of arrival.
    accounts: HashMap<String, Vec<Entry>>,
}

impl LeaseTable {
    pub(super) fn update(&mut self, request: &LeaseRequest, now: Instant) -> LeaseVerdict {
        let entries = self.accounts.entry(request.account.clone()).or_default();
        entries.retain(|entry| entry.expires_at > now);
        if matches!(request.phase, LeasePhase::Closed | LeasePhase::PasswordRejected) {
            entries.retain(|entry| entry.request.holder != request.holder);
            if entries.is_empty() {
                self.accounts.remove(&request.account);
            }
            return LeaseVerdict::NotGranted;
        }
        let known = entries.iter().position(|entry| entry.request.holder == request.holder);
        let index = known.unwrap_or_else(|| {
            entries.push(Entry { request: request.clone(), expires_at: now });
            entries.len() - 1
        });
        entries[index].expires_at = now + LEASE_DURATION;
        if request.phase != LeasePhase::Waiting {
            entries[index].request.phase = request.phase;
        } else if is_waiting(&entries[index]) {
            if !may_connect(entries, index) {
                return LeaseVerdict::NotGranted;
            }
            entries[index].request.phase = LeasePhase::SigningIn;
        }
        let is_contended = entries.iter().any(|entry| entries.len() > entry.request.max_connections as usize);
        if is_contended { LeaseVerdict::Contended } else { LeaseVerdict::Granted }
    }
}

fn is_waiting(entry: &Entry) -> bool {
    entry.request.phase == LeasePhase::Waiting
}

fn may_connect(entries: &[Entry], index: usize) -> bool {
    let request = &entries[index].request;
    let holders = entries.iter().filter(|entry| !is_waiting(entry)).count();
    let tries_same_password = |entry: &Entry| {
        entry.request.phase == LeasePhase::SigningIn
            && request.password_id.is_some()
            && entry.request.password_id == request.password_id
    };
    holders < request.max_connections as usize
        && !entries[..index].iter().any(is_waiting)
        && !entries.iter().any(tries_same_password)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use LeasePhase::{Closed, Connected, SigningIn, Waiting};
    use LeaseVerdict::{Contended, Granted, NotGranted};

    use super::*;

    /// Each step has a time in seconds, a holder, its phase and the expected verdict.
    fn check(
        max_connections: u32,
        password_id: Option<&str>,
        steps: &[(u64, &str, LeasePhase, LeaseVerdict)],
    ) {
        let mut table = LeaseTable::default();
        let start = Instant::now();
        for (step, &(seconds, holder, phase, expected)) in steps.iter().enumerate() {
            let request = LeaseRequest {
                account: "account".to_owned(),
                max_connections,
                holder: holder.to_owned(),
                password_id: password_id.map(str::to_owned),
                phase,
            };
            assert_eq!(table.update(&request, start + Duration::from_secs(seconds)), expected, "step {step}");
        }
    }

    #[test]
    fn leases_are_granted_in_order_up_to_the_limit() {
        let steps = [
            (0, "a", Waiting, Granted),
            (0, "b", Waiting, Granted),
            (0, "b", Waiting, Granted),
            (0, "c", Waiting, NotGranted),
            (0, "a", Connected, Contended),
            (0, "a", Closed, NotGranted),
            (0, "d", Waiting, NotGranted),
            (0, "c", Waiting, Contended),
        ];
        check(2, None, &steps);
    }

    #[test]
    fn one_process_tries_a_password_at_a_time() {
        let steps = [
            (0, "a", Waiting, Granted),
            (0, "b", Waiting, NotGranted),
            (0, "a", SigningIn, Granted),
            (0, "b", Waiting, NotGranted),
            (0, "a", Connected, Granted),
            (0, "b", Waiting, Granted),
        ];
        check(2, Some("id"), &steps);
    }

    #[test]
    fn a_lease_of_an_earlier_leader_counts_until_it_expires() {
        let steps = [
            (0, "a", Connected, Granted),
            (5, "a", Connected, Granted),
            (14, "b", Waiting, NotGranted),
            (15, "b", Waiting, Granted),
        ];
        check(1, None, &steps);
    }
}
