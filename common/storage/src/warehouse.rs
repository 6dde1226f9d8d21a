//! The cluster's own storage: table data and internal stages, under one root.

mod environment;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use iceberg::io::FileIO;
use stevedore_types::connection_options::credential_options;
use stevedore_types::error::{Error, Result};
use stevedore_types::location::Location;
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;
use uuid::Uuid;

use super::object::identity::{self, Source};
use super::object::region_of;
use super::table_uri::AzureUri;
use super::{StoragePolicy, StorageSpec, Store, file_io};
use crate::error_chain::root_cause;

const MAX_NAME: usize = 64;
const REGION_TIMEOUT: Duration = Duration::from_secs(5);

/// The warehouse. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Warehouse {
    spec: StorageSpec,
    store: Store,
}

impl Warehouse {
    /// Opens the warehouse at an S3, GCS or Azure URL, `file:///dir`, `fs:///dir` or an absolute path. Creates a local
    /// directory if it is missing. Credentials default to those in the environment, and then to the machine's identity. The
    /// egress policy does not apply, because the operator chooses the endpoint.
    ///
    /// # Errors
    /// Invalid input for other locations; I/O errors from creating the directory.
    pub fn open(
        root: &str,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
    ) -> Result<Self> {
        Self::of_spec(Self::spec_of(root, params, secrets)?)
    }

    /// Like [`Warehouse::open`], but asks an S3 bucket for its region unless `params` has one. A coordinator must be able to
    /// start during an outage, so it is not an error if the bucket does not respond.
    pub async fn connect(
        root: &str,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
    ) -> Result<Self> {
        let has_region = params.contains_key("region");
        let mut spec = Self::spec_of(root, params, secrets)?;
        // At AWS, the region in the environment is that of the machine, not necessarily that of the bucket.
        let is_known = has_region || spec.value("region").is_some() && !identity::is_at_provider(&spec);
        if spec.root.kind() == StoreKind::S3 && !is_known {
            let found = tokio::time::timeout(REGION_TIMEOUT, region_of(&spec)).await;
            match found.map_err(|e| e.to_string()).and_then(|found| found.map_err(|e| root_cause(&e))) {
                Ok(region) => spec.params.extend(region.map(|region| ("region".to_owned(), region))),
                Err(error) => {
                    tracing::warn!(error, "cannot detect the region of the warehouse; set its region option")
                }
            }
        }
        Self::of_spec(spec)
    }

    /// The type of the store at the URL of a warehouse.
    ///
    /// # Errors
    /// Invalid input for an unknown scheme.
    pub fn store_kind(root: &str) -> Result<StoreKind> {
        if AzureUri::has_scheme(root) {
            Ok(StoreKind::Azblob)
        } else {
            Ok(Location::parse_root(root).map_err(with_schemes)?.kind())
        }
    }

    fn spec_of(
        root: &str,
        mut params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
    ) -> Result<StorageSpec> {
        let mut location = match AzureUri::has_scheme(root) {
            true => azure_location(root, &mut params)?,
            false => Location::parse_root(root).map_err(with_schemes)?,
        };
        let mut policy = StoragePolicy { allow_private_network: true, ..StoragePolicy::default() };
        if location.kind() == StoreKind::Fs {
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
        environment::complete(StorageSpec { root: location, params, secrets, policy })
    }

    fn of_spec(mut spec: StorageSpec) -> Result<Self> {
        if spec.root.kind() == StoreKind::S3 {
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

    /// Describes how this process signs in to the store. `None` for a local directory.
    pub fn credentials(&self) -> Option<String> {
        let storage_type = self.spec.root.kind();
        let options = Some(credential_options(storage_type)).filter(|options| !options.is_empty())?;
        let base = match options.iter().find(|option| self.spec.value(option).is_some()) {
            Some(option) => format!("a static {option}"),
            None if identity::is_used(&self.spec).unwrap_or(false) => Source::of_machine(storage_type).name,
            None => "anonymous access".to_owned(),
        };
        Some(match self.spec.value("role_arn") {
            Some(role) => format!("role '{role}', assumed with {base}"),
            None => base,
        })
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
        format!("{}/{}-{uuid}", self.database_location(database), segment(table))
    }

    /// The directory for the new tables of a database, without a trailing slash.
    pub fn database_location(&self, database: &str) -> String {
        format!("{}/{}", self.root_uri(), segment(database))
    }

    /// Creates the directories of a table in a local warehouse, because DuckDB does not.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn create_table_directories(&self, table_location: &str) -> Result<()> {
        if self.spec.root.kind() == StoreKind::Fs {
            let table = self.store.path_of_uri(table_location)?;
            let table = Path::new("/").join(self.spec.root.path()).join(table);
            for directory in ["data", "metadata"] {
                tokio::fs::create_dir_all(table.join(directory)).await?;
            }
        }
        Ok(())
    }

    /// Returns the spec of an internal stage. Its paths are relative to the stage.
    ///
    /// # Errors
    /// Internal, if the id is not a plain path segment.
    pub fn stage_spec(&self, stage: impl std::fmt::Display) -> Result<StorageSpec> {
        Ok(self.spec.at(self.spec.root.internal_stage(&stage.to_string())?))
    }
}

fn with_schemes(error: Error) -> Error {
    error.hint("a warehouse is an absolute path, or an s3://, gs:// or abfss:// URL")
}

/// Moves the account of an `abfss://` URL to the parameters.
pub(crate) fn azure_location(root: &str, params: &mut BTreeMap<String, String>) -> Result<Location> {
    let Some(AzureUri { container, account, cloud, path }) = AzureUri::parse(root) else {
        return Err(Error::invalid("invalid Azure URL")
            .hint("use abfss://container@account.dfs.core.windows.net/path/"));
    };
    if params.insert("account_name".to_owned(), account.to_owned()).is_some_and(|other| other != account) {
        return Err(Error::invalid(format!("account_name differs from the account '{account}' in the URL")));
    }
    let endpoint = identity::configured_endpoint(StoreKind::Azblob);
    params
        .entry("endpoint_url".to_owned())
        .or_insert(endpoint.unwrap_or(format!("https://{account}.blob.{cloud}")));
    Location::parse_root(&format!("azblob://{container}/{path}"))
}

fn segment(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || matches!(c, '_' | '-') { c } else { '_' };
    let segment: String = name.chars().take(MAX_NAME).map(plain).collect();
    if segment.is_empty() { "_".to_owned() } else { segment }
}
