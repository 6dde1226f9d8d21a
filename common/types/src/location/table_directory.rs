//! Detects directories of Delta Lake, Hudi and Iceberg tables. Their data files include deleted and replaced rows, which only
//! the table's metadata identifies, so they are not read as plain files unless the user selects them explicitly.

use std::sync::LazyLock;

use regex::Regex;

use crate::error::{Error, Result};

/// Matches the path of a table's metadata. The group that matched is the index into [`FORMATS`], from 1.
static METADATA: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let iceberg = r"metadata/(?:v\d+|\d{5,}-[0-9a-f-]{36})(?:\.gz)?\.metadata\.json(?:\.gz)?$";
    Regex::new(&format!(r"(?:^|/)(?:(_delta_log/)|(\.hoodie/)|({iceberg}))")).ok()
});

const FORMATS: [&str; 3] = ["a Delta Lake", "an Apache Hudi", "an Apache Iceberg"];

/// Checks a path that was listed under `prefix`. Metadata that the prefix itself points to is treated as ordinary data.
///
/// # Errors
/// Not supported, if the path is metadata of a table under the prefix.
pub fn refuse_table_directory(prefix: &str, path: &str) -> Result<()> {
    let Some(found) = METADATA.as_ref().and_then(|metadata| metadata.captures(path)) else { return Ok(()) };
    let mut formats = FORMATS.iter().zip(found.iter().skip(1));
    let Some((format, metadata)) = formats.find_map(|(format, group)| Some((format, group?))) else {
        return Ok(());
    };
    if metadata.start() < prefix.len() {
        return Ok(());
    }
    let directory = match &path[..metadata.start()] {
        "" => "the location".to_owned(),
        directory => format!("'{directory}'"),
    };
    Err(Error::not_supported(format!(
        "reading {directory}, which is {format} table: its data files may include deleted and replaced rows"
    ))
    .hint(
        "export the table with an engine that reads it, or select the data files with FILES or PATTERN (a glob in \
         stevedore load) to read them as they are",
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn metadata_below_the_prefix_names_the_table_and_its_format() {
        for (prefix, path, expected) in [
            ("t/", "t/_delta_log/00000000000000000000.json", "'t/', which is a Delta Lake table"),
            ("lake/t", "lake/t/_delta_log/_last_checkpoint", "'lake/t/', which is a Delta Lake table"),
            ("", ".hoodie/hoodie.properties", "the location, which is an Apache Hudi table"),
            ("", "db/t/metadata/v12.metadata.json", "'db/t/', which is an Apache Iceberg table"),
            ("t/", "t/metadata/00001-0a1b2c3d-0a1b-0a1b-0a1b-0a1b2c3d4e5f.gz.metadata.json", "Iceberg"),
        ] {
            let error = refuse_table_directory(prefix, path).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn other_files_and_named_metadata_are_data() {
        for (prefix, path) in [
            ("t/", "t/part-0.parquet"),
            ("t/", "t/my_delta_log/a.json"),
            ("t/", "t/metadata/photo.metadata.json"),
            ("t/_delta_log/", "t/_delta_log/00000000000000000000.json"),
            ("t/metadata/", "t/metadata/v1.metadata.json"),
        ] {
            refuse_table_directory(prefix, path).unwrap();
        }
    }
}
