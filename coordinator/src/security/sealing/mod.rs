//! The keys that seal secrets: where a coordinator has them from, that all coordinators have the same, and how secrets
//! come under another one.
//!
//! Operators give each coordinator the new key before the old one, in any order, and then ask for the change
//! ([`Sealing::rotate`]). The replicated state says which key seals, so all coordinators change at once; the leader seals
//! the secrets anew and retires the old key. Whoever leads goes on with that, since nothing but the state says how far it
//! is. A coordinator that lacks a key which the cluster needs ends.

mod agreement;
mod report;
mod rotation;
mod source;

use std::sync::Arc;
use std::time::Duration;

use stevedore_state::event::Event;
use stevedore_state::sealing::{SealingKeys, sealing_keys};
use stevedore_types::Result;
use tokio_util::sync::CancellationToken;

pub use self::agreement::{agree, agrees};
pub use self::rotation::Sealing;
pub use self::source::{existing_keys, key_file, keys, store_keys};
use crate::cluster::replica::Replica;
use crate::security::key_ring::KeyRing;

/// What was missed is found then.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Takes over which keys the replicated state says are used.
pub fn take_over(replica: &Replica, keys: &KeyRing) -> Result<Option<SealingKeys>> {
    let known = sealing_keys(&*replica.local())?;
    if let Some(known) = &known {
        keys.take_over(known.all().cloned().collect());
    }
    Ok(known)
}

/// Does so whenever they change, until shutdown.
///
/// # Errors
/// Invalid input, where the others need a key that is not here; storage.
pub async fn follow(replica: Replica, keys: Arc<KeyRing>, shutdown: CancellationToken) -> Result<()> {
    let mut events = replica.events();
    loop {
        let known = take_over(&replica, &keys)?;
        if known.is_some_and(|known| known.all().any(|key| keys.get(key).is_none())) {
            // Lost, or this coordinator was started without it just as it came into use.
            agrees(replica.peers(), &keys).await?;
        }
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            () = changed(&mut events, POLL_INTERVAL) => {}
        }
    }
}

/// Waits until the keys have changed, or may have.
async fn changed(events: &mut tokio::sync::broadcast::Receiver<Event>, longest: Duration) {
    let changed = async {
        // A receiver that lags has missed something: that is reason enough to look.
        while events.recv().await.is_ok_and(|event| event != Event::SealingKeysChanged) {}
    };
    let _ = tokio::time::timeout(longest, changed).await;
}
