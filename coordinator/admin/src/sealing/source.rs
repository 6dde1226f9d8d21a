//! Loads a coordinator's sealing keys from its configuration, or from a key file that it generated.

use std::path::{Path, PathBuf};

use stevedore_cluster::config::CoordinatorConfig;
use stevedore_types::local_file::NewFile;
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, Result};

const KEY_FILE: &str = "sealing.key";

/// The configured keys, or those that this node generated, newest first.
///
/// # Errors
/// Invalid input for a string that is not a valid key; storage.
pub fn keys(config: &CoordinatorConfig) -> Result<Vec<SealingKey>> {
    match existing_keys(config)? {
        Some(keys) => Ok(keys),
        None => add_key(&key_file(config)).map(|key| vec![key]),
    }
}

/// Like [`keys`], but returns `None` instead of generating a key.
///
/// # Errors
/// As [`keys`].
pub(crate) fn existing_keys(config: &CoordinatorConfig) -> Result<Option<Vec<SealingKey>>> {
    if let Some(text) = &config.sealing_key {
        return SealingKey::all_from_text(text).map(Some);
    }
    let path = key_file(config);
    match read(&path)? {
        Some(text) => {
            let keys = SealingKey::all_from_text(&text);
            keys.map(Some).map_err(|e| e.context(format!("'{}'", path.display())))
        }
        None => Ok(None),
    }
}

/// Writes the configured keys to the data directory, so that a coordinator can start there without configured keys.
pub fn store_keys(config: &CoordinatorConfig) -> Result<()> {
    let (Some(text), path) = (&config.sealing_key, key_file(config)) else { return Ok(()) };
    NewFile::create_private(&path)?.finish_with(text.trim_end())
}

/// The file in which a coordinator stores its generated keys: one per line, newest first.
pub fn key_file(config: &CoordinatorConfig) -> PathBuf {
    config.data_dir.join(KEY_FILE)
}

fn read(path: &Path) -> Result<Option<String>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(of_file(path, e)),
    }
}

fn of_file(path: &Path, error: std::io::Error) -> Error {
    Error::from(error).context(format!("sealing key '{}'", path.display()))
}

/// Generates a key and prepends it to the file. The older keys are kept to decrypt older backups.
pub(super) fn add_key(path: &Path) -> Result<SealingKey> {
    let text = SealingKey::generate_text();
    let older = read(path)?.unwrap_or_default();
    let all = format!("{}\n{}", text.expose(), older.trim_end());
    NewFile::create_private(path)?.finish_with(all.trim_end())?;
    SealingKey::from_text(text.expose())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_new_key_comes_before_those_that_the_file_has() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(KEY_FILE);
        let old = add_key(&path).unwrap();
        // The format of release 0.1: only the key.
        assert_eq!(std::fs::read_to_string(&path).unwrap().len(), 44);
        let new = add_key(&path).unwrap();
        let kept = SealingKey::all_from_text(&std::fs::read_to_string(&path).unwrap()).unwrap();
        let ids: Vec<&str> = kept.iter().map(SealingKey::id).collect();
        assert_eq!(ids, [new.id(), old.id()]);
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
