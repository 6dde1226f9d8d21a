//! This coordinator's sealing keys. One of them, the active key, encrypts; all of them decrypt.
//!
//! Takes the configured keys, newest first, and the keys that the cluster uses according to the replicated state. Every
//! holder of the ring sees changes immediately. Never reveals anything about a key except its id.

use std::sync::Arc;

use stevedore_types::secret::{Sealed, SealingKey, Secret};
use stevedore_types::{Error, Result};
use tokio::sync::watch;

/// The hint for a missing key.
pub const MISSING_KEY: &str = "give the coordinator that key too: --sealing-key, STEVEDORE_SEALING_KEY and sealing_key in its \
     configuration file accept several keys, newest first; 'stevedore seal status' shows which are needed";

#[derive(Debug, Clone)]
struct Keys {
    held: Vec<SealingKey>,
    /// The ids of the keys that the cluster uses, the active key first.
    used: Vec<String>,
    sealing: SealingKey,
}

impl Keys {
    fn get(&self, id: &str) -> Option<&SealingKey> {
        self.held.iter().find(|key| key.id() == id)
    }

    /// While the cluster's key is unknown or lost, the oldest key is active, because the others are most likely to have it too.
    fn choose(&mut self) {
        let used = self.used.first().and_then(|id| self.get(id));
        if let Some(key) = used.or_else(|| self.held.last()) {
            self.sealing = key.clone();
        }
    }
}

#[derive(Debug)]
pub struct KeyRing(watch::Sender<Keys>);

impl KeyRing {
    /// `held` lists the keys, newest first.
    ///
    /// # Errors
    /// Invalid input if there is no key.
    pub fn new(held: Vec<SealingKey>) -> Result<Arc<Self>> {
        let sealing = held.last().ok_or_else(|| Error::invalid("there is no sealing key"))?.clone();
        Ok(Arc::new(Self(watch::Sender::new(Keys { held, used: Vec::new(), sealing }))))
    }

    /// Adds a key that is newer than all others.
    pub fn add(&self, key: SealingKey) {
        self.0.send_modify(|keys| {
            if keys.get(key.id()).is_none() {
                keys.held.insert(0, key);
            }
        });
    }

    /// Sets the keys that the cluster uses, the active key first.
    pub fn take_over(&self, used: Vec<String>) {
        self.0.send_if_modified(|keys| {
            let is_new = keys.used != used;
            if is_new {
                keys.used = used;
                keys.choose();
            }
            is_new
        });
    }

    /// The active key.
    pub fn sealing(&self) -> SealingKey {
        self.0.borrow().sealing.clone()
    }

    /// Waits until a key other than `key_id` is active.
    pub(crate) async fn changed_from(&self, key_id: &str) {
        // This fails only if the sender is dropped, and `self` is the sender.
        let _ = self.0.subscribe().wait_for(|keys| keys.sealing.id() != key_id).await;
    }

    pub fn get(&self, id: &str) -> Option<SealingKey> {
        self.0.borrow().get(id).cloned()
    }

    /// All keys, newest first.
    pub fn all(&self) -> Vec<SealingKey> {
        self.0.borrow().held.clone()
    }

    /// The ids of all keys, newest first.
    pub fn ids(&self) -> Vec<String> {
        self.0.borrow().held.iter().map(|key| key.id().to_owned()).collect()
    }

    /// The ids of the keys that the cluster's secrets need, the active key first.
    pub fn needed(&self) -> Vec<String> {
        let keys = self.0.borrow();
        let sealing = keys.sealing.id();
        let older = keys.used.iter().filter(|id| *id != sealing && keys.get(id).is_some());
        std::iter::once(sealing.to_owned()).chain(older.cloned()).collect()
    }

    /// Encrypts `value` for `owner`.
    ///
    /// # Errors
    /// Internal if the cipher fails.
    pub fn seal(&self, owner: &str, value: &Secret<String>) -> Result<Sealed> {
        self.sealing().seal(owner, value)
    }

    /// Decrypts a value that was encrypted for the same owner, with any of the keys.
    ///
    /// # Errors
    /// Permission denied, naming the missing key; internal if the value is corrupt.
    pub fn open(&self, owner: &str, sealed: &Sealed) -> Result<Secret<String>> {
        self.get(&sealed.key_id).unwrap_or_else(|| self.sealing()).open(owner, sealed)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn key() -> SealingKey {
        SealingKey::from_text(SealingKey::generate_text().expose()).unwrap()
    }

    #[test]
    fn current_key_encrypts_and_all_keys_decrypt() {
        let (new, old) = (key(), key());
        let ids =
            |keys: &[&SealingKey]| -> Vec<String> { keys.iter().map(|key| key.id().to_owned()).collect() };
        let ring = KeyRing::new(vec![new.clone(), old.clone()]).unwrap();
        let secret = Secret::new("s3cr3t".to_owned());
        let before = ring.seal("o", &secret).unwrap();
        assert_eq!((before.key_id.as_str(), ring.needed()), (old.id(), ids(&[&old])));

        ring.take_over(ids(&[&new, &old]));
        let after = ring.seal("o", &secret).unwrap();
        assert_eq!((after.key_id.as_str(), ring.needed()), (new.id(), ids(&[&new, &old])));
        for sealed in [&before, &after] {
            assert_eq!(ring.open("o", sealed).unwrap(), secret);
        }

        // A key that this coordinator lacks is not required of the others.
        ring.take_over(ids(&[&new, &key()]));
        assert_eq!(ring.needed(), ids(&[&new]));
        let without = KeyRing::new(vec![new]).unwrap();
        let told = without.open("o", &before).unwrap_err().to_string();
        assert!(told.contains(&format!("encrypted with key {}", old.id())), "{told}");
        assert!(KeyRing::new(Vec::new()).is_err());
    }

    #[tokio::test]
    async fn key_change_wakes_waiters() {
        let old = key();
        let ring = KeyRing::new(vec![old.clone()]).unwrap();
        let new = key();
        ring.add(new.clone());
        ring.add(new.clone());
        assert_eq!(ring.ids(), [new.id(), old.id()]);
        let (waiting, told) = (ring.clone(), old.id().to_owned());
        let waiting = tokio::spawn(async move { waiting.changed_from(&told).await });
        ring.take_over(vec![new.id().to_owned()]);
        waiting.await.unwrap();
    }
}
