//! Access to the stores that statements and jobs use: the warehouse, stages, and URIs with credentials.
//!
//! Encrypts and decrypts secrets, and resolves a planned source to a store, a prefix and an identity. A source is resolved
//! each time it is used, so that changes to a connection take effect. Secrets leave this module only inside a store or a
//! message to a worker.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_cluster::security::key_ring::KeyRing;
use stevedore_parser::ast::{ConnectionRef, LocationRef};
use stevedore_parser::connection::StoreOptions;
use stevedore_proto::v1;
use stevedore_state::accounts;
use stevedore_state::catalog::{self, Stage, StageKind, StageSource};
use stevedore_state::ledger::FileNaming;
use stevedore_state::sealing::{connection_owner, stage_owner};
use stevedore_state::view::ReadView;
use stevedore_storage::egress::EgressPolicy;
use stevedore_storage::{
    DataFiles, LeaseArbiter, ListOptions, ListPlan, StoragePolicy, StorageSpec, Store, Stores as StoreCache,
    Warehouse,
};
use stevedore_types::file_identity::{FileEntry, StoreIdentity};
use stevedore_types::file_selector::StagePattern;
use stevedore_types::ids::StageId;
use stevedore_types::location::aliases::ENDPOINT_ALIASES;
use stevedore_types::location::azure::AzureUri;
use stevedore_types::location::{Location, internal_identity, signatures};
use stevedore_types::manifest::ManifestScope;
use stevedore_types::secret::{Sealed, Secret};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result, sftp};

use crate::rest_client::RestClients;

/// The owner of the secrets that a statement has beside a URI.
const STATEMENT_OWNER: &str = "statement";

/// Where files are and how to reach them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcePlan {
    /// The location: a URI, or the stage's for internal stages.
    pub place: LocationPlan,
    /// The path after `@stage/` (empty for a URI): a directory with its trailing slash, or a raw prefix.
    pub path: String,
    /// FILES, relative to the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Which `name=value` directories in the files' paths become columns. With `None`, none do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder_columns: Option<HivePartitionRoot>,
}

impl SourcePlan {
    /// The ids of the keys that encrypt its inline secrets.
    pub fn sealing_keys(&self) -> impl Iterator<Item = String> {
        let secrets = match &self.place {
            LocationPlan::Inline { secrets, .. } => Some(secrets),
            LocationPlan::Internal(_)
            | LocationPlan::User(_)
            | LocationPlan::LaterUser { .. }
            | LocationPlan::Connection { .. } => None,
        };
        secrets.into_iter().flat_map(|secrets| secrets.values().map(|sealed| sealed.key_id.clone()))
    }
}

/// Where in a path the directories that become columns begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HivePartitionRoot {
    /// At the top of the bucket: the location is a URI.
    BelowBucket,
    /// After the stage's URL.
    BelowStage,
}

/// How to reach a location. It is resolved again each time it is used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LocationPlan {
    /// An internal stage.
    Internal(StageId),
    /// The personal stage of the user with this name.
    User(String),
    /// The personal stage of a user whose name previously belonged to another user.
    LaterUser {
        user: String,
        /// [`accounts::User::stage`].
        stage: u64,
    },
    /// A URI with a named connection, which is looked up at the time of use.
    Connection { url: String, connection: String },
    /// A URI with inline connection options.
    Inline {
        url: String,
        /// The owner for which the secrets are encrypted.
        owner: String,
        /// The options that are not secret.
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Sealed>,
    },
}

/// Opens the configured warehouse, and detects the region of an S3 bucket.
///
/// # Errors
/// Invalid input; storage.
pub async fn connect_warehouse(config: &CoordinatorConfig) -> Result<Warehouse> {
    let (root, options) = warehouse_options(config)?;
    Warehouse::connect(&root, options.params, options.secrets)
        .await
        .map_err(|e| e.context("opening the warehouse"))
}

fn warehouse_options(config: &CoordinatorConfig) -> Result<(String, StoreOptions)> {
    let root = match &config.warehouse {
        Some(root) => root.clone(),
        None => {
            // A location cannot have `..`.
            let data_dir =
                config.data_dir.canonicalize().or_else(|_| std::path::absolute(&config.data_dir))?;
            let folder = data_dir.join("warehouse");
            folder
                .to_str()
                .map(str::to_owned)
                .ok_or_else(|| Error::invalid(format!("the path '{}' is not UTF-8", folder.display())))?
        }
    };
    let pairs = config.warehouse_options.iter().map(|(key, value)| (key.clone(), Secret::new(value.clone())));
    let kind = Warehouse::store_kind(&root).map_err(|e| e.context("opening the warehouse"))?;
    // The environment may complete the options, so the store checks them as a whole.
    let options = StoreOptions::of_keys(kind, pairs).map_err(|e| e.context("warehouse options"))?;
    Ok((root, options))
}

/// Everything that is needed to access stores.
#[derive(Debug)]
pub struct Stores {
    warehouse: Warehouse,
    sealing: Arc<KeyRing>,
    policy: StoragePolicy,
    /// Local directories that sources may be in, beside those of the policy. Always empty on a server.
    further_fs_roots: Mutex<Vec<PathBuf>>,
    cache: StoreCache,
    pub(crate) catalogs: RestClients,
}

/// A source, ready to be listed and read.
#[derive(Debug, Clone)]
pub struct ResolvedSource {
    /// The store, at the top of its bucket (or of the internal stage).
    pub store: Store,
    /// The spec that the store was built from.
    pub spec: StorageSpec,
    /// The raw prefix of the files.
    pub prefix: String,
    /// What names are relative to.
    base: Location,
    /// Identifies the store in the ledger.
    pub identity: StoreIdentity,
    /// The identities of its ENDPOINT_ALIASES.
    aliases: Vec<StoreIdentity>,
    /// The byte offset in a path at which the directories that become columns begin; `None` if there are none.
    pub folders_from: Option<u32>,
    files: Option<Vec<String>>,
    pattern: Option<String>,
}

impl ResolvedSource {
    /// The file that the location names, for statements about a single file.
    ///
    /// # Errors
    /// Invalid input if it names a directory.
    pub fn file(&self) -> Result<&str> {
        if self.prefix.is_empty() || self.prefix.ends_with('/') {
            return Err(Error::invalid("the location is a directory, but a file is required")
                .hint("use @stage/path/file"));
        }
        Ok(&self.prefix)
    }

    /// The name that users see for a path of the store.
    pub fn name_of<'a>(&self, path: &'a str) -> &'a str {
        self.base.relative_name(path)
    }

    /// The rule of [`Self::name_of`], for the ledger.
    pub fn naming(&self) -> FileNaming {
        FileNaming { folder: self.base.folder_path().to_owned(), is_url: self.base.kind().is_http() }
    }

    /// Lists all files, in the store's order.
    ///
    /// # Errors
    /// Invalid input for an invalid PATTERN. Storage errors are items of the stream.
    pub fn list(&self) -> Result<BoxStream<'static, Result<FileEntry>>> {
        Ok(self.store.list(&self.prefix, self.list_options()?).fuse().boxed())
    }

    /// Lists the data files, in the store's order.
    ///
    /// # Errors
    /// Invalid input for an invalid PATTERN.
    pub fn data_files(&self) -> Result<DataFiles> {
        Ok(self.store.list_data(&self.prefix, self.list_options()?))
    }

    /// Lists the files of a COPY: the data files or, with MANIFEST, those that the manifests name.
    pub fn files_to_load(&self, manifest: Option<ManifestScope>, plan: ListPlan) -> Result<DataFiles> {
        let scope = match manifest {
            None => return Ok(self.store.list_data_with(&self.prefix, self.list_options()?, plan)),
            Some(_) if self.is_internal() => None,
            Some(ManifestScope::Stage) => Some(self.base.clone()),
            Some(ManifestScope::Bucket) => Some(self.base.store_root()),
        };
        Ok(self.store.list_manifest_entries(&self.prefix, self.list_options()?, scope))
    }

    pub fn list_options(&self) -> Result<ListOptions> {
        let pattern = self.pattern.as_deref().map(StagePattern::new).transpose()?;
        Ok(ListOptions { files: self.files.clone(), pattern })
    }

    /// Notes for the user about the files listed so far.
    pub fn notes(&self, files: &DataFiles) -> Vec<String> {
        files.notes(|path| self.name_of(path).to_owned())
    }

    /// The note of a COPY whose listing has no data file.
    pub async fn no_match_note(&self) -> String {
        let storage_type = self.store.root().kind();
        let hint = if !storage_type.is_http() && self.prefix.contains(['*', '?']) {
            "; a path is a prefix and has no wildcards: use PATTERN, as in PATTERN = '.*[.]csv'"
        } else if self.is_missing_folder().await {
            "; its directory does not exist"
        } else if self.pattern.is_some() {
            "; PATTERN is a regular expression that must match all of the path after the location"
        } else if self.base.kind() == StoreKind::Sftp {
            "; an SFTP path starts at the server's root, not at the user's home directory"
        } else if self.prefix.starts_with(&format!("{}/", self.identity.container)) {
            "; the path repeats the name of the bucket"
        } else {
            ""
        };
        // A URL's query string may be a signature.
        let path = if storage_type.is_http() { self.prefix.split('?').next() } else { None };
        let root = if self.is_internal() { String::new() } else { self.store.root().to_string() };
        format!("no file matches '{root}{}'{hint}", path.unwrap_or(&self.prefix))
    }

    async fn is_missing_folder(&self) -> bool {
        let folder = self.prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        self.identity.kind == StoreKind::Fs.as_str()
            && matches!(tokio::fs::try_exists(format!("/{folder}")).await, Ok(false))
    }

    /// Whether the files are in the cluster's own storage.
    pub fn is_internal(&self) -> bool {
        self.identity.kind == internal_identity("").kind
    }

    /// The identities of the connection's ENDPOINT_ALIASES.
    pub fn declared_aliases(&self) -> &[StoreIdentity] {
        &self.aliases
    }

    /// The endpoint of an identity that does not specify one.
    pub fn default_endpoint(&self) -> &'static str {
        match self.store.root().kind() {
            StoreKind::Gcs => "https://storage.googleapis.com",
            StoreKind::Hf => "https://huggingface.co",
            _ => "https://s3.amazonaws.com",
        }
    }

    /// What a worker needs to reach the store.
    pub fn access(&self) -> v1::StorageAccess {
        access_of(&self.spec)
    }
}

/// Converts a spec to a worker message.
pub fn access_of(spec: &StorageSpec) -> v1::StorageAccess {
    v1::StorageAccess {
        root: spec.root.to_string(),
        params: spec.params.clone().into_iter().collect(),
        secrets: spec.secrets.iter().map(|(key, value)| (key.clone(), value.expose().clone())).collect(),
        allow_private_network: spec.policy.allow_private_network,
        allowed_fs_roots: spec
            .policy
            .allowed_fs_roots
            .iter()
            .map(|root| root.to_string_lossy().into_owned())
            .collect(),
        allow_ambient_credentials: spec.policy.allow_ambient_credentials,
    }
}

impl Stores {
    /// `policy` is what the operator allows stages to access.
    pub fn new(warehouse: Warehouse, sealing: Arc<KeyRing>, policy: StoragePolicy) -> Arc<Self> {
        Arc::new(Self {
            warehouse,
            sealing,
            policy,
            further_fs_roots: Mutex::default(),
            cache: StoreCache::default(),
            catalogs: RestClients::default(),
        })
    }

    /// Enables SFTP stores.
    pub fn set_lease_arbiter(&self, arbiter: Arc<dyn LeaseArbiter>) {
        self.cache.set_lease_arbiter(arbiter);
    }

    /// Lets the program that embeds the coordinator allow more local directories. They replace those of the previous call.
    pub fn set_further_fs_roots(&self, roots: Vec<PathBuf>) {
        *self.further_fs_roots.lock() = roots;
    }

    /// The policy is part of a store's key in the cache, so only local stores get the further directories.
    fn source_policy(&self, kind: StoreKind) -> StoragePolicy {
        let mut policy = self.policy.clone();
        if kind == StoreKind::Fs {
            policy.allowed_fs_roots.extend_from_slice(&self.further_fs_roots.lock());
        }
        policy
    }

    pub fn warehouse(&self) -> &Warehouse {
        &self.warehouse
    }

    /// Encrypts secrets for their owner.
    pub fn seal_all(
        &self,
        owner: &str,
        secrets: &BTreeMap<String, Secret<String>>,
    ) -> Result<BTreeMap<String, Sealed>> {
        secrets
            .iter()
            .map(|(key, value)| Ok((key.clone(), self.sealing.seal(&format!("{owner}/{key}"), value)?)))
            .collect()
    }

    /// Encrypts one secret for its owner.
    pub fn seal(&self, owner: &str, secret: &Secret<String>) -> Result<Sealed> {
        self.sealing.seal(owner, secret)
    }

    /// Decrypts what [`Stores::seal`] encrypted for the same owner.
    ///
    /// # Errors
    /// Permission denied if it needs another key; internal if it is corrupt.
    pub fn open(&self, owner: &str, sealed: &Sealed) -> Result<Secret<String>> {
        self.sealing.open(owner, sealed)
    }

    /// Whether stores without credentials are accessed with the machine's identity.
    pub fn allows_ambient_credentials(&self) -> bool {
        self.policy.allow_ambient_credentials
    }

    pub fn policy(&self) -> &StoragePolicy {
        &self.policy
    }

    pub(crate) fn store(&self, spec: &StorageSpec) -> Result<Store> {
        self.cache.get(spec)
    }

    /// Which addresses may be reached.
    pub fn egress(&self) -> EgressPolicy {
        self.policy.egress()
    }

    /// The options of a stored connection, with its secrets decrypted.
    pub fn open_connection(&self, connection: &catalog::Connection) -> Result<StoreOptions> {
        Ok(StoreOptions {
            kind: StoreKind::parse(&connection.storage_type)?,
            secrets: self.open_all(&connection_owner(&connection.name), &connection.secrets)?,
            params: connection.params.clone(),
        })
    }

    pub fn open_all(
        &self,
        owner: &str,
        sealed: &BTreeMap<String, Sealed>,
    ) -> Result<BTreeMap<String, Secret<String>>> {
        sealed
            .iter()
            .map(|(key, value)| Ok((key.clone(), self.sealing.open(&format!("{owner}/{key}"), value)?)))
            .collect()
    }

    /// Looks up a connection, and checks its type.
    ///
    /// # Errors
    /// Not found; invalid input if it has another type.
    pub fn require_connection(
        &self,
        view: &dyn ReadView,
        name: &str,
        kind: impl Into<StoreKind>,
    ) -> Result<catalog::Connection> {
        let needed = kind.into().as_str();
        let connection = catalog::require_connection(view, name)?;
        if connection.storage_type != needed {
            return Err(Error::invalid(format!(
                "connection '{name}' is of type {}, the URL needs {needed}",
                connection.storage_type
            )));
        }
        Ok(connection)
    }

    /// Plans a location in a user's statement. Also returns the stage, if the location names one.
    ///
    /// # Errors
    /// Not found; invalid input for a bad URL or path.
    pub fn plan(
        &self,
        view: &dyn ReadView,
        user: &str,
        location: &LocationRef,
        files: Option<Vec<String>>,
        pattern: Option<String>,
    ) -> Result<(SourcePlan, Option<Stage>)> {
        let (place, path, stage) = match location {
            LocationRef::Stage { name, path } => {
                let stage = catalog::require_stage(view, name)?;
                (stage_location(&stage), path.clone(), Some(stage))
            }
            LocationRef::UserStage { path } => (user_location(view, user)?, path.clone(), None),
            LocationRef::Uri { url, connection } => {
                (self.uri_location(view, url, connection.as_ref())?, String::new(), None)
            }
        };
        let folder_columns = match location {
            LocationRef::Uri { .. } => HivePartitionRoot::BelowBucket,
            LocationRef::Stage { .. } | LocationRef::UserStage { .. } => HivePartitionRoot::BelowStage,
        };
        let source = SourcePlan { place, path, files, pattern, folder_columns: Some(folder_columns) };
        self.resolve(view, &source)?;
        Ok((source, stage))
    }

    fn uri_location(
        &self,
        view: &dyn ReadView,
        url: &str,
        connection: Option<&ConnectionRef>,
    ) -> Result<LocationPlan> {
        let (url, mut secrets) = signatures::extract(url);
        let mut params = BTreeMap::new();
        match connection {
            Some(ConnectionRef::Named { name, .. }) => {
                self.require_connection(view, name, StoreKind::of_uri(&url)?)?;
                // A connection to a web server has no options, so a signed URL can be planned without the connection.
                if secrets.is_empty() {
                    return Ok(LocationPlan::Connection { url, connection: name.clone() });
                }
            }
            Some(ConnectionRef::Inline(options)) => {
                params.clone_from(&options.params);
                secrets.extend(options.secrets.clone());
            }
            None => {}
        }
        let owner = STATEMENT_OWNER.to_owned();
        Ok(LocationPlan::Inline { url, params, secrets: self.seal_all(&owner, &secrets)?, owner })
    }

    /// Rejects a stage that could never be read.
    ///
    /// # Errors
    /// Errors from building its store.
    pub fn check_source(
        &self,
        view: &dyn ReadView,
        stage: &str,
        url: &str,
        source: &StageSource,
    ) -> Result<()> {
        let place = external_location(stage, url, source);
        let plan =
            SourcePlan { place, path: String::new(), files: None, pattern: None, folder_columns: None };
        let source = self.resolve(view, &plan)?;
        source.base.expand()?;
        source.store.check_allowed(&source.prefix)
    }

    /// The store, prefix and identity of a planned source.
    ///
    /// # Errors
    /// Not found if the connection was dropped; denied by the policy; invalid paths.
    pub fn resolve(&self, view: &dyn ReadView, plan: &SourcePlan) -> Result<ResolvedSource> {
        let (url, mut params, owner, sealed) = match &plan.place {
            LocationPlan::Internal(stage) => return self.resolve_internal(stage, plan),
            LocationPlan::User(user) => return self.resolve_internal(user_folder(user, None), plan),
            LocationPlan::LaterUser { user, stage } => {
                return self.resolve_internal(user_folder(user, Some(*stage)), plan);
            }
            LocationPlan::Connection { url, connection } => {
                let connection = self.require_connection(view, connection, StoreKind::of_uri(url)?)?;
                (url, connection.params, connection_owner(&connection.name), connection.secrets)
            }
            LocationPlan::Inline { url, owner, params, secrets } => {
                (url, params.clone(), owner.clone(), secrets.clone())
            }
        };
        let mut secrets = self.open_all(&owner, &sealed)?;
        // A stage that an earlier version created has its signature in its URL.
        let (url, signatures) = signatures::extract(url);
        secrets.extend(signatures);
        let base = Location::parse(&url)?;
        if let Some(azure) = AzureUri::parse(&url) {
            azure.complete(&mut params)?;
        }
        let full = if plan.path.is_empty() { base.clone() } else { base.join(&plan.path)? };
        let identity = base.identity(&params);
        if let Some((password, sealed)) = secrets.get("password").zip(sealed.get("password")) {
            // A stored password gets a new nonce whenever it is set. That of a statement would get one in every run of a task.
            let id = match owner.as_str() {
                STATEMENT_OWNER => {
                    let purpose = format!("password id|{identity}|{}", password.expose());
                    self.sealing.sealing().derive(&purpose).expose().clone()
                }
                _ => sealed.nonce().to_owned(),
            };
            params.insert(sftp::PASSWORD_ID.to_owned(), id);
        }
        let declared = params.remove(ENDPOINT_ALIASES).unwrap_or_default();
        let alias = |endpoint: &str| {
            let mut params = params.clone();
            params.insert("endpoint_url".to_owned(), endpoint.to_owned());
            base.identity(&params)
        };
        let aliases =
            declared.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty()).map(alias).collect();
        let policy = self.source_policy(base.kind());
        let spec = StorageSpec { root: base.store_root(), params, secrets, policy };
        spec.check_untrusted()?;
        let folders_from = plan.folder_columns.map(|from| match from {
            HivePartitionRoot::BelowBucket => 0,
            HivePartitionRoot::BelowStage => base.folder_path().len() as u32,
        });
        Ok(ResolvedSource {
            store: self.cache.get(&spec)?,
            prefix: full.path().to_owned(),
            base,
            identity,
            aliases,
            folders_from,
            spec,
            files: plan.files.clone(),
            pattern: plan.pattern.clone(),
        })
    }

    /// Resolves a source in the cluster's own storage, in the internal stage directory with this name.
    fn resolve_internal(&self, folder: impl std::fmt::Display, plan: &SourcePlan) -> Result<ResolvedSource> {
        let spec = self.warehouse.stage_spec(&folder)?;
        let base = spec.root.clone();
        let full = base.join(&plan.path)?;
        let prefix = full.path().strip_prefix(base.path()).unwrap_or_default().to_owned();
        Ok(ResolvedSource {
            store: self.cache.get(&spec)?,
            prefix,
            // Paths are already relative to the stage.
            base: Location::parse("fs:///")?,
            identity: internal_identity(folder),
            aliases: Vec::new(),
            // Paths begin at the stage's root.
            folders_from: plan.folder_columns.map(|_| 0),
            spec,
            files: plan.files.clone(),
            pattern: plan.pattern.clone(),
        })
    }

    /// Deletes the files of an internal stage.
    ///
    /// # Errors
    /// Storage.
    pub async fn delete_internal_stage(&self, stage: StageId) -> Result<()> {
        self.delete_internal(&stage.to_string()).await
    }

    /// Deletes the files of a user's personal stage.
    ///
    /// # Errors
    /// Storage.
    pub async fn delete_user_stage(&self, user: &accounts::User) -> Result<()> {
        self.delete_internal(&user_folder(&user.name, user.stage)).await
    }

    async fn delete_internal(&self, folder: &str) -> Result<()> {
        let spec = self.warehouse.stage_spec(folder)?;
        let store = self.cache.get(&spec)?;
        let mut files = store.list("", ListOptions::default());
        while let Some(file) = files.next().await {
            store.delete(&file?.path).await?;
        }
        Ok(())
    }
}

/// The directory of a user's personal stage. Other stages are numbered, so the names never collide.
fn user_folder(user: &str, stage: Option<u64>) -> String {
    let name = hex::encode(user);
    match stage {
        Some(stage) => format!("user-{name}-{stage}"),
        None => format!("user-{name}"),
    }
}

fn user_location(view: &dyn ReadView, name: &str) -> Result<LocationPlan> {
    let user = name.to_owned();
    Ok(match accounts::user(view, name)?.and_then(|user| user.stage) {
        Some(stage) => LocationPlan::LaterUser { user, stage },
        None => LocationPlan::User(user),
    })
}

fn stage_location(stage: &Stage) -> LocationPlan {
    match &stage.kind {
        StageKind::Internal => LocationPlan::Internal(stage.id),
        StageKind::External { url, source } => external_location(&stage.name, url, source),
    }
}

pub fn external_location(stage: &str, url: &str, source: &StageSource) -> LocationPlan {
    match source {
        StageSource::Named(connection) => {
            LocationPlan::Connection { url: url.to_owned(), connection: connection.clone() }
        }
        StageSource::Inline { params, secrets, .. } => LocationPlan::Inline {
            url: url.to_owned(),
            owner: stage_owner(stage),
            params: params.clone(),
            secrets: secrets.clone(),
        },
    }
}
