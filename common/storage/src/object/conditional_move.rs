//! Moves one version of an object, and never a later one: copies it, verifies the copy, and then deletes it.
//!
//! Some stores ignore the conditions of a copy, so the result is checked with HEAD requests. After a crash, the next attempt
//! recognizes the copy, and only deletes.

use http::HeaderMap;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};

use super::api::Api;
use super::bucket_client::Header;
use super::{ObjectBackend, STREAMED_FILES, conditional_delete};
use crate::PinnedFile;
use crate::backend::Backend;
use crate::destination::Destination;

const COMPARED_BYTES: u64 = 4 << 20;
const ENCRYPTION: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const STORAGE_CLASS: &str = "x-amz-storage-class";
const TAG_COUNT: &str = "x-amz-tagging-count";

/// `version` is the one that a HEAD has just returned. Returns false if it was replaced before it could be copied.
pub(super) async fn move_version(
    backend: &ObjectBackend,
    path: &str,
    version: &FileVersion,
    destination: &Destination,
) -> Result<bool> {
    let file = FileEntry { path: path.to_owned(), version: version.clone() };
    for to in destination.candidates() {
        let (mut existing, attributes) =
            tokio::try_join!(backend.find_complete(to), s3_attributes(backend, path))?;
        if existing.is_none() && !copy_conditionally(backend, &file, to, &attributes).await? {
            match tokio::try_join!(backend.find(path), backend.find_complete(to))? {
                (None, _) => return Ok(true),
                (Some(current), _) if current.version != *version => return Ok(false),
                // The response to the copy was lost, or someone else has just taken the name.
                (_, Some(found)) => existing = Some(found),
                // Both conditions hold, so the store does not support them, or the file is too large for one request.
                (_, None) => copy_plainly(backend, path, to, &attributes).await?,
            }
        }
        let Some(existing) = existing else { return verify_and_delete(backend, &file, to).await };
        if is_earlier_copy(backend, &existing, &file).await? {
            return conditional_delete::delete(backend, path, version).await.map(|()| true);
        }
    }
    Err(destination.taken_error())
}

/// The store has just acknowledged the copy.
async fn verify_and_delete(backend: &ObjectBackend, file: &FileEntry, to: &str) -> Result<bool> {
    if backend.copies_later {
        backend.find_complete(to).await?;
    }
    match tokio::try_join!(backend.find(&file.path), backend.find(to))? {
        (_, None) => Err(unverified(backend, file, to)),
        (None, Some(_)) => Ok(true),
        (Some(current), Some(copy)) if current.version != file.version => {
            let is_of_later_version = has_same_content(backend, &copy, &current).await?;
            if is_of_later_version {
                conditional_delete::delete(backend, to, &copy.version).await?;
            }
            Ok(!is_of_later_version)
        }
        // ETags are not compared: they differ under SSE-KMS, on Azure, and after a multipart upload.
        (Some(_), Some(copy)) if copy.version.size != file.version.size => {
            conditional_delete::delete(backend, to, &copy.version).await?;
            Err(unverified(backend, file, to))
        }
        (Some(_), Some(_)) => {
            conditional_delete::delete(backend, &file.path, &file.version).await.map(|()| true)
        }
    }
}

/// The headers of an object that a copy would lose. Empty for other stores, and under a customer's key.
async fn s3_attributes(backend: &ObjectBackend, path: &str) -> Result<HeaderMap> {
    let (Some(bucket), Some(of_connection)) = (&backend.bucket, &backend.copy_headers) else {
        return Ok(HeaderMap::new());
    };
    if !matches!(bucket.api, Api::S3 { .. }) {
        return Ok(HeaderMap::new());
    }
    let mut headers = bucket.head(backend.path(path)?.as_ref()).await?.unwrap_or_default();
    // The connection's encryption wins, and the bucket's default is at least as strong as a plain one.
    if !of_connection.is_empty() || !headers.contains_key(KMS_KEY) {
        headers.remove(ENCRYPTION);
        headers.remove(KMS_KEY);
    }
    Ok(headers)
}

async fn copy_conditionally(
    backend: &ObjectBackend,
    file: &FileEntry,
    to: &str,
    attributes: &HeaderMap,
) -> Result<bool> {
    let (Some(bucket), Some(encryption)) = (&backend.bucket, &backend.copy_headers) else { return Ok(false) };
    let repeated = |name: &'static str| Some((name, attributes.get(name)?.to_str().ok()?.to_owned()));
    let headers: Vec<Header> = [ENCRYPTION, KMS_KEY, STORAGE_CLASS]
        .into_iter()
        .filter_map(repeated)
        .chain(encryption.clone())
        .collect();
    bucket
        .copy_version(backend.path(&file.path)?.as_ref(), &file.version, backend.path(to)?.as_ref(), &headers)
        .await
}

/// Such a copy gets the encryption of the connection or the bucket, and above 5 GB no tags. It is undone if that loses either.
async fn copy_plainly(backend: &ObjectBackend, from: &str, to: &str, attributes: &HeaderMap) -> Result<()> {
    backend.copy(from, to).await?;
    for (name, what, hint) in [
        (KMS_KEY, "KMS key", "set SSE_KMS_KEY_ID of the connection to that key"),
        (TAG_COUNT, "tags", "remove its tags, or move it with another tool"),
    ] {
        if let Some(value) = attributes.get(name).filter(|value| *value != "0")
            && s3_attributes(backend, to).await?.get(name) != Some(value)
        {
            backend.delete(to).await?;
            return Err(Error::not_supported(format!("moving '{from}' with its {what}")).hint(hint));
        }
    }
    Ok(())
}

fn unverified(backend: &ObjectBackend, file: &FileEntry, to: &str) -> Error {
    let place = &backend.label.place;
    Error::storage(format!("'{to}' in {place} is not a complete copy of '{}'", file.path)).retryable(true)
}

/// An object that is older than the file is an earlier delivery, even if it has the same content.
async fn is_earlier_copy(backend: &ObjectBackend, existing: &FileEntry, file: &FileEntry) -> Result<bool> {
    if existing.version.last_modified_ms < file.version.last_modified_ms {
        return Ok(false);
    }
    has_same_content(backend, existing, file).await
}

/// Compares the bytes, because an ETag may only look like a hash.
async fn has_same_content(backend: &ObjectBackend, a: &FileEntry, b: &FileEntry) -> Result<bool> {
    let size = a.version.size;
    if size != b.version.size {
        return Ok(false);
    }
    let _permit = STREAMED_FILES.acquire().await;
    let a = open(backend, a).await?;
    let b = open(backend, b).await?;
    for start in (0..size).step_by(COMPARED_BYTES as usize) {
        let range = start..size.min(start + COMPARED_BYTES);
        let (of_a, of_b) = tokio::try_join!(a.read_range(range.clone()), b.read_range(range))?;
        if of_a != of_b {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn open(backend: &ObjectBackend, file: &FileEntry) -> Result<PinnedFile> {
    Ok(PinnedFile::new(backend.open(&file.path, &file.version).await?, &file.path, file.version.clone()))
}
