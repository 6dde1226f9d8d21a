//! Deletes one version of an object, and never a later one.
//!
//! Some stores ignore the condition. So a request is repeated only after a HEAD has shown that the version is still there.

use std::sync::atomic::Ordering;
use std::time::Instant;

use stevedore_types::error::Result;
use stevedore_types::file_identity::FileVersion;

use super::ObjectBackend;
use super::api::Api;
use super::bucket_client::Deletion;
use crate::backend::Backend;
use crate::retry::{Attempts, Failure};

/// The header that limits a DELETE to a version. An S3 version id is not used: deleting by id would destroy the version, and
/// make the previous one current again.
fn condition(api: &Api, version: &FileVersion) -> Option<(&'static str, String)> {
    match api {
        Api::Google { .. } => Some(("x-goog-if-generation-match", version.version.clone()?)),
        Api::S3 { .. } | Api::Azure { .. } => Some(("if-match", format!("\"{}\"", version.etag.as_ref()?))),
    }
}

/// Returns once `version`, which a HEAD has just returned, is no longer the current one.
pub(super) async fn delete(backend: &ObjectBackend, path: &str, version: &FileVersion) -> Result<()> {
    let Some(bucket) = &backend.bucket else { return backend.delete(path).await };
    let key = backend.path(path)?;
    let mut condition =
        condition(&bucket.api, version).filter(|_| !backend.refuses_conditions.load(Ordering::Relaxed));
    let (started, mut attempts, mut is_unsupported) = (Instant::now(), Attempts::default(), false);
    loop {
        match bucket.delete_once(key.as_ref(), condition.as_ref()).await? {
            Deletion::Done => {
                backend.refuses_conditions.fetch_or(is_unsupported, Ordering::Relaxed);
                return Ok(());
            }
            // If the version is still there, the store does not evaluate the condition correctly.
            Deletion::ConditionFailed => condition = None,
            Deletion::ConditionUnsupported => (condition, is_unsupported) = (None, true),
            Deletion::Unknown(error) => {
                tokio::time::sleep(attempts.pause(Failure::Broken, started.elapsed()).ok_or(error)?).await;
            }
        }
        if backend.find(path).await?.is_none_or(|now| now.version != *version) {
            return Ok(());
        }
    }
}
