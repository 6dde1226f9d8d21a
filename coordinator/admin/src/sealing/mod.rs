//! Sealing keys, which encrypt secrets: where a coordinator gets them, how coordinators agree on them, and key rotation.
//!
//! The operator configures the new key ahead of the old one on each coordinator, in any order, and then requests the rotation
//! ([`Sealing::rotate`]). The replicated state records the active key, so all coordinators switch together. The leader then
//! re-encrypts the secrets and retires the old key. Any leader can resume that, because its progress is recorded only in the
//! state. A coordinator that lacks a key which the cluster needs exits.

mod agreement;
mod report;
mod rotation;
mod source;

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::key_ring::KeyRing;
use stevedore_state::sealing::{SealingKeys, sealing_keys};
use stevedore_types::Result;
use tokio_util::sync::CancellationToken;

pub use self::agreement::{agree, agrees};
pub use self::rotation::Sealing;
pub(crate) use self::source::existing_keys;
pub use self::source::{key_file, keys, store_keys};

/// Other coordinators and the secrets can change without a change of the keys.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Updates the key ring with the keys that the replicated state records as in use.
pub fn take_over(replica: &Replica, keys: &KeyRing) -> Result<Option<SealingKeys>> {
    let known = sealing_keys(&*replica.local())?;
    if let Some(known) = &known {
        keys.take_over(known.all().cloned().collect());
    }
    Ok(known)
}

/// Updates the key ring whenever the keys in use change, until shutdown.
///
/// # Errors
/// Invalid input if the others need a key that this coordinator lacks; storage.
pub async fn follow(replica: Replica, keys: Arc<KeyRing>, shutdown: CancellationToken) -> Result<()> {
    loop {
        let (_, reads) = replica.watch(sealing_keys)?;
        let known = take_over(&replica, &keys)?;
        if known.is_some_and(|known| known.all().any(|key| keys.get(key).is_none())) {
            // Either the key is lost, or this coordinator was started without it just as it came into use.
            agrees(replica.peers(), &keys).await?;
        }
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            () = reads.changed_within(POLL_INTERVAL) => {}
        }
    }
}
