//! The first store of a cluster that begins with the state of another one.
//!
//! It is made beside the place where it belongs and moved there once it is whole, so that an attempt that was cut short
//! leaves nothing that could be taken for a member.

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

/// A store in the making.
#[derive(Debug)]
pub struct Seed {
    place: PathBuf,
    folder: PathBuf,
    state: StateStore,
}

impl Seed {
    /// Begins the store that is to be at `place`, with what [`crate::write_snapshot`] wrote.
    ///
    /// # Errors
    /// Already exists, if there is a store; bad data, for a damaged snapshot; storage.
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

    /// The state as it is now.
    pub fn view(&self) -> StateView {
        self.state.view()
    }

    pub fn write(&self, batch: &WriteBatch) -> Result<()> {
        let meta = (*self.state.meta()).clone();
        self.state.write(batch, StateMeta { applied: meta.applied + 1, ..meta })
    }

    /// Makes it the store of the only member of a cluster, and moves it to its place.
    pub fn finish(self, cluster_id: &str, id: NodeId) -> Result<Identity> {
        let identity = Identity::generate(cluster_id, id.0, vec![id.0]);
        let before = (*self.state.meta()).clone();
        // A term of its own: nobody else has ever led in it.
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
