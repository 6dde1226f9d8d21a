use stevedore_types::drift::DetectedLayout;

use super::*;

fn format(options: &str) -> FileFormat {
    let Statement::CreateFileFormat { format, .. } =
        stevedore_parser::parse(&format!("CREATE FILE FORMAT f {options}")).unwrap()
    else {
        panic!("{options}")
    };
    *format
}

#[test]
fn a_layout_has_patterns_instead_of_counts_and_tolerates_nothing() {
    const CSV: &str = "TYPE = CSV PARSE_HEADER = TRUE";
    for (used, detected, expected) in [
        (CSV, "TYPE = CSV PARSE_HEADER = TRUE NULL_IF = ('-') ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE", ""),
        (CSV, "TYPE = CSV FIELD_DELIMITER = ';' DECIMAL_SEPARATOR = ','", "FIELD_DELIMITER = ';'"),
        ("TYPE = CSV FIELD_DELIMITER = ';'", CSV, "FIELD_DELIMITER = ','"),
        (CSV, "TYPE = CSV SKIP_HEADER = 2", r"HEADER_PATTERN = '^\\W*day\\W+item'"),
        (
            "TYPE = CSV PARSE_HEADER = TRUE SKIP_HEADER = 2",
            CSV,
            r"HEADER_PATTERN = '^\\W*day\\W+item' SKIP_HEADER = 0",
        ),
        ("TYPE = CSV HEADER_PATTERN = '^day,'", "TYPE = CSV SKIP_HEADER = 5", ""),
        ("TYPE = CSV", "TYPE = CSV SKIP_HEADER = 2", ""),
        (
            "TYPE = CSV FOOTER_PATTERN = '^Sum'",
            "TYPE = CSV FOOTER_PATTERN = '^Total'",
            "FOOTER_PATTERN = '^Sum|^Total'",
        ),
        ("TYPE = JSON", "TYPE = JSON RECORD_PATH = 'data'", "RECORD_PATH = 'data'"),
        ("TYPE = JSON RECORD_PATH = 'data'", "TYPE = NDJSON", "RECORD_PATH = ''"),
        ("TYPE = NDJSON", "TYPE = JSON", "TYPE = JSON"),
    ] {
        let layout = DetectedLayout { format: format(detected), first_record: words("day,item,qty") };
        let layouts =
            possible_layouts(&Profile { layout: Some(layout), ..Profile::default() }, &format(used));
        let found = layouts.first().and_then(|layout| copy_clauses(&layout.changes()));
        assert_eq!(
            found,
            (!expected.is_empty()).then(|| format!("FILE_FORMAT = ({expected})")),
            "{used} to {detected}"
        );
    }
}

#[test]
fn a_layout_sets_no_encoding_but_utf_8() {
    for (used, code, option, is_offered) in [
        ("TYPE = CSV", Code::INVALID_ENCODING, "ENCODING = 'windows-1252'", false),
        ("TYPE = CSV", Code::INVALID_ENCODING, "ENCODING = 'UTF-16LE'", false),
        ("TYPE = CSV ENCODING = 'GBK'", Code::GARBLED_TEXT, "ENCODING = 'UTF-8'", true),
    ] {
        let stop = Some(Stop { code, options: Some(option.to_owned()) });
        let layouts = possible_layouts(&Profile { stop, ..Profile::default() }, &format(used));
        assert_eq!(!layouts.is_empty(), is_offered, "{option}");
    }
}

#[test]
fn another_sheet_is_offered_only_if_the_one_that_is_read_does_not_fit() {
    let layout = DetectedLayout { format: format("TYPE = XLSX SHEET = 'Other'"), first_record: words("a,b") };
    let stop = Stop { code: Code::UNREAD_PARTS, options: None };
    let mut profile = Profile { layout: Some(layout), stop: Some(stop), ..Profile::default() };
    assert_eq!(possible_layouts(&profile, &format("TYPE = XLSX")), []);
    profile.names.needed.push("a".to_owned());
    assert_eq!(possible_layouts(&profile, &format("TYPE = XLSX")).len(), 1);
}
