//! Recognizes Iceberg table encryption, which is not supported.

use std::collections::HashMap;

use iceberg::spec::{DataFile, Snapshot};
use stevedore_types::error::{Error, Result};

/// Rejects writing to a table whose owner expects its files to be encrypted.
pub fn check_properties(properties: &HashMap<String, String>) -> Result<()> {
    let key = properties.keys().filter(|key| key.starts_with("encryption.")).min();
    key.map_or(Ok(()), |key| Err(unsupported(&format!("the table property '{key}'"))))
}

/// Rejects a snapshot whose manifest list is encrypted.
pub fn check_snapshot(snapshot: &Snapshot) -> Result<()> {
    match snapshot.encryption_key_id() {
        Some(_) => Err(unsupported(&format!("the key-id of snapshot {}", snapshot.snapshot_id()))),
        None => Ok(()),
    }
}

/// Rejects an encrypted data or delete file.
pub fn check_file(file: &DataFile) -> Result<()> {
    match file.key_metadata() {
        None | Some([]) => Ok(()),
        Some(_) => Err(unsupported(&format!("the key metadata of '{}'", file.file_path()))),
    }
}

fn unsupported(evidence: &str) -> Error {
    Error::not_supported(format!("Iceberg table encryption ({evidence})"))
        .hint("use a table without it, and let the object store encrypt the files")
}
