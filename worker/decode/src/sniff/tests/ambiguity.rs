//! Values and lines with several readings stay as they are, or get a warning.

use super::*;

fn detected(text: &str) -> Detection {
    let head = Head { name: "a.txt", bytes: text.as_bytes(), is_whole: true };
    detect(head, None).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The codes of the warnings, and of the notes about a column or the record path, each with its column.
fn warnings(text: &str) -> String {
    let all = detected(text).notes.into_iter().map(|note| note.diagnostic);
    let shown = all
        .filter(|found| found.code.is_warning() || found.column.is_some() || found.code == Code::RECORD_PATH)
        .filter(|found| found.code != Code::REQUIRED_OPTION)
        .map(|found| format!("{} {}", found.code.as_str(), found.column.unwrap_or_default()));
    shown.collect::<String>().trim().to_owned()
}

#[test]
fn a_column_without_evidence_of_its_own_is_named() {
    for (text, expected) in [
        ("a;b\n0,5;52.520\n1,5;13.405\n", "text_because_of_value b"),
        ("a;b\n0,5;10.120.130.140\n", "text_because_of_value b"),
        ("a;b\n0,5;555 123 456\n", "text_because_of_value b"),
        ("a|b\n1,234.50|101,102,103\n", "text_because_of_value b"),
        ("a,b\n31.12.2024,1.13.10\n", "text_because_of_value b"),
        ("a;b\n0,5;1,234\n", "ambiguous_numbers b"),
        ("a,b\n\"1,5\",7\n\"2,4\",8\n", "ambiguous_numbers a"),
        ("a,b\n31/12/2024,01/02/2024\n", "ambiguous_dates b"),
        ("a;b;c\n0,5;1.234,50;7\n2,5;1.250;8\n", ""),
        ("a,b\n\"0,50\",24.12.23\n\"12,25\",01.02.24\n", ""),
    ] {
        assert_eq!(warnings(text), expected, "{text}");
    }
}

#[test]
fn lists_versions_and_unknown_centuries_set_no_option() {
    for rows in [
        "\"2,4\",1\n\"2,10\",2",
        "\"2,4\",1.125\n3,2.250",
        "\"2,4\",1\n\"2,4,5\",2",
        "3.1.12,1\n3.2.10,2",
        "7/20/69,1\n7/21/75,2",
        "20-JUL-69,1\n21-JUL-75,2",
    ] {
        assert_eq!(options("a.csv", &format!("a,b\n{rows}\n")), "TYPE = CSV PARSE_HEADER = true", "{rows}");
    }
}

#[test]
fn backslashes_are_escapes_only_if_all_can_be() {
    for (value, kind) in [
        (r"\\nas\reports\new", FormatKind::Csv),
        (r"copy D:\temp to \\nas", FormatKind::Csv),
        (r"\\|\d+", FormatKind::Csv),
        (r"\\\\nas\\reports\tx", FormatKind::Tsv),
        (r"D:\\temp", FormatKind::Tsv),
    ] {
        assert_eq!(looked("a.txt", &format!("id\tv\n1\t{value}\n2\tx\n")).format.kind, kind, "{value}");
    }
}

#[test]
fn totals_are_skipped_or_reported() {
    for (end, rows, expected) in [
        ("Total (net),,12", 3, ""),
        ("Total,,12\n,,\nOnly open shops are shown,,", 3, ""),
        (",,12", 4, "possible_total"),
        ("All shops,,12", 4, "possible_total"),
        ("Total: North,,5\nTotal: South,,7", 5, "possible_total"),
        ("Total,,13\nDraft,,", 5, "possible_total"),
        (",,13", 4, ""),
        ("Total Care,Bern,13", 4, ""),
    ] {
        let text = format!("shop,city,n\nAcme,Ulm,2\nBest,Rome,3\nCo,Oslo,7\n{end}\n");
        assert_eq!((detected(&text).look.records, warnings(&text).as_str()), (rows, expected), "{end}");
    }
}

#[test]
fn uncertain_shapes_are_reported() {
    for (text, expected) in [
        ("shop,2025\nAcme,2\nBest,3\n", "header_guess"),
        ("shop,2025-01,2025-02\nAcme,2,1\nBest,3,1\n", "header_guess"),
        ("Acme,2025\nBest,1999\n", ""),
        ("part,n\na,1\nb,2\nc,4\n\nkind,n,share\nx,7,0.5\n", "skipped_rows"),
        (r#"{"a":{"n":1},"b":{"n":2},"c":{"n":3,"m":1}}"#, "record_path"),
        (r#"{"shops":{"1":{"n":1},"2":{"n":2},"3":{"n":3}}}"#, "record_path"),
        (r#"{"a":{"n":1},"b":{"m":2},"c":{"k":3}}"#, ""),
    ] {
        assert_eq!(warnings(text), expected, "{text}");
    }
}

#[test]
fn parameters_may_outnumber_the_rows() {
    for above in ["Bank;North\nNumber;12\nMonth;May\n\n", "Statement\nBank;North\nFrom;May;2025\nNumber;12\n"]
    {
        let found = options("a.csv", &format!("{above}id;item;n;note\n1;cog;2;\n"));
        assert_eq!(found, "TYPE = CSV FIELD_DELIMITER = ';' SKIP_HEADER = 4 PARSE_HEADER = true");
    }
}
