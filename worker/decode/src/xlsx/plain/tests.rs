//! Compares the plain reader with calamine.
#![allow(clippy::unwrap_used)]

use std::io::Write;

use proptest::prelude::*;
use proptest::sample::select;
use stevedore_types::file_format::CellRange;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;
use crate::limits::{DecompressLimits, TextLimits};
use crate::xlsx::workbook::Workbook;
use crate::xlsx::{Package, Validation, WorkbookLimits, detect};

fn limits() -> WorkbookLimits {
    WorkbookLimits {
        memory_bytes: 1 << 30,
        decompress: DecompressLimits::default(),
        text: TextLimits::default(),
    }
}

/// Style 1 is a date, and style 2 a duration.
fn workbook(rows: &str, strings: &str) -> Vec<u8> {
    let relationship = |kind: &str, target: &str| {
        let kind = format!("http://schemas.openxmlformats.org/officeDocument/2006/relationships/{kind}");
        format!(r#"<Relationships><Relationship Id="r1" Type="{kind}" Target="{target}"/></Relationships>"#)
    };
    let styles = r#"<xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="46"/>"#;
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, xml) in [
        ("_rels/.rels", relationship("officeDocument", "xl/workbook.xml")),
        (
            "xl/workbook.xml",
            r#"<workbook><sheets><sheet name="s" r:id="r1"/></sheets></workbook>"#.to_owned(),
        ),
        ("xl/_rels/workbook.xml.rels", relationship("worksheet", "worksheets/sheet1.xml")),
        ("xl/styles.xml", format!("<styleSheet><cellXfs>{styles}</cellXfs></styleSheet>")),
        ("xl/sharedStrings.xml", format!(r#"<sst count="1">{strings}</sst>"#)),
        ("xl/worksheets/sheet1.xml", format!("<worksheet><sheetData>{rows}</sheetData></worksheet>")),
    ] {
        let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
        archive.start_file(name, stored).unwrap();
        archive.write_all(xml.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn rows_of(package: Result<Package>) -> Result<Vec<String>> {
    let mut rows = Vec::new();
    Workbook::open(package?)?.rows("s", CellRange::default(), &mut |row| {
        rows.push(format!("{row:?}"));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(rows)
}

const TEXT: &str = "( |\n|\r|a|é|_|&amp;|&#10;|&#x20;|_x000D_|_x005f_|_x00|>){0,5}";

fn string() -> impl Strategy<Value = String> {
    let forms = vec![
        "<t>$</t>",
        r#"<t xml:space="preserve">$</t><phoneticPr fontId="1"/>"#,
        r#"<r><t>$</t></r> <r><rPr><b/><sz val="9"/></rPr><t xml:space="preserve">$</t></r>"#,
        "<t/>",
        "",
    ];
    (select(forms), TEXT).prop_map(|(form, text)| form.replace('$', &text))
}

fn cell() -> impl Strategy<Value = String> {
    let forms = vec![
        "<c><v>1.5</v></c>",
        r#"<c r="C$row" s="1"><v>45000.25</v></c>"#,
        r#"<c s="2" t="n"> <f>A1&gt;2</f> <v>-1E-3</v> </c>"#,
        r#"<c s="7"><f t="shared" si="0"/><v>7</v></c>"#,
        r#"<c s="1" />"#,
        "<c><f>1</f><v/></c>",
        r#"<c t="s"><v>0</v></c>"#,
        r#"<c t="b"><v>1</v></c>"#,
        r#"<c t="e"><v>#N/A</v></c>"#,
        r#"<c t="e"><v>#SPILL!</v></c>"#,
        r#"<c t="d"><v>2024-05-01T10:00:00</v></c>"#,
        r#"<c t="str"><v>$text</v></c>"#,
        r#"<c t="inlineStr"><is>$string</is></c>"#,
    ];
    (select(forms), TEXT, string())
        .prop_map(|(form, text, string)| form.replace("$text", &text).replace("$string", &string))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn plain_cells_are_those_of_calamine(
        rows in prop::collection::vec((any::<bool>(), prop::collection::vec(cell(), 0..4)), 0..4),
        shared in string(),
    ) {
        let row = |(index, (is_numbered, cells)): (usize, (bool, Vec<String>))| {
            let number = (2 * index + 1).to_string();
            let attribute = if is_numbered { format!(r#" r="{number}" x14ac:dyDescent="0.25""#) } else { String::new() };
            format!("<row{attribute}>{}</row>\n<row/>", cells.concat().replace("$row", &number))
        };
        let file = workbook(&rows.into_iter().enumerate().map(row).collect::<String>(), &format!("<si>{shared}</si>"));
        let plain = Package::new(&file, limits()).unwrap();
        prop_assert!(plain.plain.is_some());
        prop_assert_eq!(rows_of(Ok(plain)), rows_of(Validation::by_library(&file, limits()).unwrap().open(&file)));
    }
}

#[test]
fn unusual_and_damaged_cells_are_left_to_calamine() {
    for cell in [
        "<c><v>1</v><!-- </row> --></c>",
        "<c t='s'><v>0</v></c>",
        r#"<c t="s"><v>1</v></c>"#,
        "<c><v>text</v></c>",
        r#"<c r="A1048577"><v>1</v></c>"#,
        r#"<c r="XFE1"><v>1</v></c>"#,
        r#"<c t="str"><v><![CDATA[a]]></v></c>"#,
        r#"<c t="str"><v>_xD83D__xDE00_</v></c>"#,
    ] {
        let file = workbook(&format!("<row>{cell}</row>"), "<si><t>a</t></si>");
        assert!(Package::new(&file, limits()).unwrap().plain.is_none(), "{cell}");
    }
}

#[test]
fn a_sheet_without_its_middle_has_the_format_of_the_whole_one() {
    const ROWS: usize = 30_000;
    let text = |text: &str| format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#);
    let number = |number: usize| format!("<c><v>{number}</v></c>");
    for (middle, is_omitted) in [(number(1), true), (r#"<c t="e"><v>#N/A</v></c>"#.to_owned(), false)] {
        let records =
            (0..ROWS).map(|row| number(row) + &if row == ROWS / 3 { middle.clone() } else { number(1) });
        let top = [text("Sales of the year"), text("id") + &text("amount")];
        let rows = top.into_iter().chain(records).chain([text("Total") + &number(ROWS)]);
        let rows: String =
            (1..).zip(rows).map(|(row, cells)| format!(r#"<row r="{row}">{cells}</row>"#)).collect();
        let file = workbook(&rows, "");
        let validation = Validation::of(&file, limits()).unwrap();
        let ends = || validation.open_for_detection(&file, None);
        assert_eq!(rows_of(ends()).unwrap().len() < ROWS, is_omitted);
        let detection = detect(ends().unwrap(), None).unwrap();
        assert!(detection.look.format.has_footer(), "{}", detection.look.format);
        assert_eq!(detection, detect(validation.open(&file).unwrap(), None).unwrap());
    }
}
