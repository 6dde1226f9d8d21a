//! Moves one version of an object, and never a later one: copies it, verifies the copy, and then deletes it.
//!
//! Some stores ignore the conditions of a copy, so the result is checked with HEAD requests. After a crash, the next attempt
//! recognizes the copy, and only deletes.

use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};

use super::{ObjectBackend, STREAMED_FILES, conditional_delete};
use crate::PinnedFile;
use crate::backend::Backend;
use crate::destination::Destination;

const COMPARED_BYTES: u64 = 4 << 20;

/// `version` is the one that a HEAD has just returned. Returns false if it was replaced before it could be copied.
pub(super) async fn move_version(
    backend: &ObjectBackend,
    path: &str,
    version: &FileVersion,
    destination: &Destination,
) -> Result<bool> {
    let file = FileEntry { path: path.to_owned(), version: version.clone() };
    for to in destination.candidates() {
        let mut existing = backend.find(to).await?;
        if existing.is_none() && !copy_conditionally(backend, &file, to).await? {
            match tokio::try_join!(backend.find(path), backend.find(to))? {
                (None, _) => return Ok(true),
                (Some(current), _) if current.version != *version => return Ok(false),
                // The response to the copy was lost, or someone else has just taken the name.
                (_, Some(found)) => existing = Some(found),
                // Both conditions hold, so the store does not support them, or the file is too large for one request.
                (_, None) => backend.copy(path, to).await?,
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
        backend.wait_for_copy(&file.path, to, file.version.size).await?;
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

async fn copy_conditionally(backend: &ObjectBackend, file: &FileEntry, to: &str) -> Result<bool> {
    let (Some(bucket), Some(encryption)) = (&backend.bucket, &backend.copy_headers) else { return Ok(false) };
    bucket
        .copy_version(
            backend.path(&file.path)?.as_ref(),
            &file.version,
            backend.path(to)?.as_ref(),
            encryption,
        )
        .await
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

async fn has_same_content(backend: &ObjectBackend, a: &FileEntry, b: &FileEntry) -> Result<bool> {
    let size = a.version.size;
    if size != b.version.size {
        return Ok(false);
    }
    if a.version.etag_if_hash().is_some_and(|hash| b.version.etag_if_hash() == Some(hash)) {
        return Ok(true);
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
