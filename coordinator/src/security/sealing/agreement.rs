//! That all coordinators have the cluster's keys.
//!
//! The cluster's keys are those that the majority needs: a coordinator that lacks one of them ends, whoever leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use crate::cluster::peers::Peers;
use crate::security::key_ring::{KeyRing, MISSING_KEY};

/// Between two rounds of questions, while no majority has answered.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Asks the other coordinators which keys they need. Answers whether those of a majority, this one with it, are here; if
/// not, too few have answered.
///
/// # Errors
/// Invalid input, where a majority needs a key that is not here.
pub async fn agrees(peers: &Peers, own: &KeyRing) -> Result<bool> {
    let needed = peers.needed_sealing_keys().await;
    judge(&own.ids(), &needed, peers.majority())
}

fn judge(own: &[String], needed: &[Vec<String>], majority: usize) -> Result<bool> {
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

/// Asks until a majority has answered, then waits for the end.
///
/// # Errors
/// As [`agrees`].
pub async fn agree(peers: Arc<Peers>, own: Arc<KeyRing>, shutdown: CancellationToken) -> Result<()> {
    let agreed = async {
        while !agrees(&peers, &own).await? {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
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
        judge(&words(own), &needed.iter().map(|keys| words(keys)).collect::<Vec<_>>(), majority)
    }

    #[test]
    fn the_keys_of_the_majority_are_the_clusters() {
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
        // Coordinators start with the new key one after the other, before and while it is taken.
        assert!(judged("new old", &["old", "old"], 2).unwrap());
        assert!(judged("new old", &["new old", "old"], 2).unwrap());
        // Too early without the old one, too late without the new one.
        let refused = judged("new", &["new old", "new old"], 2).unwrap_err().to_string();
        assert!(refused.contains("have key old"), "{refused}");
        let refused = judged("old", &["new", "new"], 2).unwrap_err().to_string();
        assert!(refused.contains("have key new"), "{refused}");
        assert!(judged("new", &["new", "new"], 2).unwrap());
    }
}
