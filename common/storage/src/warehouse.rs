//! The cluster's own storage: table data and internal stages, under one root.

use std::collections::BTreeMap;
use std::path::Path;

use iceberg::io::FileIO;
use stevedore_types::error::{Error, Result};
use stevedore_types::location::Location;
use stevedore_types::secret::Secret;
use stevedore_types::storage_type::StorageType;
use uuid::Uuid;

use super::{StoragePolicy, StorageSpec, Store, file_io};

const MAX_NAME: usize = 64;

/// The warehouse. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Warehouse {
    spec: StorageSpec,
    store: Store,
}

impl Warehouse {
    /// Opens the warehouse at `s3://bucket/path`, `file:///dir`, `fs:///dir` or an absolute path. Creates a local directory if
    /// it is missing. S3 credentials default to those in the environment. The egress policy does not apply, because the
    /// operator chooses the endpoint.
    ///
    /// # Errors
    /// Invalid input for other locations; I/O errors from creating the directory.
    pub fn open(
        root: &str,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
    ) -> Result<Self> {
        let mut location = Location::parse_root(root)?;
        let mut policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
        if location.storage_type() == StorageType::Fs {
            let folder = Path::new("/").join(location.path());
            let failed = |e: std::io::Error| {
                Error::from(e).context(format!("creating the warehouse directory '{}'", folder.display()))
            };
            std::fs::create_dir_all(&folder).map_err(failed)?;
            // Resolve links to get one canonical root, because it is stored in table metadata.
            let real = folder.canonicalize().map_err(failed)?;
            let text = real
                .to_str()
                .ok_or_else(|| Error::invalid(format!("the path '{}' is not UTF-8", real.display())))?;
            location = Location::parse_root(text)?;
            policy.allowed_fs_roots.push(real);
        }
        let mut spec = StorageSpec { root: location, params, secrets, policy }.with_aws_environment();
        if spec.root.storage_type() == StorageType::S3 {
            // Never detect the region lazily: table writers need the store immediately.
            spec.params.entry("region".into()).or_insert_with(|| "us-east-1".into());
        }
        let store = Store::build(&spec)?;
        Ok(Self { spec, store })
    }

    /// Everything a worker needs to access the warehouse.
    pub fn spec(&self) -> &StorageSpec {
        &self.spec
    }

    /// The store, rooted at the warehouse.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The root as written in Iceberg metadata, without a trailing slash.
    pub fn root_uri(&self) -> String {
        self.store.root_uri()
    }

    /// A `FileIO` for the `iceberg` crate.
    pub fn file_io(&self) -> FileIO {
        file_io(&self.store)
    }

    /// Returns the location of a new table: `<root>/<database>/<table>-<uuid>`, without a trailing slash. The names are only
    /// for readability, so characters unsuitable for a path are replaced. The uuid makes the location unique.
    pub fn table_location(&self, database: &str, table: &str, uuid: Uuid) -> String {
        format!("{}/{}/{}-{uuid}", self.root_uri(), segment(database), segment(table))
    }

    /// Returns the spec of an internal stage. Its paths are relative to the stage.
    ///
    /// # Errors
    /// Internal, if the id is not a plain path segment.
    pub fn stage_spec(&self, stage: impl std::fmt::Display) -> Result<StorageSpec> {
        Ok(self.spec.at(self.spec.root.internal_stage(&stage.to_string())?))
    }
}

fn segment(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || matches!(c, '_' | '-') { c } else { '_' };
    let segment: String = name.chars().take(MAX_NAME).map(plain).collect();
    if segment.is_empty() { "_".to_owned() } else { segment }
}
