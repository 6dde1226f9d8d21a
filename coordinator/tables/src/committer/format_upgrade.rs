//! Another engine's upgrade of a table to Iceberg format version 3, in which Stevedore only appends. It cannot be undone.

use std::collections::BTreeMap;

use iceberg::spec::{FormatVersion, TableMetadata};
use stevedore_types::options::table;
use stevedore_types::{Error, Result};

use super::options::ALLOW_FORMAT_UPGRADE;

const CONSEQUENCE: &str = "REVERT, ON_CHANGE = REPLACE, DELETE, UPDATE, MERGE INTO and compaction";

/// Returns the warning for a commit to a table with these options, if it is such an upgrade.
///
/// # Errors
/// Invalid input, if the table does not allow it.
pub fn admit(
    base: &TableMetadata,
    new: &TableMetadata,
    options: &BTreeMap<String, String>,
) -> Result<Option<String>> {
    if base.format_version() == FormatVersion::V3 || new.format_version() != FormatVersion::V3 {
        return Ok(None);
    }
    if !table::is_enabled(options, ALLOW_FORMAT_UPGRADE) {
        return Err(Error::invalid(format!(
            "other engines cannot upgrade it to format version 3, because that would end {CONSEQUENCE} in Stevedore"
        ))
        .hint("keep version 2, or allow it in Stevedore with ALTER TABLE … SET ALLOW_FORMAT_UPGRADE = TRUE"));
    }
    Ok(Some(format!(
        "another engine upgraded the table to Iceberg format version 3, which ends {CONSEQUENCE}; new files still load; \
         to get version 2 again, load the files into a new table with ALLOW_FORMAT_UPGRADE = FALSE"
    )))
}
