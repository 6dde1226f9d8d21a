//! Footers, stray quotes and fixed widths.

use super::*;

const BY_ID: &str = "id,item,n\n1,axle,2\n2,cog,3\n";
const BY_NAME: &str = "shop,city,n\nAcme,Ulm,2\nBest,Rome,3\n";

#[test]
fn footers_become_patterns() {
    for (table, footer, pattern) in [
        (BY_ID, "T,2\n", "^T,"),
        (BY_ID, "TRAILER,2,\n", "^TRAILER,"),
        (BY_ID, ",,\n,Total,5\n", "^,,$|^,Total,"),
        (BY_ID, "\nAll prices exclude tax.\nPage 1\n", "^All prices exclude tax[.]|^Page [^A-Za-z]"),
        (BY_NAME, "\"Total\",,5\n", "^\"Total\""),
        (BY_NAME, "\nShops\nDo not distribute\n", "^Shops$|^Do not distribute$"),
        ("H|20250105\nD|axle|2\nD|cog|3\n", "T|2\n", "^T[|]"),
        (BY_NAME, "Total rows: 2\nEOF", "^Total rows:|^EOF$"),
    ] {
        let found = looked("a.csv", &format!("{table}{footer}"));
        assert_eq!((found.format.footer_pattern.as_str(), found.records), (pattern, 2));
        assert!(found.notes.concat().contains("skipped as a footer"));
    }
}

#[test]
fn damaged_and_unusual_rows_are_not_footers() {
    for (table, last) in [
        (BY_ID, "3,ri"),
        (BY_ID, "\n3,rim\n"),
        (BY_ID, "x,rim,4\n"),
        (BY_ID, "not a row\n"),
        (BY_ID, ",,\n"),
        (BY_NAME, "Total,Paris,9\n"),
        (BY_NAME, "Total Care,,5\n"),
        (BY_NAME, "Total Care,Os"),
    ] {
        assert_eq!(looked("a.csv", &format!("{table}{last}")).format.footer_pattern, "", "{last}");
    }
}

#[test]
fn placeholders_below_the_header_are_not_a_rule() {
    assert!(!looked("a.csv", "id,item\n--,--\n1,cog\n").format.skip_rule_lines);
}

#[test]
fn quoting_is_disabled_only_if_it_breaks_rows() {
    for (text, is_disabled) in [
        ("1\t\"Big\" cog\t2\n2\taxle\t3\n", true),
        ("1\t\"open\t2\n2\taxle\t3\n", true),
        ("1\t\"open\t2\n2\tpipe 5\"\t3\n3\trim\t4\n", true),
        ("1\t\"two\nlines\"\t2\n2\t\"a\tb\"\t3\n", false),
        ("1\t\"a\"\n2\t\"b\"\n3\t\"c\"\n4\t\"d\"e\n", false),
        ("1,\"Big\" cog,2\n2,axle,3\n", false),
    ] {
        assert_eq!(looked("a.txt", text).format.quoting_disabled, is_disabled, "{text}");
    }
}

#[test]
fn quotes_in_an_escaped_dump_are_data() {
    assert_eq!(options("a.txt", "1\ttwo\\nlines\t\\N\n2\t\"cog\"\t3\n"), "TYPE = TSV");
}

#[test]
fn spaces_within_aligned_values_are_not_boundaries() {
    for (text, first) in [
        ("NO  PART       PRICE\n1   rear axle   2.50\n22  left cog   11.25\n", "NO|PART|PRICE"),
        ("FULL NAME   UNIT PRICE\nAnna Berg     1,200.50\nBo            2,000.00\n", "FULL NAME|UNIT PRICE"),
        ("ID  AT                   N\n1   2025-01-05 10:00:00  2\n2   2025-01-06 11:00:00  3\n", "ID|AT|N"),
        ("1  Berg, Anna   2  7.5\n2  Li, Bo       3  1.5\n3  Meyers, Cy   4  2.5\n", "1|Berg, Anna|2|7.5"),
        ("Parts in stock in May\n\nNO  PART  N\n1   axle  2\n22  cog   3\n", "NO|PART|N"),
        ("1   rear axle   2.50\n22  left cog   11.25\n3   rim         1.00\n", "1|rear axle|2.50"),
    ] {
        let found = detect(Head { name: "a.txt", bytes: text.as_bytes(), is_whole: true }, None).ok();
        let found = found.map(|found| (found.look.format.kind, found.first_record.join("|")));
        assert_eq!(found, Some((FormatKind::FixedWidth, first.to_owned())));
    }
}
