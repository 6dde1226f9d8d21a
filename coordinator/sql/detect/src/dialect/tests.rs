#![allow(clippy::unwrap_used)]

use super::*;

const TABBED: &str = r"TYPE = CSV FIELD_DELIMITER = '\t'";
const WORD: &str = "NULL_IF = ('NULL')";

/// A file of two fields. `proven` is a list of options, and `guess` the option that a note suggests.
fn table(format: &str, header: &str, proven: &str, guess: &str) -> TableReports {
    let mut notes = vec![Note::new(Code::REQUIRED_OPTION, "").with_option(proven)];
    if !guess.is_empty() {
        let code = if guess.starts_with("PARSE_HEADER") { Code::HEADER_GUESS } else { Code::FORMAT_GUESS };
        notes.push(Note::new(code, "").with_option(guess));
    }
    let notes = serde_json::json!(notes).to_string();
    let row = ["f", format, "sure", header, "", "", r#"["a","b"]"#, "2", "", &notes];
    TableReports { files: vec![FileReport::parse(row.map(str::to_owned).to_vec()).unwrap()], stated: None }
}

fn last(tables: &[TableReports]) -> Settled {
    ExportDialect::of(tables, Notation::OfEachTable).settle(tables.last().unwrap())
}

fn format_of_last(tables: &[TableReports]) -> String {
    last(tables).format.map(|format| format.shown()).unwrap_or_default()
}

#[test]
fn a_doubtful_header_follows_the_tables_that_prove_theirs() {
    let proving = |header| table("TYPE = CSV", header, "", "");
    let doubtful = || table("TYPE = CSV", "likely", "", "PARSE_HEADER = FALSE");
    let agreeing = last(&[proving("yes"), doubtful()]);
    assert_eq!((agreeing.header, agreeing.notes.len()), (Header::Yes, 0));
    let reversed = last(&[proving("no"), doubtful()]);
    assert_eq!((reversed.header, reversed.notes.len()), (Header::No, 1));
    assert_eq!(last(&[proving("yes"), proving("no"), doubtful()]), Settled::default());
    assert_eq!(last(&[proving("yes"), proving("no")]), Settled::default());
}

#[test]
fn a_word_for_null_spreads_unless_a_table_writes_null_otherwise() {
    let proving = |proven| table("TYPE = CSV", "yes", proven, "");
    assert_eq!(format_of_last(&[proving(WORD), proving("")]), format!("TYPE = CSV {WORD}"));
    assert_eq!(format_of_last(&[proving(WORD), proving("EMPTY_FIELD_AS = NULL")]), "");
    let empty = || proving("EMPTY_FIELD_AS = NULL");
    assert_eq!(format_of_last(&[proving(WORD), empty(), empty(), proving("")]), "");
    assert_eq!(format_of_last(&[empty(), empty(), proving(WORD)]), format!("TYPE = CSV {WORD}"));
}

#[test]
fn escapes_spread_to_tables_that_show_no_quoting() {
    let dump = || table("TYPE = TSV", "yes", r"NULL_DISPLAY = '\\N'", "");
    let plain = |proven| table(TABBED, "yes", proven, "");
    assert_eq!(format_of_last(&[dump(), plain("")]), "TYPE = TSV EMPTY_FIELD_AS = STRING");
    assert_eq!(format_of_last(&[dump(), plain("QUOTE = '\"'")]), "");
    assert_eq!(format_of_last(&[dump(), plain("EMPTY_FIELD_AS = NULL")]), "TYPE = TSV");
    let unquoted = format!(r"TYPE = CSV {WORD} QUOTE = NONE EMPTY_FIELD_AS = STRING FIELD_DELIMITER = '\t'");
    assert_eq!(format_of_last(&[plain(WORD), plain("")]), unquoted);
    let escaped = format!("TYPE = TSV {WORD} EMPTY_FIELD_AS = STRING");
    assert_eq!(format_of_last(&[plain(WORD), table(TABBED, "yes", "", "TYPE = TSV")]), escaped);
}

#[test]
fn stated_options_win() {
    let mut stating = table("TYPE = CSV NULL_IF = ('-')", "yes", "", "");
    stating.stated = FormatOptions::parse("TYPE = CSV NULL_IF = ('-')", None).unwrap();
    assert_eq!(last(&[table("TYPE = CSV", "yes", WORD, ""), stating]), Settled::default());
}

#[test]
fn a_later_load_is_read_like_the_first_unless_it_has_another_delimiter() {
    let remembered = FormatOptions::parse(&format!("TYPE = TSV {WORD}"), None).unwrap().unwrap();
    let later = |format| of_later_load(&remembered, &table(format, "yes", "", "").files, None);
    assert_eq!(later(TABBED), Some(remembered.clone()));
    assert_eq!(later("TYPE = CSV"), None);
}

#[test]
fn a_table_with_another_delimiter_is_no_evidence() {
    let doubtful = || table(TABBED, "likely", "", "PARSE_HEADER = FALSE");
    let description = || table("TYPE = CSV", "yes", WORD, "");
    assert_eq!(last(&[description(), doubtful()]), Settled::default());
    assert_eq!(last(&[description(), table(TABBED, "no", "", ""), doubtful()]).header, Header::No);
}
