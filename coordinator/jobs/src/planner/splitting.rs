//! Decides which files can be split into parts that several slices load.

use stevedore_types::file_format::{FileFormat, Parts};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::splitting::SplitRule;

use super::plan::CopyPlan;

pub fn split_rule(plan: &CopyPlan) -> SplitRule<'_> {
    let transform = plan.transform.as_ref().map_or("", |transform| &transform.sql);
    let skips_files = plan.on_error.mode.takes_whole_files()
        || plan.rules().map_or(true, |rules| rules.skips_deliveries || rules.on_warning.skips_files());
    SplitRule { format: &plan.format, skips_files, transform }
}

pub fn can_split_under(rule: SplitRule<'_>, file: &FileEntry) -> bool {
    !rule.skips_files && may_be_split(rule.format) && rule.obstacle(&file.path, &file.version).is_none()
}

/// Whether any file of this format can span several slices, because each part knows the number of its first record. Text and
/// Avro are split only within a slice, by its holder, who checks and numbers each part from the one before it.
fn may_be_split(format: &FileFormat) -> bool {
    format.kind.traits().parts == Parts::Indexed
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::FormatKind;
    use stevedore_types::file_identity::FileVersion;

    use stevedore_state::jobs::ErrorMode;

    use super::*;

    fn can_split(format: &FileFormat, on_error: ErrorMode, file: &FileEntry) -> bool {
        can_split_under(SplitRule { format, skips_files: on_error.takes_whole_files(), transform: "" }, file)
    }

    #[test]
    fn a_file_is_split_where_its_format_its_store_and_on_error_allow_it() {
        let file = |path: &str, etag: Option<&str>| FileEntry {
            path: path.to_owned(),
            version: FileVersion {
                size: 1 << 40,
                etag: etag.map(str::to_owned),
                version: None,
                last_modified_ms: 1,
            },
        };
        let pinned = file("a.parquet", Some("e"));
        let parquet = FileFormat::defaults(FormatKind::Parquet);
        for mode in [ErrorMode::Abort, ErrorMode::AbortN, ErrorMode::Continue] {
            assert!(can_split(&parquet, mode, &pinned));
            assert!(!can_split(&parquet, mode, &file("a.parquet", None)));
        }
        // One slice of several cannot determine whether the whole file is valid.
        for mode in [ErrorMode::SkipFile, ErrorMode::SkipFileN, ErrorMode::SkipFilePercent] {
            assert!(!can_split(&parquet, mode, &pinned));
        }
        // A part of a text file cannot tell how many records precede it.
        for kind in [FormatKind::Ndjson, FormatKind::Tsv, FormatKind::Csv] {
            assert!(!can_split(&FileFormat::defaults(kind), ErrorMode::Continue, &file("a", Some("e"))));
        }
    }
}
