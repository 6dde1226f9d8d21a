//! Temporary credentials that are replaced while stores use them.
//!
//! All stores of a process whose specs have the same [`RENEWAL_ID`] share the newest credentials.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, LazyLock, Weak};

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use object_store::azure::AzureCredential;
use object_store::gcp::GcpCredential;
use parking_lot::Mutex;

use crate::StorageSpec;

/// The parameter that marks the credentials of a spec as renewable.
pub const RENEWAL_ID: &str = "renewal_id";
/// The parameter that orders the credentials of one [`RENEWAL_ID`]: when they were issued.
pub const ISSUED_ON_MS: &str = "issued_on_ms";
/// The secret with an OAuth2 access token for Google Cloud Storage. Only renewable specs have it.
pub const ACCESS_TOKEN: &str = "access_token";

type Newest = Mutex<StorageSpec>;

static IN_USE: LazyLock<Mutex<HashMap<String, Weak<Newest>>>> = LazyLock::new(Mutex::default);

fn keep_newer(newest: &Newest, spec: &StorageSpec) {
    let issued = |spec: &StorageSpec| spec.value(ISSUED_ON_MS).and_then(|ms| ms.parse::<i64>().ok());
    let mut newest = newest.lock();
    if issued(spec) > issued(&newest) {
        newest.clone_from(spec);
    }
}

/// Gives the spec's credentials to the stores that use older ones.
pub fn renew(spec: &StorageSpec) {
    let newest = spec.value(RENEWAL_ID).and_then(|id| IN_USE.lock().get(&id)?.upgrade());
    newest.inspect(|newest| keep_newer(newest, spec));
}

struct Renewable<T> {
    newest: Arc<Newest>,
    convert: fn(&StorageSpec) -> T,
}

impl<T> fmt::Debug for Renewable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Renewable")
    }
}

#[async_trait]
impl<T: Send + Sync> CredentialProvider for Renewable<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        Ok(Arc::new((self.convert)(&self.newest.lock())))
    }
}

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

fn provider<T: Send + Sync + 'static>(
    spec: &StorageSpec,
    convert: fn(&StorageSpec) -> T,
) -> Option<Provider<T>> {
    let id = spec.value(RENEWAL_ID)?;
    let mut in_use = IN_USE.lock();
    in_use.retain(|_, newest| newest.strong_count() > 0);
    let newest =
        in_use.get(&id).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Mutex::new(spec.clone())));
    keep_newer(&newest, spec);
    in_use.insert(id, Arc::downgrade(&newest));
    Some(Arc::new(Renewable { newest, convert }))
}

pub(super) fn aws(spec: &StorageSpec) -> Option<Provider<AwsCredential>> {
    provider(spec, |spec| AwsCredential {
        key_id: spec.value("access_key_id").unwrap_or_default(),
        secret_key: spec.value("secret_access_key").unwrap_or_default(),
        token: spec.value("session_token"),
    })
}

pub(super) fn google(spec: &StorageSpec) -> Option<Provider<GcpCredential>> {
    provider(spec, |spec| GcpCredential { bearer: spec.value(ACCESS_TOKEN).unwrap_or_default() })
}

pub(super) fn azure(spec: &StorageSpec) -> Option<Provider<AzureCredential>> {
    provider(spec, |spec| {
        let token = spec.value("sas_token").unwrap_or_default();
        let decode = |text| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
        let pairs = token.trim_start_matches('?').split('&').filter_map(|pair| pair.split_once('='));
        AzureCredential::SASToken(pairs.map(|(name, value)| (decode(name), decode(value))).collect())
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::location::Location;
    use stevedore_types::secret::Secret;

    use super::*;
    use crate::StoragePolicy;

    fn spec(id: &str, issued_on_ms: i64, (name, secret): (&str, &str)) -> StorageSpec {
        let mut spec = StorageSpec::new(Location::memory(), StoragePolicy::default());
        spec.params =
            [(RENEWAL_ID.into(), id.into()), (ISSUED_ON_MS.into(), issued_on_ms.to_string())].into();
        spec.secrets = [(name.to_owned(), Secret::new(secret.to_owned()))].into();
        spec
    }

    #[tokio::test]
    async fn a_store_uses_the_newest_credentials_of_its_own_id() {
        let token = |id, issued_on_ms, token| spec(id, issued_on_ms, (ACCESS_TOKEN, token));
        let provider = google(&token("a", 1, "first")).unwrap();
        for renewed in [token("a", 3, "third"), token("a", 2, "second"), token("b", 4, "other")] {
            renew(&renewed);
        }
        assert_eq!(provider.get_credential().await.unwrap().bearer, "third");
    }

    #[tokio::test]
    async fn a_signature_keeps_its_plus_signs() {
        let provider = azure(&spec("c", 1, ("sas_token", "?sv=1&sig=a+b%2Bc%3D"))).unwrap();
        let pairs = [("sv", "1"), ("sig", "a+b+c=")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(*provider.get_credential().await.unwrap(), AzureCredential::SASToken(pairs.into()));
    }
}
