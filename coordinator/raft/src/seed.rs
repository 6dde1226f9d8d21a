//! Creates the first store of a new cluster from the state of another cluster.
//!
//! The store is built next to its destination and moved there once it is complete, so an interrupted attempt leaves nothing
//! that could be mistaken for a member.

use std::io::Read;
use std::path::{Path, PathBuf};

use raft::eraftpb::HardState;
use stevedore_state::view::WriteBatch;
use stevedore_types::error::ResultExt as _;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

use crate::identity::Identity;
use crate::log_store::{LogStart, LogStore as _, SledLogStore, sync_folder};
use crate::snapshot_files::read_snapshot;
use crate::state_store::{Membership, StateMeta, StateStore, StateView};

/// Enough for a store that is written once.
const CACHE_BYTES: u64 = 64 << 20;

/// A store under construction.
#[derive(Debug)]
pub struct Seed {
    place: PathBuf,
    folder: PathBuf,
    state: StateStore,
}

impl Seed {
    /// Starts building the store for the path `place` from the output of [`crate::write_snapshot`].
    ///
    /// # Errors
    /// Already exists, if there is a store; bad data, if the snapshot is damaged; storage otherwise.
    pub fn plant(place: &Path, snapshot: &mut impl Read) -> Result<Self> {
        if place.exists() {
            return Err(Error::already_exists(format!("'{}' already contains a store", place.display()))
                .hint("restore into an empty data directory"));
        }
        let folder = place.with_extension("new");
        if folder.exists() {
            std::fs::remove_dir_all(&folder)?;
        }
        std::fs::create_dir_all(&folder)?;
        let state = StateStore::open(&folder.join("state"), CACHE_BYTES)?;
        let (meta, installation) = read_snapshot(snapshot, &state)?;
        installation.finish(meta)?;
        Ok(Self { place: place.to_owned(), folder, state })
    }

    /// Returns a view of the current state.
    pub fn view(&self) -> StateView {
        self.state.view()
    }

    pub fn write(&self, batch: &WriteBatch) -> Result<()> {
        let meta = (*self.state.meta()).clone();
        self.state.write(batch, StateMeta { applied: meta.applied + 1, ..meta })
    }

    /// Turns this into the store of a cluster's only member and moves it to its destination.
    pub fn finish(self, cluster_id: &str, id: NodeId) -> Result<Identity> {
        let identity = Identity::generate(cluster_id, id.0, vec![id.0]);
        let before = (*self.state.meta()).clone();
        // Use a new term, in which no other node has been leader.
        let (index, term) = (before.applied + 1, before.applied_term + 1);
        let meta = StateMeta {
            incarnation: identity.incarnation.clone(),
            applied: index,
            applied_term: term,
            membership: Membership { voters: vec![id.0], ..Membership::default() },
            ..before
        };
        self.state.write(&WriteBatch::default(), meta)?;
        self.state.sync()?;
        let mut log = SledLogStore::open(&self.folder.join("log"), CACHE_BYTES)?;
        let hard_state = HardState { term, commit: index, ..HardState::default() };
        log.bootstrap(&identity, LogStart { index, term }, &hard_state)?;
        drop(log);
        drop(self.state);
        std::fs::rename(&self.folder, &self.place)
            .map_err(Error::from)
            .context(|| format!("moving the store to '{}'", self.place.display()))?;
        if let Some(parent) = self.place.parent() {
            sync_folder(parent)?;
        }
        Ok(identity)
    }
}
