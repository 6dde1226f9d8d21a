//! Wraps a cloud store of `object_store`, also for callers that use it directly: deletes with plain DELETE requests, aborts
//! uploads that are dropped unfinished, and explains why a write failed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartId, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use parking_lot::Mutex;
use stevedore_types::{Error, ErrorKind};

use super::api::Api;
use super::bucket_client::BucketClient;
use crate::error_chain::carried;
use crate::failure::{NO_SUCH_UPLOAD, response_of};
use crate::service::Service;

const DELETES_IN_FLIGHT: usize = 8;

pub(super) struct CloudStore {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) uploads: Arc<dyn MultipartStore>,
    pub(super) bucket: Arc<BucketClient>,
}

impl fmt::Display for CloudStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.bucket.label.place)
    }
}

impl fmt::Debug for CloudStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Explains a denial or a lost upload. Other errors keep their type, because callers match on it.
fn explain_write(bucket: &BucketClient, error: object_store::Error, path: &Path) -> object_store::Error {
    let explained = bucket.label.describe(&error, path.as_ref());
    let code = response_of(Service::General, &error).map(|response| response.code).unwrap_or_default();
    if explained.kind() != ErrorKind::PermissionDenied {
        return if code == NO_SUCH_UPLOAD { carried(explained) } else { error };
    }
    // S3 does not report which condition of a policy has failed.
    let keys_hint = bucket.label.keys_hint();
    if matches!(bucket.api, Api::S3 { credentials: Some(_), .. })
        && code == "AccessDenied"
        && explained.hint_text() == Some(&keys_hint)
    {
        return carried(explained.hint(format!(
            "{keys_hint}; if the bucket's policy demands encryption, set SSE_TYPE = 'AES256' or SSE_KMS_KEY_ID"
        )));
    }
    carried(explained)
}

#[async_trait]
impl ObjectStore for CloudStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.store.put_opts(path, payload, options).await.map_err(|e| explain_write(&self.bucket, e, path))
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        if options != PutMultipartOptions::default() {
            return Err(carried(Error::not_supported("tags and attributes of multipart uploads")));
        }
        let (store, bucket) = (Arc::clone(&self.uploads), Arc::clone(&self.bucket));
        let id = store.create_multipart(path).await.map_err(|e| explain_write(&bucket, e, path))?;
        let target = Arc::new(Target { store, bucket, path: path.clone(), id, parts: Mutex::default() });
        Ok(Box::new(Upload { target, started_parts: 0, has_ended: false }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.store.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let bucket = Arc::clone(&self.bucket);
        let delete = move |path: Path| {
            let bucket = Arc::clone(&bucket);
            async move { bucket.delete(path.as_ref()).await.map(|()| path).map_err(carried) }
        };
        paths.map_ok(delete).try_buffered(DELETES_IN_FLIGHT).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}

/// Uses the low-level API, because the library's own upload sends the KMS headers when it aborts, which S3 rejects.
struct Upload {
    target: Arc<Target>,
    started_parts: usize,
    has_ended: bool,
}

struct Target {
    store: Arc<dyn MultipartStore>,
    bucket: Arc<BucketClient>,
    path: Path,
    id: MultipartId,
    parts: Mutex<BTreeMap<usize, PartId>>,
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Upload").field(&self.target.path).finish()
    }
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (target, index) = (Arc::clone(&self.target), self.started_parts);
        self.started_parts += 1;
        Box::pin(async move {
            let Target { store, bucket, path, id, parts } = &*target;
            let part =
                store.put_part(path, id, index, data).await.map_err(|e| explain_write(bucket, e, path))?;
            parts.lock().insert(index, part);
            Ok(())
        })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let Target { store, bucket, path, id, parts } = &*self.target;
        let parts: Vec<PartId> = parts.lock().values().cloned().collect();
        if parts.len() != self.started_parts {
            return Err(carried(Error::internal(format!("a part of '{path}' was not uploaded"))));
        }
        let completed = store.complete_multipart(path, id, parts).await;
        self.has_ended = completed.is_ok();
        completed.map_err(|e| explain_write(bucket, e, path))
    }

    async fn abort(&mut self) -> Result<()> {
        self.has_ended = true;
        self.target.store.abort_multipart(&self.target.path, &self.target.id).await
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.has_ended, tokio::runtime::Handle::try_current()) {
            let target = Arc::clone(&self.target);
            // If this fails too, the job's cleanup or the bucket's lifecycle rule removes the parts.
            runtime.spawn(async move { target.store.abort_multipart(&target.path, &target.id).await });
        }
    }
}
