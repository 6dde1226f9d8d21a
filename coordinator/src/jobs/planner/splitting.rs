//! Decides which files can be split into parts that several slices load.

use stevedore_state::jobs::ErrorMode;
use stevedore_types::file_format::{Compression, FileFormat, Parts};
use stevedore_types::file_identity::FileEntry;

/// Whether parts of a file can be read and loaded independently.
pub fn can_split(format: &FileFormat, on_error: ErrorMode, file: &FileEntry) -> bool {
    let by_lines = format.kind.traits().parts == Parts::Lines;
    may_be_split(format, on_error)
        && (!by_lines || format.compression.resolve(&file.path) == Compression::None)
        && file.version.has_validator()
}

/// Whether any file of this format can be split.
pub(super) fn may_be_split(format: &FileFormat, on_error: ErrorMode) -> bool {
    let format_allows = match format.kind.traits().parts {
        Parts::Indexed => true,
        Parts::Lines => format.skip_header == 0 && !format.parse_header && is_utf8(&format.encoding),
        Parts::None => false,
    };
    // With skip_file, the whole file must be checked before any of it is loaded.
    format_allows && !on_error.takes_whole_files()
}

fn is_utf8(label: &str) -> bool {
    matches!(label.to_ascii_lowercase().as_str(), "utf-8" | "utf8")
}

#[cfg(test)]
mod tests {
    use stevedore_types::file_format::FormatKind;
    use stevedore_types::file_identity::FileVersion;

    use super::*;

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
        // One part cannot determine whether the whole file is valid.
        for mode in [ErrorMode::SkipFile, ErrorMode::SkipFileN, ErrorMode::SkipFilePercent] {
            assert!(!can_split(&parquet, mode, &pinned));
        }
        let ndjson = FileFormat::defaults(FormatKind::Ndjson);
        assert!(can_split(&ndjson, ErrorMode::Continue, &file("a.ndjson", Some("e"))));
        assert!(!can_split(&ndjson, ErrorMode::Continue, &file("a.ndjson.gz", Some("e"))));
        // Only the first part has the header.
        let tsv = FileFormat::defaults(FormatKind::Tsv);
        assert!(can_split(&tsv, ErrorMode::Continue, &file("a.tsv", Some("e"))));
        let tsv = FileFormat { parse_header: true, ..tsv };
        assert!(!can_split(&tsv, ErrorMode::Continue, &file("a.tsv", Some("e"))));
        let csv = FileFormat::defaults(FormatKind::Csv);
        assert!(!can_split(&csv, ErrorMode::Continue, &file("a.csv", Some("e"))));
    }
}
