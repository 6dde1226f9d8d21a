//! Access to the tables of external catalogs: their metadata and their files. `tables::catalog` commits rows to them.

mod definition;
mod encryption;
mod last_refresh;
mod scope;
mod storage;

use std::collections::BTreeMap;
use std::sync::Arc;

use iceberg::spec::TableMetadataRef;
use iceberg::{TableRequirement, TableUpdate};
use serde_json::Value;
use stevedore_parser::catalog_options::{CatalogOptions, DEFAULT_LOCATION, SIGNING_REGION};
use stevedore_state::accounts::sponsors::{self, Access, ReferenceKind};
use stevedore_state::external_catalogs::{self, CONNECTION_NAME, ExternalName, Link, secret_owner};
use stevedore_state::jobs::Job;
use stevedore_state::view::ReadView;
use stevedore_state::{accounts, catalog};
use stevedore_storage::{StorageSpec, Store, file_io};
use stevedore_types::clock::{Clock, SystemClock, UnixMillis};
use stevedore_types::diagnostic::Code;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use self::encryption::Encryption;
pub use self::last_refresh::{Drift, LastRefresh};
use crate::committer::options::OPTION_PREFIX;
use crate::committer::{Committer, check_supported};
use crate::rest_client::{Failure, LoadedTable, RestClient};
use crate::stores::Stores;

fn connection_of(
    view: &dyn ReadView,
    params: &BTreeMap<String, String>,
) -> Result<Option<catalog::Connection>> {
    params.get(CONNECTION_NAME).map(|name| catalog::require_connection(view, name)).transpose()
}

/// Builds a client for options that need not be stored.
pub fn connect(
    stores: &Stores,
    view: &dyn ReadView,
    name: &str,
    options: CatalogOptions,
) -> Result<RestClient> {
    let stored = connection_of(view, &options.params)?;
    let connection = stored.map(|stored| stores.open_connection(&stored)).transpose()?;
    let has_tables = |ty| matches!(ty, StoreKind::S3 | StoreKind::Gcs | StoreKind::Azblob);
    if connection.as_ref().is_some_and(|connection| !has_tables(connection.kind)) {
        return Err(Error::invalid("the connection of a catalog must be of type s3, gcs or azblob"));
    }
    if let Some(location) = options.get(DEFAULT_LOCATION) {
        StorageSpec::of_table_uri(location, stores.policy().clone())
            .map_err(|e| e.context("option DEFAULT_LOCATION"))?;
    }
    let signer = storage::signer(&options, connection.as_ref(), stores.policy())?;
    RestClient::new(name, options, connection, signer, stores.egress())
}

/// The client of a stored catalog.
pub fn client(stores: &Stores, view: &dyn ReadView, name: &str) -> Result<Arc<RestClient>> {
    let view = accounts::whole(view);
    let record = external_catalogs::require_catalog(view, name)?;
    if let Some(connection) = record.params.get(CONNECTION_NAME) {
        sponsors::require(
            view,
            &ReferenceKind::CatalogConnection.of(name),
            &Access::Connection(connection.clone()),
        )?;
    }
    let versions = (record.version, connection_of(view, &record.params)?.map_or(0, |of| of.version));
    if let Some(known) = stores.catalogs.0.get(&record.id).filter(|known| known.0 == versions) {
        return Ok(known.1.clone());
    }
    let secrets = stores.open_all(&secret_owner(name), &record.secrets)?;
    let client = Arc::new(connect(stores, view, name, CatalogOptions { params: record.params, secrets })?);
    stores.catalogs.0.retain(|id, (_, known)| *id == record.id || known.name != name);
    stores.catalogs.0.insert(record.id, (versions, client.clone()));
    Ok(client)
}

/// One version of an external table.
#[derive(Clone)]
pub struct ExternalTable {
    pub name: ExternalName,
    client: Arc<RestClient>,
    loaded: Arc<LoadedTable>,
}

impl ExternalTable {
    pub async fn load(client: Arc<RestClient>, name: ExternalName) -> Result<Self> {
        if name.table.contains('.') {
            return Err(Error::not_supported(format!(
                "the dot in the name of external table '{}'",
                name.table
            )));
        }
        Ok(Self { loaded: client.load_table(&name).await?, client, name })
    }

    /// Loads a table that must still have this UUID.
    pub(crate) async fn reload(client: Arc<RestClient>, name: &ExternalName, uuid: Uuid) -> Result<Self> {
        match Self::load(client, name.clone()).await {
            Ok(table) if table.metadata().uuid() == uuid => Ok(table),
            Ok(_) => {
                Err(Error::not_found(format!("table '{name}' was dropped or renamed, and created again"))
                    .diagnosed(Code::MISSING_TABLE))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(Error::not_found(format!("table '{name}' was dropped or renamed"))
                    .diagnosed(Code::MISSING_TABLE))
            }
            Err(error) => Err(error),
        }
    }

    /// A version that was loaded at `since_ms` or later. Its credentials have half of their lifetime left, if the catalog
    /// responds.
    pub async fn recent(
        client: Arc<RestClient>,
        name: &ExternalName,
        uuid: Uuid,
        since_ms: UnixMillis,
    ) -> Result<Self> {
        let known = client.recent.get(&uuid).await.filter(|known| known.loaded_on_ms >= since_ms);
        let known = known.map(|loaded| Self { name: name.clone(), client: client.clone(), loaded });
        let is_within = |table: &Self, divisor| !table.loaded.has_aged(divisor, SystemClock.now_ms());
        if let Some(known) = known.as_ref().filter(|known| is_within(known, 2)) {
            return Ok(known.clone());
        }
        Self::reload(client, name, uuid)
            .await
            .or_else(|error| known.filter(|known| is_within(known, 1)).ok_or(error))
    }

    /// The table that a job loads, if it is external.
    pub async fn of_job(stores: &Stores, view: &dyn ReadView, job: &Job) -> Result<Option<Self>> {
        let link = job.table.map(|table| external_catalogs::link(view, table)).transpose()?.flatten();
        let Some(Link { name, uuid, .. }) = link else { return Ok(None) };
        Self::recent(client(stores, view, &name.catalog)?, &name, uuid, job.created_on_ms).await.map(Some)
    }

    /// Loads the table again, to see a schema that is newer than this version.
    pub async fn refreshed(&self) -> Result<Self> {
        Self::reload(self.client.clone(), &self.name, self.metadata().uuid()).await
    }

    pub fn metadata(&self) -> &TableMetadataRef {
        &self.loaded.metadata
    }

    pub(crate) fn metadata_location(&self) -> &str {
        &self.loaded.metadata_location
    }

    /// The metadata for a worker, without the history that a scan of this snapshot does not need.
    pub async fn metadata_for_scan(&self, snapshot_id: Option<i64>) -> Result<String> {
        let metadata = self.metadata().clone();
        let trim = move || {
            let mut json = serde_json::to_value(&*metadata)?;
            let kept = [metadata.current_snapshot_id(), snapshot_id];
            if let Some(snapshots) = json.get_mut("snapshots").and_then(Value::as_array_mut) {
                snapshots.retain(|snapshot| kept.contains(&snapshot["snapshot-id"].as_i64()));
            }
            let history = ["snapshot-log", "metadata-log", "refs", "statistics", "partition-statistics"];
            json.as_object_mut()
                .into_iter()
                .for_each(|json| json.retain(|name, _| !history.contains(&name.as_str())));
            serde_json::to_string(&json)
        };
        let json = tokio::task::spawn_blocking(trim).await.map_err(|e| e.to_string());
        let json = json.and_then(|json| json.map_err(|e| e.to_string()));
        json.map_err(|e| Error::internal(format!("table metadata cannot be encoded: {e}")))
    }

    pub fn options(&self) -> BTreeMap<String, String> {
        let option = |(key, value): (&String, &String)| {
            Some((key.strip_prefix(OPTION_PREFIX)?.to_owned(), value.clone()))
        };
        self.metadata().properties().iter().filter_map(option).collect()
    }

    pub fn check_writable(&self) -> Result<()> {
        let checked = check_supported(self.metadata()).and_then(|()| self.check_encryption());
        checked.map_err(|error| error.context(format!("table '{}'", self.name)))
    }

    fn check_encryption(&self) -> Result<()> {
        for uri in [self.location(), &self.data_location()] {
            // An invalid location is reported when its store is opened.
            if let Ok(spec) = StorageSpec::of_table_uri(uri, Default::default()) {
                Encryption::of(&self.loaded, uri, spec.root.kind())?;
            }
        }
        Ok(())
    }

    pub fn location(&self) -> &str {
        self.metadata().location().trim_end_matches('/')
    }

    /// The directory for new data files.
    pub fn data_location(&self) -> String {
        match self.metadata().properties().get("write.data.path") {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/data", self.location()),
        }
    }

    /// The store that holds a directory of the table, if the operator's policy allows it.
    pub async fn storage(&self, stores: &Stores, uri: &str) -> Result<(StorageSpec, Store)> {
        let open = async {
            let mut spec = storage::spec_of(&self.client, &self.loaded, uri, stores.policy())?;
            // Unsupported encryption prevents only writes.
            if let Ok(encryption) = Encryption::of(&self.loaded, uri, spec.root.kind()) {
                encryption.apply(&mut spec);
            }
            // Table writers need the region in advance.
            if spec.root.kind() == StoreKind::S3 && !spec.params.contains_key("region") {
                let mut region = self.client.options.get(SIGNING_REGION).map(str::to_owned);
                if region.is_none() && !spec.params.contains_key("endpoint_url") {
                    region = spec.detect_region().await?;
                }
                spec.params.insert("region".to_owned(), region.unwrap_or_else(|| "us-east-1".to_owned()));
            }
            let store = stores.store(&spec)?;
            store.check_allowed(&store.path_of_uri(&format!("{uri}/"))?)?;
            let scope =
                scope::of_table(&self.name.catalog, self.metadata(), (&spec, &store), stores.warehouse());
            Ok((spec.confined(&scope), store.confined(scope)))
        };
        open.await.map_err(|error: Error| error.context(format!("the storage of table '{}'", self.name)))
    }

    /// A committer for the table's files that shares the caches of `shared`.
    pub async fn committer(&self, stores: &Stores, shared: &Committer) -> Result<Committer> {
        Ok(shared.for_external_table(file_io(&self.storage(stores, self.location()).await?.1)))
    }

    /// After a failure, the commit may have been applied, or may be applied later.
    pub(crate) async fn commit(
        &self,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<Self, Failure> {
        let loaded = self.client.commit(&self.name, &self.loaded, requirements, updates).await?;
        Ok(Self { loaded, ..self.clone() })
    }
}
