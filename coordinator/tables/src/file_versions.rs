//! Finds the loads of all versions of a file. Blocks.
//!
//! They are under one path, except for local files: each version that `stevedore load` uploads has its own path, and the server
//! may have read other versions in place.

use std::collections::{HashMap, HashSet};

use stevedore_state::catalog::Table;
use stevedore_state::ledger::{FileLoad, LoadId, StoreLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::location::Location;
use stevedore_types::uploaded_file::{split_upload_path, upload_prefix};

/// The store of the files that the server reads in place.
pub fn local_store() -> Result<StoreIdentity> {
    Ok(Location::parse("fs:///")?.identity(&Default::default()))
}

/// A file's name in messages: for an upload, that of the local file.
pub fn display_name(name: &str) -> &str {
    split_upload_path(name).map_or(name, |(_, local)| local)
}

pub struct FileVersions<'a> {
    view: &'a dyn ReadView,
    in_place: StoreLedger,
    /// `None` if nothing was uploaded.
    uploads: Option<StoreLedger>,
    uploaded: HashSet<LoadId>,
    /// The paths of `in_place` by the prefix that their uploads would have. Built on first use.
    by_prefix: Option<HashMap<String, String>>,
}

impl<'a> FileVersions<'a> {
    pub fn open(view: &'a dyn ReadView, table: &Table) -> Result<Self> {
        let in_place = StoreLedger::open(view, table, &[local_store()?])?;
        let uploads = Some(StoreLedger::of_uploads(view, table)?).filter(StoreLedger::has_stores);
        Ok(Self { view, in_place, uploads, by_prefix: None, uploaded: HashSet::new() })
    }

    /// Whether a load that [`Self::loads`] has returned is that of an upload.
    pub fn is_upload(&self, load: LoadId) -> bool {
        self.uploaded.contains(&load)
    }

    /// The loads of the file at a path of `ledger`, each once. `is_local`: it is the ledger of the [`local_store`].
    pub fn loads(&mut self, ledger: &StoreLedger, is_local: bool, path: &str) -> Result<Vec<FileLoad>> {
        let view = self.view;
        let (mut loads, mut uploaded) = (ledger.loads(view, path)?, Vec::new());
        match (&self.uploads, split_upload_path(path)) {
            (Some(uploads), Some((prefix, _))) => {
                uploaded.extend(uploads.loads_under(view, prefix)?);
                if let Some(path) = self.path_in_place(prefix)? {
                    loads.extend(self.in_place.loads(view, &path)?);
                }
            }
            (Some(uploads), None) if is_local => {
                uploaded.extend(uploads.loads_under(view, &prefix_of_uploads(path))?);
            }
            _ => {}
        }
        self.uploaded.extend(uploaded.iter().map(|load| load.by.id()));
        loads.extend(uploaded);
        loads.sort_by_key(|load| load.by.id());
        loads.dedup_by_key(|load| load.by.id());
        Ok(loads)
    }

    fn path_in_place(&mut self, prefix: &str) -> Result<Option<String>> {
        if self.by_prefix.is_none() {
            let paths = self.by_prefix.insert(HashMap::new());
            self.in_place.visit_paths(self.view, "", &mut |path| {
                paths.insert(prefix_of_uploads(path), path.to_owned());
                Ok(())
            })?;
        }
        Ok(self.by_prefix.as_ref().and_then(|paths| paths.get(prefix)).cloned())
    }
}

/// The [`upload_prefix`] of a path of the local store.
pub fn prefix_of_uploads(path: &str) -> String {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    upload_prefix(&format!("{}/{name}", resolved_folder(folder)))
}

/// A directory of the local store as `stevedore load` names it: absolute, without symbolic links or a trailing slash.
pub fn resolved_folder(folder: &str) -> String {
    let listed = format!("/{folder}");
    let resolved = std::fs::canonicalize(&listed).map_or(listed, |path| path.to_string_lossy().into_owned());
    resolved.trim_end_matches('/').to_owned()
}
