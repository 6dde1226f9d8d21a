//! Temporary credentials for the directory of one table, which the Iceberg REST catalog gives to other engines.
//!
//! They derive from the warehouse's own credentials and can never do more than those. Property names are those of Iceberg's
//! `FileIO` implementations.

mod azure;
mod google;
mod s3;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use parking_lot::Mutex;
use stevedore_types::error::{Error, Result};
use stevedore_types::secret::Secret;

use super::api::Api;
use super::bucket_client::BucketClient;
use super::identity;
use crate::{StorageSpec, Warehouse};

/// Some clients never renew, so credentials are reused only during this fraction of their lifetime.
const REUSED_PART: i32 = 10;

#[derive(Debug)]
pub struct VendedCredentials {
    pub properties: Secret<BTreeMap<String, String>>,
    /// The property that tells Java clients where to renew them.
    pub refresh_property: &'static str,
    reused_until: DateTime<Utc>,
}

impl VendedCredentials {
    fn new<K: Into<String>>(
        properties: Vec<(K, String)>,
        expires: DateTime<Utc>,
        refresh_property: &'static str,
    ) -> Self {
        let now = Utc::now();
        let properties = properties.into_iter().map(|(key, value)| (key.into(), value)).collect();
        Self {
            properties: Secret::new(properties),
            refresh_property,
            reused_until: now + (expires - now) / REUSED_PART,
        }
    }
}

/// What credentials are for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Scope {
    /// The path of the table's directory in the bucket, without a trailing slash.
    directory: String,
    may_write: bool,
}

pub struct CredentialVendor {
    warehouse: Warehouse,
    bucket: Arc<BucketClient>,
    role_arn: String,
    recent: Mutex<HashMap<Scope, Arc<VendedCredentials>>>,
}

impl std::fmt::Debug for CredentialVendor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("CredentialVendor").field(&self.bucket.label.place).finish()
    }
}

impl CredentialVendor {
    /// `role_arn` is the role that is assumed for S3.
    ///
    /// # Errors
    /// Invalid input if the warehouse's store or credentials cannot issue temporary credentials.
    pub fn new(warehouse: &Warehouse, role_arn: Option<String>) -> Result<Self> {
        let spec = warehouse.spec();
        let unable = |why: &str| Err(Error::invalid(format!("credentials cannot be vended: {why}")));
        let bucket = warehouse.store().object.as_ref().and_then(|object| object.bucket.clone());
        let Some(bucket) = bucket else { return unable("the warehouse is not on S3, GCS or Azure") };
        match &bucket.api {
            Api::S3 { credentials: None, .. }
            | Api::Azure { credentials: None, .. }
            | Api::Google { credentials: None } => return unable("the warehouse is accessed anonymously"),
            Api::S3 { .. } if spec.value("master_key").is_some() => {
                return unable("clients would need the warehouse's master_key");
            }
            Api::S3 { .. } if role_arn.is_none() && identity::is_at_provider(spec) => {
                return unable("on AWS, vending_role_arn is required");
            }
            Api::Azure { .. } if spec.value("sas_token").is_some() => {
                return unable("a SAS token cannot sign other tokens");
            }
            // The library signs requests with a key itself, and so has no access token to exchange.
            Api::Google { .. } if spec.value("credential").is_some() => {
                return unable("on GCS, the warehouse must use the machine's identity instead of a key");
            }
            Api::Azure { .. } | Api::Google { .. } if role_arn.is_some() => {
                return unable("vending_role_arn applies only to S3");
            }
            _ => {}
        }
        // MinIO and similar stores ignore the role, but the request must have one.
        let role_arn = role_arn.unwrap_or_else(|| "arn:aws:iam::000000000000:role/stevedore".to_owned());
        Ok(Self { warehouse: warehouse.clone(), bucket, role_arn, recent: Mutex::default() })
    }

    /// Returns credentials for the table at this location.
    ///
    /// # Errors
    /// Those of the token service; invalid input for a location outside the warehouse.
    pub async fn vend(&self, table_location: &str, may_write: bool) -> Result<Arc<VendedCredentials>> {
        let store = self.warehouse.store();
        let directory = store.full_path(&store.path_of_uri(table_location.trim_end_matches('/'))?)?;
        let scope = Scope { directory, may_write };
        let is_recent = |credentials: &Arc<VendedCredentials>| credentials.reused_until > Utc::now();
        if let Some(recent) = self.recent.lock().get(&scope).filter(|recent| is_recent(recent)) {
            return Ok(Arc::clone(recent));
        }
        let vended = Arc::new(self.issue(&scope).await.map_err(|e| e.context("vending credentials"))?);
        let mut recent = self.recent.lock();
        recent.retain(|_, credentials| is_recent(credentials));
        recent.insert(scope, Arc::clone(&vended));
        Ok(vended)
    }

    async fn issue(&self, scope: &Scope) -> Result<VendedCredentials> {
        let (spec, bucket): (&StorageSpec, _) = (self.warehouse.spec(), &*self.bucket);
        match &bucket.api {
            Api::S3 { credentials: Some(own), region, .. } => {
                s3::vend(spec, own, (&self.role_arn, region), scope).await
            }
            Api::Azure { account, .. } => azure::vend(spec, bucket, account, scope).await,
            Api::Google { credentials: Some(own) } => google::vend(spec, bucket, own, scope).await,
            _ => Err(Error::internal("an anonymous store cannot vend credentials")),
        }
    }
}
