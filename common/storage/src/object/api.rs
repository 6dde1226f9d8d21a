//! Signs requests to a cloud provider with the credentials of a connection.

use http::HeaderValue;
use http::header::AUTHORIZATION;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::HttpRequest;
use object_store::gcp::GcpCredentialProvider;
use stevedore_types::error::Result;

use super::{azblob, gcs, s3};
use crate::StorageSpec;
use crate::egress::PolicyConnector;
use crate::failure::StoreLabel;

/// The API of a provider, with its credentials unless access is anonymous.
pub(crate) enum Api {
    S3 { credentials: Option<AwsCredentialProvider>, region: String, requester_pays: bool },
    Azure { credentials: Option<AzureCredentialProvider>, account: String },
    Google { credentials: Option<GcpCredentialProvider> },
}

impl Api {
    /// `region` overrides that of the connection.
    pub(crate) fn aws(spec: &StorageSpec, region: Option<&str>, label: &StoreLabel) -> Result<Self> {
        let configured = spec.value("region");
        let region = region.or(configured.as_deref()).unwrap_or(s3::DEFAULT_REGION);
        s3::check_region(region)?;
        let (credentials, _) = s3::credentials(spec, region, label)?;
        Ok(Self::S3 { credentials, region: region.to_owned(), requester_pays: false })
    }

    pub(crate) fn azure(spec: &StorageSpec, label: &StoreLabel) -> Result<Self> {
        Ok(Self::Azure {
            account: azblob::account(spec, &label.place)?,
            credentials: azblob::credentials(spec, label)?,
        })
    }

    pub(crate) fn google(spec: &StorageSpec, label: &StoreLabel) -> Result<Self> {
        Ok(gcs::build(spec, gcs::ENDPOINT, &PolicyConnector::new(spec.policy.egress()), label)?.1)
    }

    pub(crate) async fn authorize(
        &self,
        request: &mut HttpRequest,
        aws_service: &str,
    ) -> object_store::Result<()> {
        match self {
            Self::S3 { credentials: Some(credentials), region, requester_pays } => {
                AwsAuthorizer::new(&*credentials.get_credential().await?, aws_service, region)
                    .with_request_payer(*requester_pays)
                    .try_authorize(request, None)?;
            }
            Self::Azure { credentials: Some(credentials), account } => {
                AzureAuthorizer::new(&*credentials.get_credential().await?, account)
                    .try_authorize(request)?;
            }
            Self::Google { credentials: Some(credentials) } => {
                let bearer = format!("Bearer {}", credentials.get_credential().await?.bearer);
                request
                    .headers_mut()
                    .extend(HeaderValue::try_from(bearer).map(|value| (AUTHORIZATION, value)));
            }
            Self::S3 { .. } | Self::Azure { .. } | Self::Google { .. } => {}
        }
        Ok(())
    }
}
