#![allow(clippy::unwrap_used)]
use super::*;

fn options(pairs: &[(&str, &str)]) -> Vec<(String, OptionValue)> {
    pairs.iter().map(|(k, v)| ((*k).to_owned(), OptionValue::Text((*v).to_owned()))).collect()
}

#[test]
fn options_are_checked_by_type() {
    let csv = FileFormat::from_options(&options(&[
        ("type", "csv"),
        ("skip_header", "1"),
        ("FIELD_DELIMITER", "||"),
    ]))
    .unwrap();
    assert_eq!(csv.skip_header, 1);
    assert_eq!(csv.to_string(), "TYPE = CSV SKIP_HEADER = 1 FIELD_DELIMITER = '||'");
    for (pairs, message) in [
        (vec![("TYPE", "PARQUET"), ("SKIP_HEADER", "1")], "PARQUET files have no option SKIP_HEADER"),
        (vec![("TYPE", "CSV"), ("QUOTE", "xy")], "one ASCII character"),
        (vec![("TYPE", "TSV"), ("RECORD_DELIMITER", "ab")], "one byte or"),
        (vec![("TYPE", "CSV"), ("SKIP_HEADER", "-1")], "non-negative integer"),
        (vec![("TYPE", "CSV"), ("ENCODING", "replacement")], "option ENCODING is 'replacement'"),
        (vec![("TYPE", "TSV"), ("FIELD_DELIMITER", "\\")], "a TSV delimiter cannot contain a backslash"),
        (
            vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "\\")],
            r"NULL_DISPLAY is '\\N', which contains the FIELD_DELIMITER",
        ),
        (vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "N")], "which contains the FIELD_DELIMITER"),
        (
            vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a,b")],
            "NULL_DISPLAY is 'a,b', which contains the FIELD_DELIMITER",
        ),
        (vec![("TYPE", "CSV"), ("NULL_DISPLAY", "\"")], "which contains a leading QUOTE"),
        (vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\r")], "which contains a line break"),
        (vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a;"), ("RECORD_DELIMITER", ";")], "the RECORD_DELIMITER"),
        (vec![("TYPE", "TSV"), ("NULL_DISPLAY", "a\tb")], "which contains the FIELD_DELIMITER"),
        (vec![("TYPE", "TSV"), ("NULL_DISPLAY", "a\\")], "which contains a trailing backslash"),
        (vec![("TYPE", "CSV"), ("NULL_IF", "a,b")], "NULL_IF is 'a,b', which contains the FIELD_DELIMITER"),
        (
            vec![("TYPE", "CSV"), ("COMMENT_PREFIX", "\"#")],
            "COMMENT_PREFIX is '\"#', which starts with the QUOTE",
        ),
        (vec![("TYPE", "TSV"), ("COMMENT_PREFIX", "\t#")], "which contains the FIELD_DELIMITER"),
        (vec![("TYPE", "TSV"), ("COMMENT_PREFIX", "#\n")], "which contains a line break"),
        (
            vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "123456789012345678901")],
            "has 21 bytes; the maximum is 20",
        ),
        (
            vec![("TYPE", "CSV"), ("ENCODING", "klingon")],
            "option ENCODING is 'klingon'; expected a WHATWG label",
        ),
        (vec![("TYPE", "YAML")], "allowed: CSV, TSV"),
        (vec![("SKIP_HEADER", "1")], "needs TYPE"),
        (vec![("TYPE", "CSV"), ("TYPE", "CSV")], "given twice"),
        (vec![("TYPE", "PARQUET"), ("COMPRESSION", "XZ")], "allowed: AUTO, NONE"),
    ] {
        let error = FileFormat::from_options(&options(&pairs)).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn null_displays_that_some_field_can_have_are_taken() {
    for pairs in [
        vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a,b"), ("ALLOW_QUOTED_NULLS", "true")],
        vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\"b")],
        vec![("TYPE", "TSV"), ("FIELD_DELIMITER", ""), ("COMMENT_PREFIX", "\t"), ("NULL_IF", "a\tb")],
        vec![("TYPE", "CSV"), ("FIELD_DELIMITER", ""), ("NULL_DISPLAY", "\"")],
        vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "\\"), ("NULL_DISPLAY", "")],
        vec![("TYPE", "TSV"), ("NULL_DISPLAY", "\"a\"")],
        vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\n"), ("RECORD_DELIMITER", ";")],
    ] {
        FileFormat::from_options(&options(&pairs)).unwrap();
    }
}

#[test]
fn texts_print_as_literals_of_the_dialect() {
    let format = FileFormat::from_options(&options(&[
        ("TYPE", "CSV"),
        ("FIELD_DELIMITER", "§\u{1}"),
        ("NULL_DISPLAY", "\\N's"),
        ("RECORD_DELIMITER", "\r\n"),
    ]))
    .unwrap();
    let text = r"TYPE = CSV FIELD_DELIMITER = '§\x01' NULL_DISPLAY = '\\N\'s' RECORD_DELIMITER = '\r\n'";
    assert_eq!(format.to_string(), text);
}

#[test]
fn null_records_and_field_counts_are_printed() {
    for (kind, name, value) in [("JSON", "SKIP_NULL_RECORDS", "true"), ("TSV", "FIELD_COUNT", "4")] {
        let format = FileFormat::from_options(&options(&[("TYPE", kind), (name, value)])).unwrap();
        assert_eq!(format.to_string(), format!("TYPE = {kind} {name} = {value}"));
    }
}

#[test]
fn change_formats_are_only_loaded() {
    for (kind, producer) in [("NDJSON", "debezium"), ("CSV", "DMS"), ("AVRO", "DATASTREAM")] {
        let format =
            FileFormat::from_options(&options(&[("TYPE", kind), ("CHANGE_FORMAT", producer)])).unwrap();
        assert_eq!(format.load_only_option(), Some("CHANGE_FORMAT"));
    }
}

#[test]
fn extensions_stand_for_formats() {
    let cases =
        [("a/b.CSV.gz", Some(FormatKind::Csv)), ("x.y.pq", Some(FormatKind::Parquet)), ("a.csv/b", None)];
    for (path, kind) in cases.into_iter().chain([("csv", None), ("b.gz", None), ("b.txt", None)]) {
        assert_eq!(FormatKind::of_path(path), kind, "{path}");
    }
}

#[test]
fn auto_compression_goes_by_extension() {
    assert_eq!(Compression::Auto.resolve("a/b.csv.gz"), Compression::Gzip);
    assert_eq!(Compression::Auto.resolve("a.gz/b.csv"), Compression::None);
    assert_eq!(Compression::None.resolve("b.csv.gz"), Compression::None);
    use Compression::{Brotli, Bz2, Deflate, Gzip, RawDeflate, Xz, Zip, Zstd};
    for codec in [Gzip, Bz2, Brotli, Zstd, Xz, Deflate, RawDeflate, Zip] {
        assert_eq!(codec.extension().map(Compression::of_extension), Some(codec));
    }
}

#[test]
fn options_for_loading_print_and_need_level_2() {
    for (kind, name, value, printed) in [
        ("CSV", "QUOTE", "none", "NONE"),
        ("CSV", "SKIP_FOOTER", "2", "2"),
        ("TSV", "HEADER_PREFIX", "#F:", "'#F:'"),
        ("CSV", "MEMBER_PATTERN", r".*\.csv", r"'.*\\.csv'"),
        ("JSON", "DATE_ORDER", "dmy", "DMY"),
        ("NDJSON", "DATE_FORMAT", "%d.%m.%Y", "'%d.%m.%Y'"),
        ("XLSX", "RANGE", "b3:f", "'B3:F'"),
        ("FIXED_WIDTH", "FIELD_WIDTHS", "5,20", "(5, 20)"),
    ] {
        let format = FileFormat::from_options(&options(&[("TYPE", kind), (name, value)])).unwrap();
        assert_eq!(format.to_string(), format!("TYPE = {kind} {name} = {printed}"));
        assert!(format.load_only_option().unwrap().starts_with(name));
    }
}

#[test]
fn invalid_options_for_loading_are_named() {
    for (name, value) in [
        ("FIELD_WIDTHS", "5,0"),
        ("SKIP_FOOTER", "10001"),
        ("SKIP_REPEATED_HEADERS", "true"),
        ("MEMBER_PATTERN", "*.csv"),
        ("FOOTER_PATTERN", "("),
        ("THOUSANDS_SEPARATOR", "."),
        ("THOUSANDS_SEPARATOR", "0"),
        ("CURRENCY_SYMBOL", "-"),
    ] {
        let error =
            FileFormat::from_options(&options(&[("TYPE", "FIXED_WIDTH"), (name, value)])).unwrap_err();
        assert!(error.message().starts_with(&format!("option {name} ")), "{error}");
    }
}

#[test]
fn every_listed_option_is_printed() {
    for kind in FormatKind::ALL {
        for option in FileFormat::allowed_options(*kind) {
            assert_ne!(FileFormat::defaults(*kind).option_text(option), "", "{option}");
        }
    }
}
