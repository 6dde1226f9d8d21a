//! Signs requests to other services of a cloud with the credentials of a store.

use bytes::Bytes;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;
use object_store::gcp::GcpCredentialProvider;
use stevedore_types::error::{Error, Result};
use stevedore_types::store_kind::StoreKind;

use super::api::Api;
use crate::StorageSpec;
use crate::error_chain::{find_source, root_cause};

pub struct RequestSigner(Scheme);

enum Scheme {
    Aws { credentials: AwsCredentialProvider, service: String, region: String },
    Google(GcpCredentialProvider),
}

impl RequestSigner {
    /// Signs for an AWS `service` in the region of an S3 spec, or with the token of a GCS spec. The bucket is not used.
    /// Returns `None` if the spec has no credentials.
    ///
    /// # Errors
    /// Invalid parameters.
    pub fn new(spec: &StorageSpec, service: &str) -> Result<Option<Self>> {
        let is_google = spec.root.kind() == StoreKind::Gcs;
        let backend = if is_google { super::gcs(spec)? } else { super::s3(spec)? };
        Ok(backend.bucket.and_then(|bucket| match &bucket.api {
            Api::S3 { credentials, region, .. } => {
                let (credentials, service, region) =
                    (credentials.clone()?, service.to_owned(), region.clone());
                Some(Self(Scheme::Aws { credentials, service, region }))
            }
            Api::Google { credentials } => Some(Self(Scheme::Google(credentials.clone()?))),
            Api::Azure { .. } => None,
        }))
    }

    /// Adds the headers that authenticate a request.
    ///
    /// # Errors
    /// Permission denied if no credentials can be obtained; unavailable if that is temporary.
    pub async fn sign(&self, request: &mut http::Request<Bytes>) -> Result<()> {
        let failed = |e: object_store::Error| match find_source::<Error>(&e) {
            Some(error) if error.is_retryable() => error.clone(),
            _ => Error::denied(format!("cannot obtain credentials: {}", root_cause(&e))).retryable(true),
        };
        match &self.0 {
            Scheme::Aws { credentials, service, region } => {
                let credential = credentials.get_credential().await.map_err(failed)?;
                let mut signed: HttpRequest = request.clone().map(Into::into);
                AwsAuthorizer::new(&credential, service, region).try_authorize(&mut signed, None)?;
                *request.headers_mut() = signed.into_parts().0.headers;
            }
            Scheme::Google(credentials) => {
                let bearer = format!("Bearer {}", credentials.get_credential().await.map_err(failed)?.bearer);
                request
                    .headers_mut()
                    .extend(HeaderValue::try_from(bearer).map(|value| (AUTHORIZATION, value)));
            }
        }
        Ok(())
    }
}
