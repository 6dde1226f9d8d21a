use super::*;

mod ambiguity;
mod encodings;
mod guesses;
mod layouts;
mod reports;

fn looked(name: &str, text: &str) -> SniffResult {
    let head = Head { name, bytes: text.as_bytes(), is_whole: true };
    sniff(head, None).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn options(name: &str, text: &str) -> String {
    looked(name, text).format.to_string()
}

#[test]
fn the_options_read_the_file() {
    for (name, text, expected) in [
        ("a.csv", "id,name\n1,Ada\n2,Bob\n", "TYPE = CSV PARSE_HEADER = true"),
        (
            "a.csv",
            "id;name;amount\n1;Zoe;12,50\n2;Jose;7,25\n",
            "TYPE = CSV FIELD_DELIMITER = ';' PARSE_HEADER = true DECIMAL_SEPARATOR = ','",
        ),
        (
            "a.csv",
            "sep=;\r\nid;name;city\r\n1;Zoe;Ulm\r\n",
            "TYPE = CSV FIELD_DELIMITER = ';' SKIP_HEADER = 1 PARSE_HEADER = true",
        ),
        (
            "a.csv",
            "id,name,amount\r1,Zoe,12.5\r2,Jose,7.25\r",
            r"TYPE = CSV RECORD_DELIMITER = '\r' PARSE_HEADER = true",
        ),
        (
            "a.csv",
            "# station 42\n# units: degrees C\ntime,temp\n2024-01-01T00:00:00,3.5\n# sensor cleaned\n2024-01-01T01:00:00,3\n",
            "TYPE = CSV COMMENT_PREFIX = '#' PARSE_HEADER = true",
        ),
        (
            "a.vcf",
            "##source=x\n#CHROM\tPOS\tREF\n1\t100\tA\n1\t200\tC\n",
            r"TYPE = CSV FIELD_DELIMITER = '\t' COMMENT_PREFIX = '##' PARSE_HEADER = true",
        ),
        (
            "a.csv",
            "Report: Daily sales\nGenerated: 2024-05-01\n\nstore,day,total\nOslo,2024-04-30,120.50\nRome,2024-04-30,1.25\n",
            "TYPE = CSV SKIP_HEADER = 3 PARSE_HEADER = true",
        ),
        (
            "a.tsv",
            "id\tpath\tnote\n1\tC:\\temp\\new.txt\t\"Smith, John\"\n2\tC:\\Users\\ada\t\"say \"\"hi\"\"\"\n",
            r"TYPE = CSV FIELD_DELIMITER = '\t' PARSE_HEADER = true",
        ),
        ("a.tsv", "1\t\\N\ta\\tb\n2\tx\ty\n", "TYPE = TSV"),
        ("a.csv", "1,Zoe,n/a,2024-03-01,true\n2,Jose,7.25,2024-03-15,false\n", "TYPE = CSV"),
        ("a.csv", "day,n\n31/12/2024,1\n01/02/2024,2\n", "TYPE = CSV PARSE_HEADER = true DATE_ORDER = DMY"),
        ("a.csv", "day,n\n01.02.2024,1\n", "TYPE = CSV PARSE_HEADER = true DATE_ORDER = DMY"),
        ("x", "{\"a\":1}\n{\"a\":2}\n", "TYPE = NDJSON"),
        ("a.ndjson", "[\n{\"a\":1},\n{\"a\":2}\n]\n", "TYPE = JSON"),
        ("a.jsonl", "{\n  \"a\": 1\n}\n", "TYPE = JSON"),
        ("a.csv", "", "TYPE = CSV"),
    ] {
        assert_eq!(options(name, text), expected, "{text}");
    }
}

#[test]
fn what_the_user_has_set_stays() {
    let mut asked = FileFormat::defaults(FormatKind::Csv);
    asked.skip_header = 2;
    set(&mut asked, "SKIP_HEADER");
    let head = Head { name: "a.csv", bytes: b"x\ny\na;b\n1;2\n", is_whole: true };
    let found = sniff(head, Some(&asked)).map(|look| look.format.to_string());
    assert_eq!(
        found.ok().as_deref(),
        Some("TYPE = CSV SKIP_HEADER = 2 FIELD_DELIMITER = ';' PARSE_HEADER = true")
    );
}

#[test]
fn what_may_be_read_in_two_ways_is_noted() {
    let notes = |text: &str| looked("a.csv", text).notes.join("\n");
    assert!(notes("day,n\n01/02/2024,1\n").contains("DATE_ORDER = DMY or MDY"));
    assert!(notes("id;n\n1;1,234\n").contains("DECIMAL_SEPARATOR"));
    assert!(notes("id,n\n1,2.5\n2,n/a\n").contains("field 2 is read as text because of the value 'n/a'"));
    let numbers = "id,n\n1,2\n2,3\n3,4\n4,5\n";
    assert!(
        notes(&format!("{numbers}5,about 6\n"))
            .contains("field 2 is read as text because of the value 'about 6'")
    );
    assert!(
        notes(&format!("{numbers}Other,\n")).contains("field 1 is read as text because of the value 'Other'")
    );
    assert!(notes("id, name\n1, Ada\n2, Bob\n").contains("TRIM_SPACE = TRUE"));
    assert!(looked("a.csv", numbers).notes.is_empty());
}

#[test]
fn errors_name_the_option_that_differs() {
    let csv = FileFormat::defaults(FormatKind::Csv);
    for (text, expected) in [
        ("id;name\n1;Ada\n2;Bob\n", "the delimiter looks like ';', not ',': FIELD_DELIMITER = ';'"),
        ("id,name\r1,Ada\r2,Bob\r", r"carriage return only: RECORD_DELIMITER = '\r'"),
        ("[{\"a\":1}]", "the file looks like JSON: TYPE = JSON"),
        (
            "id,name\n1,Ada\n",
            "the first line is a header (PARSE_HEADER matches its names; skipping it loads by position): SKIP_HEADER = 1",
        ),
    ] {
        let found = difference(&csv, &looked("a.csv", text)).unwrap_or_default();
        assert!(found.contains(expected), "{found}");
    }
    assert_eq!(difference(&csv, &looked("a.csv", "1,Ada\n2,Bob\n")), None);
}

#[test]
fn a_delimiter_may_have_several_characters() {
    for (text, delimiter) in [
        ("1+|Kind 1+|a&|\r\n2+|+|b&|\r\n", "+|"),
        ("id~|~name\n1~|~Ada\n2~|~\n", "~|~"),
        ("id|~|name|~|n\n1|~|Ada|~|5\n2|~||~|6\n", "|~|"),
        ("A+|Ada\nB+|Bob\n", "|"),
        ("type|name|n\nA+|C++|1\n", "|"),
        ("1||x|\n2||y|\n", "|"),
    ] {
        assert_eq!(looked("a.csv", text).format.field_delimiter, delimiter, "{text}");
    }
    assert!(looked("a.csv", "1+|a+|b&|\n2+|c+|d&|\n").notes.join("\n").contains("end with '&|'"));
}

#[test]
fn escaped_apostrophes_are_resolved_only_if_all_are_escaped() {
    assert_eq!(looked("a.tsv", "id\tname\n1\tAnn\\'s\n").format.kind, FormatKind::Tsv);
    let mixed = looked("a.tsv", "id\tname\n1\tAnn's caf\\'e\n");
    assert_eq!(mixed.format.kind, FormatKind::Csv);
    assert!(mixed.notes.join("\n").contains("TYPE = TSV"));
}

#[test]
fn a_word_for_null_in_text_is_noted_unless_it_may_be_a_code() {
    let has_note = |text: &str| looked("a.csv", text).notes.join("\n").contains("NULL_IF");
    assert!(has_note("id,name\n1,NULL\n2,Ada\n"));
    assert!(has_note("id,name\n1,NA\n2,Grace\n"));
    assert!(!has_note("id,name\n1,\"NULL\"\n2,Ada\n"));
    assert!(!has_note("id,country\n1,NA\n2,DE\n"));
}
