//! The sealing keys that this coordinator has: one of them seals, all of them open.
//!
//! Comes in: the keys that it was given, the newest first, and which of them the cluster uses, as the replicated state
//! says. Whoever holds the ring sees each change at once. Must never tell more of a key than its id.

use std::sync::Arc;

use stevedore_types::secret::{Sealed, SealingKey, Secret};
use stevedore_types::{Error, Result};
use tokio::sync::watch;

/// What to do about a missing key.
pub const MISSING_KEY: &str = "give the coordinator that key too: --sealing-key, STEVEDORE_SEALING_KEY and sealing_key in its \
     configuration file accept several keys, newest first; 'stevedore seal status' shows which are needed";

#[derive(Debug, Clone)]
struct Keys {
    held: Vec<SealingKey>,
    /// Ids of the keys that the cluster uses, first the one that seals.
    used: Vec<String>,
    sealing: SealingKey,
}

impl Keys {
    fn get(&self, id: &str) -> Option<&SealingKey> {
        self.held.iter().find(|key| key.id() == id)
    }

    /// While the cluster's key is not known, or is lost, the oldest one seals: others are most likely to have it too.
    fn choose(&mut self) {
        let used = self.used.first().and_then(|id| self.get(id));
        if let Some(key) = used.or_else(|| self.held.last()) {
            self.sealing = key.clone();
        }
    }
}

/// See the module.
#[derive(Debug)]
pub struct KeyRing(watch::Sender<Keys>);

impl KeyRing {
    /// Of these keys, the newest first.
    ///
    /// # Errors
    /// Invalid input, if there is none.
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

    /// Takes over which keys the cluster uses, first the one that seals.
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

    /// The key that seals.
    pub fn sealing(&self) -> SealingKey {
        self.0.borrow().sealing.clone()
    }

    /// Waits until another key than this one seals.
    pub async fn changed_from(&self, key_id: &str) {
        // Ends with an error only without a sender, which is this one.
        let _ = self.0.subscribe().wait_for(|keys| keys.sealing.id() != key_id).await;
    }

    /// A key by its id.
    pub fn get(&self, id: &str) -> Option<SealingKey> {
        self.0.borrow().get(id).cloned()
    }

    /// All keys, the newest first.
    pub fn all(&self) -> Vec<SealingKey> {
        self.0.borrow().held.clone()
    }

    /// The ids of all keys, the newest first.
    pub fn ids(&self) -> Vec<String> {
        self.0.borrow().held.iter().map(|key| key.id().to_owned()).collect()
    }

    /// The ids of those that the cluster's secrets need, first the one that seals.
    pub fn needed(&self) -> Vec<String> {
        let keys = self.0.borrow();
        let sealing = keys.sealing.id();
        let older = keys.used.iter().filter(|id| *id != sealing && keys.get(id).is_some());
        std::iter::once(sealing.to_owned()).chain(older.cloned()).collect()
    }

    /// Seals `value` for `owner`.
    ///
    /// # Errors
    /// Internal, if the cipher fails.
    pub fn seal(&self, owner: &str, value: &Secret<String>) -> Result<Sealed> {
        self.sealing().seal(owner, value)
    }

    /// Opens what was sealed for the same owner, with any of the keys.
    ///
    /// # Errors
    /// Permission denied, naming the key that is missing; internal, if it is damaged.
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
    fn the_clusters_key_seals_and_all_open() {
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

        // One that nobody here has is asked for of nobody.
        ring.take_over(ids(&[&new, &key()]));
        assert_eq!(ring.needed(), ids(&[&new]));
        let without = KeyRing::new(vec![new]).unwrap();
        let told = without.open("o", &before).unwrap_err().to_string();
        assert!(told.contains(&format!("sealed with key {}", old.id())), "{told}");
        assert!(KeyRing::new(Vec::new()).is_err());
    }

    #[tokio::test]
    async fn whoever_waits_hears_of_another_key() {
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
