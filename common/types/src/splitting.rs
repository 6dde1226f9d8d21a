//! Which files can be loaded in parts, and how much work a file is. The coordinator plans slices with these rules, and a worker
//! divides a slice into portions with them.

use crate::file_format::{Compression, EncodingErrorMode, FileFormat, FormatKind, Parts};
use crate::file_identity::FileVersion;

/// A portion holds at most this many files, however small they are.
pub const PORTION_FILES: u64 = 256;
/// The most workers that help one slice. More would only wait for its holder, which appends all their output.
pub const MAX_HELPERS: u32 = 32;

/// The largest result of [`work_factor`].
pub const MAX_WORK_FACTOR: u64 = 4;

/// The estimated work per stored byte of a file, relative to uncompressed text.
pub fn work_factor(format: &FileFormat, path: &str) -> u64 {
    match (format.kind.is_text(), format.compression.resolve(path)) {
        (true, Compression::None) if format.kind != FormatKind::Xlsx => 1,
        (true, _) => MAX_WORK_FACTOR,
        (false, _) => 3,
    }
}

/// The properties of a load that decide whether its files can be split.
#[derive(Debug, Clone, Copy)]
pub struct SplitRule<'a> {
    pub format: &'a FileFormat,
    /// ON_ERROR or ON_WARNING skips whole files, so the parts of a file must be in one slice.
    pub skips_files: bool,
    /// The SELECT of the COPY, or empty.
    pub transform: &'a str,
}

impl SplitRule<'_> {
    /// Why one worker must read the whole file, or `None` if several can read its parts.
    pub fn obstacle(&self, path: &str, version: &FileVersion) -> Option<&'static str> {
        let format = self.format;
        let is_text = format.kind.is_text();
        if format.kind.traits().parts == Parts::None
            && !matches!(format.kind, FormatKind::Csv | FormatKind::Avro)
        {
            Some("files of this format are not split")
        } else if is_text && format.compression.resolve(path) != Compression::None {
            Some("compressed files are not split")
        } else if is_text
            && path.rsplit('.').next().is_some_and(|extension| extension.eq_ignore_ascii_case("tar"))
        {
            Some("archives are not split")
        } else if format.needs_earlier_lines() {
            Some("an option of the file format needs the whole file")
        } else if is_text && !is_plain_utf8(format) {
            Some("files that need transcoding are not split")
        } else if counts_from_part(format)
            && self.transform.to_ascii_lowercase().contains("metadata$file_row_number")
        {
            Some("text and Avro files are not split if the SELECT uses metadata$file_row_number")
        } else if counts_from_part(format)
            && self.transform.contains("__flatten(")
            && self.transform.contains("\"seq\"")
        {
            Some("text and Avro files are not split if the SELECT uses the seq column of FLATTEN")
        } else if !version.has_validator() {
            Some("files without an ETag or version are not split")
        } else {
            None
        }
    }
}

/// Whether the reader of a part numbers records from the start of the part, because the format has no index.
pub fn counts_from_part(format: &FileFormat) -> bool {
    format.kind.traits().parts != Parts::Indexed
}

/// Whether text of this format is read without conversion, unless it has a UTF-16 byte order mark.
pub fn is_plain_utf8(format: &FileFormat) -> bool {
    matches!(format.encoding.to_ascii_lowercase().as_str(), "utf-8" | "utf8")
        && format.encoding_error_mode == EncodingErrorMode::Strict
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_split(format: &FileFormat, path: &str, transform: &str) -> bool {
        let version =
            FileVersion { size: 1 << 30, etag: Some("e".into()), version: None, last_modified_ms: 1 };
        SplitRule { format, skips_files: false, transform }.obstacle(path, &version).is_none()
    }

    #[test]
    fn text_is_split_only_if_a_part_can_be_decoded_and_numbered_alone() {
        let csv = FileFormat { parse_header: true, ..FileFormat::defaults(FormatKind::Csv) };
        assert!(is_split(&csv, "a.csv", "SELECT $1 FROM s"));
        assert!(!is_split(&csv, "a.csv.gz", ""));
        assert!(!is_split(&csv, "a.tar", ""));
        assert!(is_split(&FileFormat { skip_footer: 1, ..csv.clone() }, "a.csv", ""));
        assert!(!is_split(&FileFormat { skip_repeated_headers: true, ..csv.clone() }, "a.csv", ""));
        assert!(!is_split(&FileFormat { encoding: "GBK".into(), ..csv.clone() }, "a.csv", ""));
        let replacing = FileFormat { encoding_error_mode: EncodingErrorMode::Replace, ..csv.clone() };
        assert!(!is_split(&replacing, "a.csv", ""));
        let numbered = "SELECT METADATA$FILE_ROW_NUMBER FROM s";
        assert!(!is_split(&csv, "a.csv", numbered));
        let avro = FileFormat::defaults(FormatKind::Avro);
        assert!(is_split(&avro, "a.avro", "") && !is_split(&avro, "a.avro", numbered));
        // A row group knows its first row number.
        assert!(is_split(&FileFormat::defaults(FormatKind::Parquet), "a.parquet", numbered));
        assert!(!is_split(&FileFormat::defaults(FormatKind::Json), "a.json", ""));
    }
}
