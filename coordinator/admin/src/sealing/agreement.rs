//! Checks that every coordinator has the cluster's keys.
//!
//! The cluster's keys are those that a majority needs. A coordinator that lacks one of them exits, regardless of which one is
//! the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::peers::Peers;
use stevedore_cluster::security::key_ring::{KeyRing, MISSING_KEY};
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

/// The delay between rounds of requests, until a majority has responded.
const REQUEST_ROUND_DELAY: Duration = Duration::from_secs(1);

/// Asks the other coordinators which keys they need. Returns true if this coordinator has the keys that a majority
/// (including itself) needs, and false if too few have responded.
///
/// # Errors
/// Invalid input if a majority needs a key that this coordinator lacks.
pub async fn agrees(peers: &Peers, own: &KeyRing) -> Result<bool> {
    let needed = peers.needed_sealing_keys().await;
    check_key_agreement(&own.ids(), &needed, peers.majority())
}

fn check_key_agreement(own: &[String], needed: &[Vec<String>], majority: usize) -> Result<bool> {
    let mut missing: BTreeMap<&String, usize> = BTreeMap::new();
    let mut alike = 1;
    for keys in needed {
        let lacks = keys.iter().filter(|key| !own.contains(key));
        alike += usize::from(lacks.clone().next().is_none());
        lacks.for_each(|key| *missing.entry(key).or_default() += 1);
    }
    match missing.into_iter().find(|(_, count)| *count >= majority) {
        _ if alike >= majority => Ok(true),
        Some((key, _)) => Err(Error::invalid(format!(
            "this coordinator has sealing key {}, but the other coordinators need key {key} for the \
             cluster's secrets",
            own.join(", ")
        ))
        .hint(MISSING_KEY)),
        None => Ok(false),
    }
}

/// Repeats the check until a majority has responded, then waits for shutdown.
///
/// # Errors
/// As [`agrees`].
pub async fn agree(peers: Arc<Peers>, own: Arc<KeyRing>, shutdown: CancellationToken) -> Result<()> {
    let agreed = async {
        while !agrees(&peers, &own).await? {
            tokio::time::sleep(REQUEST_ROUND_DELAY).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        result = agreed => result,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn judged(own: &str, needed: &[&str], majority: usize) -> Result<bool> {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        check_key_agreement(&words(own), &needed.iter().map(|keys| words(keys)).collect::<Vec<_>>(), majority)
    }

    #[test]
    fn cluster_uses_the_keys_of_the_majority() {
        assert!(judged("own", &[], 1).unwrap());
        assert!(!judged("own", &[], 2).unwrap());
        assert!(judged("own", &["own", "other"], 2).unwrap());
        assert!(!judged("own", &["other"], 2).unwrap());
        assert!(!judged("own", &["other", "third"], 2).unwrap());
        let refused = judged("own", &["other", "other"], 2).unwrap_err().to_string();
        assert!(refused.contains("key own") && refused.contains("key other"), "{refused}");
    }

    #[test]
    fn while_the_key_changes_both_are_needed() {
        // Coordinators restart with the new key one at a time, before and during the rotation.
        assert!(judged("new old", &["old", "old"], 2).unwrap());
        assert!(judged("new old", &["new old", "old"], 2).unwrap());
        // It is too early to drop the old key, or too late to lack the new one.
        let refused = judged("new", &["new old", "new old"], 2).unwrap_err().to_string();
        assert!(refused.contains("need key old"), "{refused}");
        let refused = judged("old", &["new", "new"], 2).unwrap_err().to_string();
        assert!(refused.contains("need key new"), "{refused}");
        assert!(judged("new", &["new", "new"], 2).unwrap());
    }
}
