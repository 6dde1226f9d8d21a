//! Rate limits for sign-in records, so that clients cannot fill the disk with them.

use std::collections::HashMap;
use std::net::IpAddr;

use parking_lot::Mutex;
use stevedore_types::clock::UnixMillis;

const MINUTE_MS: i64 = 60_000;
/// Failures recorded per minute: for one address, and in total.
const MAX_PER_ADDRESS: u32 = 10;
const MAX_SIGN_INS: u32 = 100;
/// Clients that send a password or token with every call get one sign-in record per this interval.
const SHOWN_AGAIN_MS: i64 = 3_600_000;
const MAX_REMEMBERED: usize = 10_000;

#[derive(Debug, Default)]
struct Failures {
    minute: i64,
    all: u32,
    by_address: HashMap<Option<IpAddr>, u32>,
    left_out: u64,
}

#[derive(Debug, Default)]
pub(super) struct SignIns {
    failures: Mutex<Failures>,
    /// The users who have signed in without a session, and when.
    shown: Mutex<HashMap<(String, Option<IpAddr>), UnixMillis>>,
}

impl SignIns {
    /// If a failed sign-in should be recorded, returns the number of unrecorded failures since the last record.
    pub(super) fn take_failure(&self, from: Option<IpAddr>, now_ms: UnixMillis) -> Option<u64> {
        let mut failures = self.failures.lock();
        let minute = now_ms / MINUTE_MS;
        if failures.minute != minute {
            let left_out = failures.left_out;
            *failures = Failures { minute, left_out, ..Failures::default() };
        }
        let of_address = failures.by_address.get(&from).copied().unwrap_or_default();
        if of_address >= MAX_PER_ADDRESS || failures.all >= MAX_SIGN_INS {
            failures.left_out += 1;
            return None;
        }
        failures.by_address.insert(from, of_address + 1);
        failures.all += 1;
        Some(std::mem::take(&mut failures.left_out))
    }

    /// Whether a user who sends a password or token with a call is due for a new sign-in record.
    pub(super) fn is_new(&self, user: &str, from: Option<IpAddr>, now_ms: UnixMillis) -> bool {
        let mut shown = self.shown.lock();
        if shown.len() >= MAX_REMEMBERED {
            shown.retain(|_, at| now_ms - *at < SHOWN_AGAIN_MS);
        }
        if shown.len() >= MAX_REMEMBERED {
            shown.clear();
        }
        let at = shown.entry((user.to_owned(), from)).or_insert(UnixMillis::MIN);
        let is_new = now_ms.saturating_sub(*at) >= SHOWN_AGAIN_MS;
        if is_new {
            *at = now_ms;
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn failed_sign_in_records_are_rate_limited_per_client() {
        let sign_ins = SignIns::default();
        let address = |last: u8| Some(IpAddr::from([10, 0, 0, last]));
        let taken = (0..1_000).filter(|_| sign_ins.take_failure(address(1), 0).is_some()).count();
        assert_eq!(taken, 10);
        // The next record reports the unrecorded failures, once.
        assert_eq!(sign_ins.take_failure(address(2), 1), Some(990));
        assert_eq!(sign_ins.take_failure(address(2), 1), Some(0));
        let taken = (0..=255).filter(|last| sign_ins.take_failure(address(*last), 2).is_some()).count();
        assert_eq!(taken, 100 - 12);
        assert!(sign_ins.take_failure(address(1), MINUTE_MS).is_some());
    }

    #[test]
    fn repeated_password_sign_ins_are_recorded_once_an_hour() {
        let sign_ins = SignIns::default();
        assert!(sign_ins.is_new("ada", None, 5) && !sign_ins.is_new("ada", None, 6));
        assert!(sign_ins.is_new("bob", None, 6) && sign_ins.is_new("ada", None, 5 + SHOWN_AGAIN_MS));
    }
}
