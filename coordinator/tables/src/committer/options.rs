//! Table options that control how a table is written and maintained.

use std::collections::{BTreeMap, HashMap};

use stevedore_cluster::config::Scheduling;
use stevedore_proto::v1::DeleteFiles;
use stevedore_state::jobs::JobKind;
use stevedore_types::options::table::{EDITION, EVOLUTION_REWRITE_LIMIT, SCHEMA_EVOLUTION, STRICT};
use stevedore_types::options::{OptionSpec, ValueType, names_of, table};
use stevedore_types::{Error, Result};

use super::Retention;

/// Starts the table property that repeats an option.
pub(crate) const OPTION_PREFIX: &str = "stevedore.option.";
/// The target size of data files.
pub(crate) const TARGET_FILE_SIZE: &str = "target_file_size";
/// How long a snapshot is kept after it was replaced.
pub const RETENTION_HOURS: &str = "data_retention_period_in_hours";
/// The maximum number of snapshots to keep.
pub const MAX_SNAPSHOTS: &str = "data_retention_num_snapshots_to_keep";
/// Whether the table is maintained automatically.
pub const AUTO_OPTIMIZE: &str = "auto_optimize";
/// Limits how recent the encodings in the table's files may be.
pub const SERIALIZATION_POLICY: &str = "storage_serialization_policy";
/// The policy that allows only encodings that every reader supports.
pub const COMPATIBLE: &str = "compatible";
/// Whether loads re-encode Parquet columns that would be much larger if they were copied.
pub const RECOMPRESS: &str = "recompress";
/// Whether metadata files are compressed. Feature level 3.
pub(crate) const COMPRESS_METADATA: &str = "compress_metadata";
/// How statements remove rows from data files. Feature level 3, like the following options.
pub const WRITE_MODE: &str = "write_mode";
pub const MERGE_ON_READ: &str = "merge_on_read";
pub const COPY_ON_WRITE: &str = "copy_on_write";
/// The options that override the write mode for DELETE, UPDATE and MERGE INTO, each with its Iceberg property.
pub(crate) const STATEMENT_MODES: [(&str, &str); 3] = [
    ("delete_mode", "write.delete.mode"),
    ("update_mode", "write.update.mode"),
    ("merge_mode", "write.merge.mode"),
];
/// Whether merge-on-read statements leave all rewriting of data files to compaction.
const DEFER_REWRITES: &str = "defer_rewrites";
/// Whether other engines may rewrite loaded rows, which drops their sources.
pub(crate) const ALLOW_EXTERNAL_REWRITES: &str = "allow_external_rewrites";
/// Whether other engines may upgrade the table to format version 3. Feature level 5.
pub const ALLOW_FORMAT_UPGRADE: &str = "allow_format_upgrade";
/// The file format options that the table remembers for later loads.
pub const LOAD_FORMAT: &str = "load_format";
const MAX_TEXT_BYTES: usize = 4096;

pub(super) const HOUR_MS: i64 = 3_600_000;
const DEFAULT_HOURS: i64 = 5 * 24;
const DEFAULT_MAX_SNAPSHOTS: usize = 500;
/// This many of the newest snapshots are kept, regardless of age.
pub(super) const MIN_KEPT_SNAPSHOTS: usize = 100;

pub fn as_properties(options: &BTreeMap<String, String>) -> HashMap<String, String> {
    let repeated = options.iter().map(|(name, value)| (format!("{OPTION_PREFIX}{name}"), value.clone()));
    repeated.chain(iceberg_properties(options)).collect()
}

/// The standard properties through which options take effect.
pub fn iceberg_properties(options: &BTreeMap<String, String>) -> HashMap<String, String> {
    let codec = options.get(COMPRESS_METADATA).map(|value| if value == "true" { "gzip" } else { "none" });
    let codec = codec.map(|codec| ("write.metadata.compression-codec".to_owned(), codec.to_owned()));
    let modes = STATEMENT_MODES.into_iter().filter_map(|(option, property)| {
        Some((property.to_owned(), options.get(option).or(options.get(WRITE_MODE))?.replace('_', "-")))
    });
    modes.chain(codec).collect()
}

/// Repeats a table's statement modes among `new` options that would otherwise overwrite their properties.
pub fn keep_statement_modes(new: &mut BTreeMap<String, String>, current: &BTreeMap<String, String>) {
    if new.contains_key(WRITE_MODE) {
        for (name, mode) in current.iter().filter(|(name, _)| is_mode(name)) {
            new.entry(name.clone()).or_insert_with(|| mode.clone());
        }
    }
}

fn is_mode(name: &str) -> bool {
    name == WRITE_MODE || STATEMENT_MODES.iter().any(|(option, _)| *option == name)
}

/// Whether a job writes delete files. The properties decide, because other engines set only those.
pub fn delete_files(
    job: JobKind,
    properties: &HashMap<String, String>,
    options: &BTreeMap<String, String>,
) -> DeleteFiles {
    let [delete, update, merge] = STATEMENT_MODES.map(|(_, property)| properties.get(property));
    let mode = match job {
        JobKind::Delete => delete,
        JobKind::Update => update,
        _ => merge.filter(|_| job.changes_rows()),
    };
    if !mode.is_some_and(|mode| mode.eq_ignore_ascii_case("merge-on-read")) {
        DeleteFiles::Never
    } else if options.get(DEFER_REWRITES).is_some_and(|value| value == "true") {
        DeleteFiles::Always
    } else {
        DeleteFiles::IfCheaper
    }
}

/// The target size of a table's data files.
pub fn target_file_bytes(options: &BTreeMap<String, String>, scheduling: &Scheduling) -> u64 {
    number(options, TARGET_FILE_SIZE).unwrap_or(scheduling.target_file_bytes)
}

/// How much of a table's history is kept.
pub fn retention(options: &BTreeMap<String, String>) -> Retention {
    let at_most = number(options, MAX_SNAPSHOTS).unwrap_or(DEFAULT_MAX_SNAPSHOTS);
    Retention {
        age_ms: number(options, RETENTION_HOURS).unwrap_or(DEFAULT_HOURS) * HOUR_MS,
        at_least: MIN_KEPT_SNAPSHOTS.min(at_most),
        at_most,
    }
}

/// Whether a table is maintained automatically.
pub fn is_automatic(options: &BTreeMap<String, String>) -> bool {
    options.get(AUTO_OPTIMIZE).is_none_or(|value| value != "false")
}

/// Whether loads add the columns that their files have and the table lacks.
pub fn takes_new_columns(options: &BTreeMap<String, String>) -> bool {
    table::is_enabled(options, SCHEMA_EVOLUTION)
}

/// Whether schema evolution may rewrite a table of this size.
pub fn evolution_may_rewrite(options: &BTreeMap<String, String>, table_bytes: u64) -> bool {
    let limit = evolution_rewrite_limit(options);
    limit > 0 && table_bytes <= limit
}

pub fn evolution_rewrite_limit(options: &BTreeMap<String, String>) -> u64 {
    let limit = table::value(options, EVOLUTION_REWRITE_LIMIT);
    limit.and_then(|bytes| bytes.parse().ok()).unwrap_or_default()
}

pub(super) fn allows_external_rewrites(options: &BTreeMap<String, String>) -> bool {
    table::is_enabled(options, ALLOW_EXTERNAL_REWRITES)
}

/// Whether an option affects only the loading of files, which a keyed table leaves to its change table.
pub fn is_load_option(name: &str) -> bool {
    [EDITION, SCHEMA_EVOLUTION, EVOLUTION_REWRITE_LIMIT, STRICT, LOAD_FORMAT, RECOMPRESS].contains(&name)
}

fn number<T: std::str::FromStr>(options: &BTreeMap<String, String>, name: &str) -> Option<T> {
    options.get(name)?.parse().ok()
}

/// Validates the options of CREATE TABLE and ALTER TABLE SET OPTIONS.
///
/// # Errors
/// Invalid input that names the option and its allowed values.
pub fn checked(options: &[(String, String)]) -> Result<BTreeMap<String, String>> {
    let mut checked = BTreeMap::new();
    for (name, value) in options {
        check(name, value)?;
        checked.insert(name.clone(), value.clone());
    }
    Ok(checked)
}

fn check(name: &str, value: &str) -> Result<()> {
    let Some(spec) = stored_options().find(|spec| spec.name.to_ascii_lowercase() == name) else {
        let names = names_of(stored_options()).join(", ").to_ascii_lowercase();
        return Err(
            Error::invalid(format!("unknown table option '{name}'")).hint(format!("options are {names}"))
        );
    };
    let problem = match spec.value_type {
        ValueType::Bool if value != "true" && value != "false" => {
            format!("is '{value}'; allowed: true, false")
        }
        ValueType::Keyword(words) if !words.iter().any(|word| word.to_ascii_lowercase() == value) => {
            format!("is '{value}'; allowed: {}", words.join(", "))
        }
        ValueType::Number { min, max }
            if !value.parse().is_ok_and(|number| (min..=max).contains(&number)) =>
        {
            format!("is '{value}'; allowed: {min} to {max}")
        }
        ValueType::Size { min, max } => match value.parse::<u64>() {
            Ok(bytes) if (min..=max).contains(&bytes) => return Ok(()),
            Ok(bytes) => format!("is {bytes}; allowed: {} MiB to {} GiB", min >> 20, max >> 30),
            Err(_) => format!("is '{value}'; a number of bytes is expected"),
        },
        ValueType::Text if value.len() > MAX_TEXT_BYTES => format!("is longer than {MAX_TEXT_BYTES} bytes"),
        _ => return Ok(()),
    };
    Err(Error::invalid(format!("option {name} {problem}")))
}

fn stored_options() -> impl Iterator<Item = &'static OptionSpec> {
    table::OPTIONS.iter().filter(|spec| spec.name != table::CHANGE_TRACKING)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn table_options_set_history_retention() {
        let none = BTreeMap::new();
        let default = retention(&none);
        assert_eq!((default.age_ms / HOUR_MS, default.at_least, default.at_most), (120, 100, 500));
        assert!(is_automatic(&none));
        let few = [(MAX_SNAPSHOTS, "1"), (RETENTION_HOURS, "0"), (AUTO_OPTIMIZE, "false")];
        for (name, value) in few {
            check(name, value).unwrap();
        }
        let few = few.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(retention(&few), Retention { age_ms: 0, at_least: 1, at_most: 1 });
        assert!(!is_automatic(&few));
        for (name, value) in [(MAX_SNAPSHOTS, "0"), (RETENTION_HOURS, "-1"), (AUTO_OPTIMIZE, "yes")] {
            assert!(check(name, value).unwrap_err().to_string().contains("allowed"), "{name}");
        }
    }

    #[test]
    fn stating_a_default_changes_nothing() {
        let effect = |options: &BTreeMap<String, String>| {
            let flags = [is_automatic, takes_new_columns, allows_external_rewrites];
            (retention(options), flags.map(|flag| flag(options)))
        };
        for spec in stored_options() {
            let name = spec.name.to_ascii_lowercase();
            let Some(default) = spec.default else { continue };
            let stated = checked(&[(name.clone(), default.to_ascii_lowercase())]).unwrap();
            assert_eq!(effect(&stated), effect(&BTreeMap::new()), "{name}");
        }
    }

    #[test]
    fn a_stated_option_wins_over_a_shorthand() {
        let effect = |options: &[(&str, &str)]| {
            let options = options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            [table::is_enabled(&options, STRICT), takes_new_columns(&options)]
        };
        assert_eq!(effect(&[]), [false, false]);
        assert_eq!(effect(&[(EDITION, "1")]), [false, false]);
        assert_eq!(effect(&[(EDITION, "2")]), [true, true]);
        assert_eq!(effect(&[(EDITION, "2"), (SCHEMA_EVOLUTION, "false")]), [true, false]);
    }

    #[test]
    fn options_are_validated_and_errors_list_known_options() {
        let of = |name: &str, value: &str| checked(&[(name.to_owned(), value.to_owned())]);
        for (name, value) in [(SERIALIZATION_POLICY, COMPATIBLE), (TARGET_FILE_SIZE, "1048576")] {
            assert_eq!(of(name, value).unwrap(), [(name.to_owned(), value.to_owned())].into());
        }
        assert!(takes_new_columns(&of(SCHEMA_EVOLUTION, "true").unwrap()));
        for (name, value, why) in [
            (SERIALIZATION_POLICY, "new", "allowed: OPTIMIZED, COMPATIBLE"),
            (TARGET_FILE_SIZE, "1 MB", "a number of bytes is expected"),
            (TARGET_FILE_SIZE, "1", "allowed: 1 MiB to 8 GiB"),
            (SCHEMA_EVOLUTION, "yes", "allowed: true, false"),
            ("target_size", "1", "unknown table option 'target_size'"),
        ] {
            let error = of(name, value).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
        assert!(of("target_size", "1").unwrap_err().to_string().contains(TARGET_FILE_SIZE));
    }
}
