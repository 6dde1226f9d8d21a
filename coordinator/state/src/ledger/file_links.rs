//! Symbolic links among local files. A link and its target are one file: a claim or load of either counts for both.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use crate::keys;
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// Maximum number of links recorded on a target, because a claim reads one entry for each. Further links still find their
/// target and the recorded links.
const MAX_LINKS: usize = 64;

/// The record of one path.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Links {
    /// The path's target, if it is a link.
    target: Option<String>,
    /// The links that point to the path.
    links: BTreeSet<String>,
}

/// The links recorded for a table in one store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileLinks {
    pub(crate) table: TableId,
    pub(crate) generation: u64,
    pub(crate) store: u32,
}

impl FileLinks {
    fn key(self, path: &str) -> keys::Key {
        keys::file_links(self.table, self.generation, self.store).text(path)
    }

    fn read(self, view: &dyn ReadView, path: &str) -> Result<Links> {
        Ok(keys::read(view, &self.key(path))?.unwrap_or_default())
    }

    pub(crate) fn is_empty(self, view: &dyn ReadView) -> Result<bool> {
        Ok(view.scan(&self.key(""), None, 1)?.is_empty())
    }

    /// Whether the path has ever been a link or a target.
    pub(crate) fn has(self, view: &dyn ReadView, path: &str) -> Result<bool> {
        Ok(view.get(&self.key(path))?.is_some())
    }

    pub(crate) fn target(self, view: &dyn ReadView, path: &str) -> Result<Option<String>> {
        Ok(self.read(view, path)?.target)
    }

    /// The other paths of the same file.
    pub(crate) fn other_paths(self, view: &dyn ReadView, path: &str) -> Result<BTreeSet<String>> {
        let Links { target, mut links } = self.read(view, path)?;
        if let Some(target) = target {
            links.extend(self.read(view, &target)?.links);
            links.insert(target);
        }
        links.remove(path);
        Ok(links)
    }

    /// Records the current target of a path. `None` means that it is no longer a link.
    pub(crate) fn set(self, writes: &mut WriteSet<'_>, path: &str, target: Option<&str>) -> Result<()> {
        let mut own = self.read(writes.view(), path)?;
        let former = std::mem::replace(&mut own.target, target.map(str::to_owned));
        writes.put(self.key(path), &own)?;
        if let Some(former) = former {
            let mut record = self.read(writes.view(), &former)?;
            record.links.remove(path);
            writes.put(self.key(&former), &record)?;
        }
        let Some(target) = target else { return Ok(()) };
        let mut record = self.read(writes.view(), target)?;
        if record.links.len() < MAX_LINKS {
            record.links.insert(path.to_owned());
        }
        writes.put(self.key(target), &record)
    }
}
