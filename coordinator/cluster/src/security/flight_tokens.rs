//! Tokens for the workers' Flight services. Each worker process has its own token. Every coordinator derives the same token
//! for it from the sealing key.
//!
//! A worker receives its own token when it registers. It receives other workers' tokens only with the slices that those
//! workers help it with. A token expires with its process, or when the sealing key changes, after which workers register
//! again. Tokens must never be logged.

use std::fmt;
use std::sync::Arc;

use stevedore_types::ids::WorkerId;
use stevedore_types::secret::Secret;

use crate::security::key_ring::KeyRing;

#[derive(Clone)]
pub struct FlightTokens(Arc<KeyRing>);

impl fmt::Debug for FlightTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FlightTokens")
    }
}

impl FlightTokens {
    pub fn new(keys: Arc<KeyRing>) -> Self {
        Self(keys)
    }

    /// The id of the key that tokens are currently derived from.
    pub fn key_id(&self) -> String {
        self.0.sealing().id().to_owned()
    }

    /// Waits until tokens are derived from a key other than `key_id`.
    pub async fn end_of(&self, key_id: &str) {
        self.0.changed_from(key_id).await;
    }

    /// The Flight token of a worker process that registered under a key.
    pub fn of(&self, worker: &WorkerId, incarnation: &str, key_id: &str) -> Secret<String> {
        let key = self.0.get(key_id).unwrap_or_else(|| self.0.sealing());
        let length = incarnation.len();
        key.derive(&format!("the Flight service of process {length}:{incarnation} of worker {worker}"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::secret::SealingKey;

    use super::*;

    #[test]
    fn each_process_has_a_token_that_all_coordinators_know() {
        let text = SealingKey::generate_text();
        let tokens =
            || FlightTokens::new(KeyRing::new(SealingKey::all_from_text(text.expose()).unwrap()).unwrap());
        let token = |worker: &str, process: &str| {
            tokens().of(&WorkerId(worker.to_owned()), process, &tokens().key_id()).expose().clone()
        };
        assert_eq!(token("a", "x"), token("a", "x"));
        let all = [token("a", ""), token("a", "x"), token("a", "y"), token("b", "x"), token("", "xa")];
        let different: std::collections::BTreeSet<&String> = all.iter().collect();
        assert_eq!(different.len(), all.len());
    }

    #[test]
    fn a_worker_is_reached_by_the_token_that_it_registered_with() {
        let key = || SealingKey::from_text(SealingKey::generate_text().expose()).unwrap();
        let (old, new) = (key(), key());
        let keys = KeyRing::new(vec![new.clone(), old.clone()]).unwrap();
        let tokens = FlightTokens::new(keys.clone());
        let worker = WorkerId("a".to_owned());
        let registered = tokens.of(&worker, "x", &tokens.key_id());
        keys.take_over(vec![new.id().to_owned(), old.id().to_owned()]);
        assert_eq!(tokens.key_id(), new.id());
        assert_eq!(tokens.of(&worker, "x", old.id()), registered);
        assert_ne!(tokens.of(&worker, "x", new.id()), registered);
    }
}
