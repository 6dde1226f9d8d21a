//! The directory of PURGE_TO. No load may select its files: it would load their rows again, and perhaps move them again.

use std::path::Path;

use stevedore_state::pipes::Pipe;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::location::aliases::is_same_store;
use stevedore_types::location::split_directory;
use stevedore_types::store_kind::StoreKind;

pub struct Archive {
    /// The store, with its aliases.
    identities: Vec<StoreIdentity>,
    kind: StoreKind,
    /// A path in the store that is empty or ends with a slash.
    pub directory: String,
}

impl Archive {
    /// A directory in the store of `source`.
    pub fn new(source: &ResolvedSource, directory: String) -> Self {
        let mut identities = source.declared_aliases().to_vec();
        identities.push(source.identity.clone());
        Self { identities, kind: source.store.root().kind(), directory }
    }

    pub fn is_in_store(&self, store: &StoreIdentity) -> bool {
        self.identities.iter().any(|identity| is_same_store(identity, store))
    }

    /// Whether a load of this location may select a file that was moved here.
    pub async fn is_loaded_from(
        &self,
        store: &StoreIdentity,
        prefix: &str,
        pattern: Option<&str>,
    ) -> Result<bool> {
        if !self.is_in_store(store) {
            return Ok(false);
        }
        let pattern = pattern.map(StagePattern::new).transpose()?;
        if FileSelector::new(self.kind, prefix, pattern.clone()).may_select_in(&self.directory) {
            return Ok(true);
        }
        if store.kind != StoreKind::Fs.as_str() {
            return Ok(false);
        }
        let selector = FileSelector::new(self.kind, &without_links(prefix).await, pattern);
        Ok(selector.may_select_in(&without_links(&self.directory).await))
    }

    /// The first of these pipes that may load a file that was moved here.
    pub async fn find_loading_pipe(&self, pipes: Vec<Pipe>) -> Result<Option<Pipe>> {
        for pipe in pipes {
            let scope = &pipe.scope;
            if self.is_loaded_from(&scope.store, &scope.prefix, scope.pattern.as_deref()).await? {
                return Ok(Some(pipe));
            }
        }
        Ok(None)
    }
}

/// Resolves the symbolic links in the directories of a local prefix, as far as those exist.
async fn without_links(prefix: &str) -> String {
    let mut directory = split_directory(prefix).0;
    while !directory.is_empty() {
        if let Ok(real) = tokio::fs::canonicalize(Path::new("/").join(directory)).await {
            let path = format!("{}/{}", real.display(), &prefix[directory.len()..]);
            return path.trim_start_matches('/').to_owned();
        }
        directory = split_directory(directory.trim_end_matches('/')).0;
    }
    prefix.to_owned()
}
