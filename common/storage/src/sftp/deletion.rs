//! Deletes or moves one version of a file, and never a later one.
//!
//! SFTP has no conditional delete. As with a local file, the file is renamed to a hidden name, where no delivery can replace it,
//! and then removed or renamed back. The hidden name depends only on the path and version, so the next attempt finds it after a crash.
//!
//! A server on an object store renames by copying, which changes the modification time. There, the version is checked before
//! the rename, and the renamed file must have the same size, beginning and end.

use bytes::Bytes;
use sha2::{Digest, Sha256};
use stevedore_types::Result;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::{directory_of, split_directory};
use uuid::Uuid;

use super::session::{Session, if_exists};
use crate::destination::{Destination, with_suffix};
use crate::list::UNFINISHED;

const END_BYTES: u64 = 32 << 10;

/// The first and the last bytes of a file.
type Ends = (Bytes, Bytes);

/// Returns false if the file has another version, and is kept.
pub(super) async fn remove(session: &Session, file: &FileEntry, to: Option<&Destination>) -> Result<bool> {
    // Another version is not renamed, because that could change its time.
    let current = if_exists(session.version(&file.path).await)?;
    if current.is_none_or(|current| !current.same_content(&file.version)) {
        resume(session, file, to).await?;
        return Ok(if_exists(session.attributes(&file.path).await)?.is_none());
    }
    if let Some(to) = to {
        session.create_directories(directory_of(&to.path)).await?;
    }
    let ends = read_ends(session, file).await?;
    match session.rename(&file.path, &hidden_path(file)).await {
        Ok(()) => remove_or_rename_back(session, file, ends, to).await,
        Err(error) if error.is_retryable() => Err(error),
        // An earlier attempt has renamed it, or the account may not rename files.
        Err(error) => {
            resume(session, file, to).await?;
            match if_exists(session.version(&file.path).await)? {
                Some(current) if current.same_content(&file.version) => Err(error.hint(
                    "allow the user to rename files, so that PURGE cannot delete a new file of the same name",
                )),
                Some(_) => Ok(false),
                None => Ok(true),
            }
        }
    }
}

/// Finishes a [`remove`] that was interrupted, if there was one.
pub(super) async fn resume(session: &Session, file: &FileEntry, to: Option<&Destination>) -> Result<()> {
    match session.attributes(&hidden_path(file)).await {
        Ok(_) => remove_or_rename_back(session, file, None, to).await.map(drop),
        Err(error) if error.is_retryable() => Err(error),
        // It does not exist, or the server forbids hidden names.
        Err(_) => Ok(()),
    }
}

/// `None` if the file has changed, or may not be read.
async fn read_ends(session: &Session, file: &FileEntry) -> Result<Option<Ends>> {
    let size = file.version.size;
    let first_end = size.min(END_BYTES);
    let last_start = size.saturating_sub(END_BYTES).max(first_end);
    match tokio::try_join!(session.read(file, 0..first_end), session.read(file, last_start..size)) {
        Err(error) if session.is_broken() => Err(error),
        ends => Ok(ends.ok()),
    }
}

fn hidden_path(file: &FileEntry) -> String {
    let (directory, name) = split_directory(&file.path);
    let digest = Sha256::digest(format!("{name}/{}/{}", file.version.size, file.version.last_modified_ms));
    format!("{directory}{UNFINISHED}purge-{}", hex::encode(&digest[..16]))
}

/// `ends` are those of `version`, from before the rename.
async fn check_and_remove(
    session: &Session,
    path: &str,
    version: &FileVersion,
    ends: Option<Ends>,
    to: Option<&Destination>,
) -> Result<bool> {
    let Some(current) = if_exists(session.version(path).await)? else { return Ok(true) };
    if !current.same_content(version) {
        let renamed = FileEntry { path: path.to_owned(), version: current };
        let may_be_copy = ends.is_some() && renamed.version.size == version.size;
        if !may_be_copy || read_ends(session, &renamed).await? != ends {
            return Ok(false);
        }
    }
    match to {
        Some(to) => rename_to_first_free(session, path, to).await?,
        None => session.remove(path).await?,
    }
    Ok(true)
}

async fn rename_to_first_free(session: &Session, path: &str, destination: &Destination) -> Result<()> {
    for to in destination.candidates() {
        // The protocol forbids a rename to replace a file, but not all servers comply.
        if if_exists(session.attributes(to).await)?.is_none() {
            let renamed = session.rename(path, to).await;
            return renamed.map_err(|error| error.context(format!("moving to '{}'", session.url(to))));
        }
    }
    Err(destination.taken_error())
}

async fn remove_or_rename_back(
    session: &Session,
    file: &FileEntry,
    ends: Option<Ends>,
    to: Option<&Destination>,
) -> Result<bool> {
    let hidden = hidden_path(file);
    let removed = check_and_remove(session, &hidden, &file.version, ends, to).await;
    if matches!(removed, Ok(true)) {
        return removed;
    }
    if if_exists(session.attributes(&file.path).await)?.is_none() {
        session.rename(&hidden, &file.path).await?;
    } else if removed.is_ok() {
        let kept = with_suffix(&file.path, &format!("{:08x}", Uuid::new_v4().as_fields().0));
        tracing::warn!(
            file = session.url(&kept),
            "two files of one name arrived during PURGE; the first was renamed"
        );
        session.rename(&hidden, &kept).await?;
    }
    removed
}
