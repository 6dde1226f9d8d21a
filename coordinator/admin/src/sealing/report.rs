//! The sealing key status report for operators.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::security::sign_in::SESSION_LIFE_MS;
use stevedore_proto::v1;
use stevedore_state::accounts;
use stevedore_state::sealing::{SealingKeys, sealing_keys, secrets};
use stevedore_types::Result;

use super::Sealing;

impl Sealing {
    /// Reports which keys exist, which coordinators have them, and what needs them.
    ///
    /// # Errors
    /// Unavailable; storage.
    pub async fn status(&self) -> Result<v1::SealingStatusResponse> {
        let view = self.replica.read().await?;
        let known = sealing_keys(&*view)?;
        let coordinators = self.coordinators().await;
        let held: BTreeSet<&String> = coordinators.iter().flat_map(|one| &one.key_ids).collect();
        let mut keys: BTreeMap<String, v1::SealingKeyStatus> = BTreeMap::new();
        for id in held.iter().copied().chain(known.iter().flat_map(SealingKeys::all)) {
            keys.entry(id.clone()).or_default();
        }
        for (place, sealed) in secrets(&*view)? {
            let is_lost = !held.contains(&sealed.key_id);
            let key = keys.entry(sealed.key_id).or_default();
            key.secrets += 1;
            let object = place.object();
            if is_lost && !key.lost.contains(&object) {
                key.lost.push(object);
            }
        }
        for (id, jobs) in self.keys_of_jobs(&*view).await? {
            keys.entry(id).or_default().jobs = jobs;
        }
        let (key_id, since_ms) = known.as_ref().map_or_else(
            || (self.keys.sealing().id().to_owned(), 0),
            |known| (known.key_id.clone(), known.since_ms),
        );
        for (id, key) in &mut keys {
            id.clone_into(&mut key.key_id);
            key.needed = *id == key_id || known.as_ref().is_some_and(|known| known.older.contains(id));
        }
        let sessions_end_ms = since_ms + SESSION_LIFE_MS;
        let has_sessions =
            keys.len() > 1 && sessions_end_ms > self.replica.now_ms() && accounts::has_users(&*view)?;
        let mut keys: Vec<_> = keys.into_values().collect();
        keys.sort_by_key(|key| (key.key_id != key_id, !key.needed));
        Ok(v1::SealingStatusResponse {
            key_id,
            since_ms,
            keys,
            coordinators,
            sessions_end_ms: if has_sessions { sessions_end_ms } else { 0 },
        })
    }

    async fn coordinators(&self) -> Vec<v1::CoordinatorKeys> {
        let peers = self.replica.peers();
        let mut responses = peers.hello().await;
        let mut all = peers.all();
        all.sort_by_key(|peer| peer.id);
        let of = |peer: stevedore_cluster::config::Peer| {
            let keys = match responses.remove(&peer.id) {
                _ if peer.id == self.replica.id() => Some(self.keys.ids()),
                response => response.map(|response| response.sealing_keys),
            };
            v1::CoordinatorKeys {
                name: peer.name,
                reachable: keys.is_some(),
                key_ids: keys.unwrap_or_default(),
            }
        };
        all.into_iter().map(of).collect()
    }
}
