//! Titles, uncertain guesses, and text that is not a table.

use super::*;

fn refused(bytes: &[u8]) -> String {
    match sniff(Head { name: "a.txt", bytes, is_whole: true }, None) {
        Ok(found) => format!("accepted as {}", found.format),
        Err(error) => error.to_string(),
    }
}

#[test]
fn lines_that_can_be_rows_are_not_titles() {
    for text in [
        "1,,,\n2,,,\n3,axle,2025-01-01,4\n4,cog,2025-01-02,5\n5,cog,2025-01-02,5\n",
        "1,cog\n2,axle,1,x\n3,axle,2,x\n4,axle,2,x\n",
        "axle,,\ncog,1,2\nrim,3,4\n",
        "New York,,\nOslo,red,big\nRome,blue,small\n",
        "A17,,\n2,x,y\n3,x,z\n",
        ",,\n1,x,y\n2,x,z\n",
        "apple\npear,green,fruit\nleek,white,vegetable\n",
        "2025-01-01;;\n2025-01-02;1;2\n2025-01-03;3;4\n",
    ] {
        let found = looked("a.csv", text);
        assert_eq!((found.format.skip_header, found.header), (0, FoundHeader::No), "{text}");
    }
}

#[test]
fn titles_are_skipped_with_a_note() {
    for (text, lines) in [
        ("Parts list\nid,part\n1,axle\n2,cog\n", 1),
        ("Parts list,,\n,,\nid,part,n\n1,axle,3\n2,cog,4\n", 2),
        ("Parts list\nof May\nby Ada\nid;part\n1;axle\n", 3),
        ("Parts list\n1,axle,3\n2,cog,4\n", 1),
        ("Parts list\n1,,\n2,axle,3\n3,cog,4\n4,cog,4\n", 1),
        ("Parts list,,\nname,city,team\nAda,Ulm,red\nBob,Rome,blue\n", 1),
    ] {
        let found = looked("a.csv", text);
        assert_eq!(found.format.skip_header, lines, "{text}");
        assert!(found.notes.concat().contains("('Parts list')"), "{:?}", found.notes);
    }
}

#[test]
fn nothing_is_a_title_without_a_header() {
    let mut asked = FileFormat::defaults(FormatKind::Csv);
    set(&mut asked, "PARSE_HEADER");
    let head = Head { name: "a.csv", bytes: b"Parts list,,\n1,axle,3\n2,cog,4\n", is_whole: true };
    assert_eq!(sniff(head, Some(&asked)).ok().map(|found| found.format.skip_header), Some(0));
}

#[test]
fn a_skipped_header_is_not_followed_by_another() {
    let mut asked = FileFormat::defaults(FormatKind::Csv);
    asked.skip_header = 1;
    set(&mut asked, "SKIP_HEADER");
    let head = Head { name: "a.csv", bytes: b"name,city\nAda,Ulm\nBob,Rome\n", is_whole: true };
    assert_eq!(sniff(head, Some(&asked)).ok().map(|found| found.header), Some(FoundHeader::No));
}

#[test]
fn guesses_name_the_option_that_overrides_them() {
    for (text, option) in [
        ("axle,Ulm,red\ncog,Rome,blue\n", "PARSE_HEADER = FALSE"),
        ("Ulm,red\nRome,blue\nUlm,green\n", "PARSE_HEADER = TRUE"),
        ("1 2 3\n4 5 6\n7 8 9\n", "FIELD_DELIMITER = ''"),
        ("a;b|c\nd;e|f\ng;h|i\n", "FIELD_DELIMITER = '|'"),
        ("A100,Ada,Ulm\n1002,Bob,Rome\n1003,Cy,Oslo\n", "PARSE_HEADER = FALSE"),
        ("Ada,unknown\nBob,3\nCy,5\n", "PARSE_HEADER = FALSE"),
        ("price\n1,5\n2,75\n3\n", "FIELD_DELIMITER = ','"),
        ("id,d\n1,24-12-25\n2,23-01-13\n", "they stay text"),
        ("id,d\n1,25/12/75\n", "DATE_ORDER = YMD"),
        ("id;n\n1;1.250\n2;2.500\n", "DECIMAL_SEPARATOR = ','"),
        ("id,t\n1,'90s'\n2,'tis'\n", "QUOTE = '\"'"),
        ("id,t\n1,\"say \\\"hi\\\"\"\n2,x\n", "ESCAPE = ''"),
        ("# note\nid,n\n1,2\n", "COMMENT_PREFIX = ''"),
        ("1|C:\\\\tmp\n2|x\n", r"ESCAPE = '\\'"),
        ("1,a\n2,b,c\n3,d,e\n", "ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE"),
    ] {
        let notes = looked("a.csv", text).notes;
        assert!(notes.concat().contains(option), "{text}: {notes:?}");
    }
}

#[test]
fn ordinary_files_have_no_notes() {
    for text in [
        "1,,,\n2,,,\n3,axle,7,4\n4,cog,8,5\n5,cog,9,5\n",
        "id,body\n1,\"a\n# Heading\nb\"\n2,c\n",
        "shop,q1,q2\nUlm,1,2\nRome,3,4\n",
    ] {
        assert_eq!(looked("a.csv", text).notes, [""; 0], "{text}");
    }
}

#[test]
fn text_that_is_not_a_table_is_named() {
    for (text, what) in [
        ("<!DOCTYPE html>\n<html><body>Log in, please</body></html>\n", "an HTML page"),
        ("<html><head><title>403</title></head></html>", "an HTML page"),
        ("<?xml version=\"1.0\"?>\n<a>\n<b>1</b>\n</a>\ntext", "an XML document"),
        ("<Error><Code>AccessDenied</Code></Error>", "an XML error response"),
        ("// export\n{\"a\":1,\"b\":2}\n{\"a\":3,\"b\":4}\n", "JSON with comments"),
        ("/* export\n of May */\n[\n{\"a\":1}\n]\n", "JSON with comments"),
        ("# export\n{\"a\":1}\n{\"a\":2}\n", "JSON with comments"),
        ("[\n  // first\n  {\"a\":1}\n]\n", "JSON with comments"),
        ("```json\n[{\"a\":1}]\n```\n", "JSON in a Markdown code fence"),
        ("Here it is:\n\n```json\n{\"a\":1}\n```\n", "JSON in a Markdown code fence"),
        ("Export of May\n{\"a\":1}\n{\"a\":2}\n", "JSON preceded by other text"),
        ("{'a': 1, 'b': 2}\n{'a': 3, 'b': 4}\n", "Python or JavaScript objects"),
        ("[1,2]\n[3,4]\n", "JSON arrays of values"),
        ("| a | b |\n|---|---|\n| 1 | 2 |\n", "a Markdown or ASCII table"),
        ("-- dump\nINSERT INTO t VALUES (1,2);\nINSERT INTO t VALUES (3,4);\n", "an SQL script"),
        ("parts:\n  - id: 1\n    name: cog\n", "a YAML document"),
        ("NO  PART\n1   rear axle\n22  cog\n4444rim\n", "fixed-width text"),
        (
            "Jan  5 10:00:01 web sshd[1]: session opened\nJan  5 10:00:02 web cron[22]: job 5 has ended\n",
            "a log",
        ),
        (
            "2025-01-05 10:00:01,123 INFO app started\n2025-01-05 10:00:02,456 WARN disk is almost full\n",
            "a log",
        ),
        ("level=info n=1 msg=started\nlevel=warn n=2 msg=slow took=3s\n", "a log"),
        ("0123456789abcdef0123456789abcdef  parts.csv\n", "a list of checksums"),
        ("a;1\nb;1;2\nc;1;2;3\nd;1;2;3;4\ne;1;2;3;4;5\n", "delimited text with a varying number of fields"),
        ("\n\u{12}query-17\u{2}\n\u{4}lake\u{2}id\u{7}integer\0\u{3}", "binary data"),
    ] {
        let error = refused(text.as_bytes());
        assert!(error.contains(&format!("it is {what}")), "{text}: {error}");
        let head = Head { name: "a.txt", bytes: text.as_bytes(), is_whole: true };
        assert!(sniff(head, Some(&FileFormat::defaults(FormatKind::Csv))).is_ok(), "{text}");
    }
    let noise: Vec<u8> = (1..4000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    assert!(refused(&noise).contains("binary data"), "{}", refused(&noise));
}

#[test]
fn lists_are_one_column() {
    for text in [
        "17\n18\n19\n",
        "name\nAda Lovelace\nGrace Hopper\n",
        "name\nLovelace, Ada\nHopper, Grace\nKnuth, Donald\n",
        "The quick brown fox jumps.\nYes, please.\nNo, thanks.\n",
        "Well, it works.\nIt does not.\nOne, two, three.\n",
        "<a@example.org>\n<b@example.org>\n",
        "{0F8FAD5B-D9CB}\n{7C9E6679-7425}\n",
        "1 May 2025\n2 May 2025\n3 May 2025\n",
        "Mon Jan 5 10:00:00 UTC 2025\nTue Jan 6 10:00:00 UTC 2025\nWed Jan 7 10:00:00 UTC 2025\n",
        "+49 30 1234567\n+49 40 7654321\n+49 89 1112223\n",
        "12 Main Street\n7 High Road\n9 Mill Lane\n",
        "https://example.org/a?x=1\nhttps://example.org/b\n",
    ] {
        let found = detect(Head { name: "a.txt", bytes: text.as_bytes(), is_whole: true }, None).ok();
        let found = found.map(|found| (found.unfit, found.fields, found.look.format.skip_header));
        assert_eq!(found, Some((None, 1, 0)), "{text}");
    }
}

#[test]
fn tables_may_hold_markup_json_and_control_characters() {
    for text in [
        "<b>new</b>,1\n<i>old</i>,2\n",
        "doc\tn\n{\"a\":1}\t5\n{\"a\":2}\t6\n",
        "id,doc\n1,\"[\n{\"\"a\"\":1}]\"\n",
        "1,a\0b\n2,c\0d\n3,e\0f\n",
        "1\u{1}a\n2\u{1}b\n",
        "id  ,part\n1   ,cog\n22  ,axle\n",
        "5. März 2025 10:00:00;12\n6. März 2025 10:00:00;13\n",
    ] {
        assert!(refused(text.as_bytes()).starts_with("accepted"), "{text}: {}", refused(text.as_bytes()));
    }
}

#[test]
fn logs_and_database_exports_are_split() {
    let request = "1.2.3.4 2025-01-05T10:00:00Z 200 17 \"GET / HTTP/1.1\" \"Agent (X11; Linux)\"\n";
    for (text, expected) in [
        (
            "version eni source port bytes action\n2 eni-1 10.0.0.1 443 840 ACCEPT\n2 eni-1 - - - NODATA\n",
            "TYPE = CSV FIELD_DELIMITER = ' ' PARSE_HEADER = true",
        ),
        (&request.repeat(2), "TYPE = CSV FIELD_DELIMITER = ' '"),
        ("1\tx\\\ty\t1\n2\tfirst\\\nsecond\t2\n3\t\\N\t3\n", "TYPE = TSV"),
        ("1|x|t\n2|x\\|y|f\n3|first\\\nsecond|t\n", r"TYPE = CSV FIELD_DELIMITER = '|' ESCAPE = '\\'"),
        ("1|C:\\tmp\\\n2|C:\\new\\\n3|C:\\\n", "TYPE = CSV FIELD_DELIMITER = '|'"),
    ] {
        assert_eq!(options("a.txt", text), expected, "{text}");
    }
}

#[test]
fn a_brief_detection_needs_some_records() {
    let fields = |text: &str, kind| {
        let head = Head { name: "a", bytes: text.as_bytes(), is_whole: false };
        detect_briefly(head, &FileFormat::defaults(kind)).map(|found| found.first_record)
    };
    let names = Some(vec!["id".to_owned(), "n".to_owned()]);
    assert_eq!(fields(&format!("id,n\n{}", "1,2\n".repeat(2000)), FormatKind::Csv), names);
    assert_eq!(fields("id,n\n1,2\n3,", FormatKind::Csv), None);
    assert_eq!(fields("[{\"n\":1},\n{\"id\":2},{\"la", FormatKind::Json), names);
}
