#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::AsArray as _;
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;

use super::coerce;
use crate::limits::{DecompressLimits, TextLimits};
use crate::spec::{ColumnSource, DecodeSpec, OutputColumn};
use crate::text::{TextInput, text_decoder};

/// Returns each row or row error with its line, followed by the file's error.
fn read_in_pieces(row_tag: &str, file: &[u8], size: usize) -> Vec<String> {
    let format = FileFormat { row_tag: row_tag.to_owned(), ..FileFormat::defaults(FormatKind::Xml) };
    let limits = TextLimits { block_bytes: size, max_record_bytes: 1000 };
    let input = TextInput::new(&format, Compression::None, DecompressLimits::default(), limits).unwrap();
    let row = OutputColumn {
        name: "row".to_owned(),
        ty: None,
        source: ColumnSource::WholeRow,
        nullable: true,
        has_default: false,
    };
    let decoder =
        text_decoder(Arc::new(DecodeSpec { batch_rows: 1, ..DecodeSpec::new(format, vec![row]) })).unwrap();
    let mut found = Vec::new();
    let mut each = |block| {
        let mut rest = Some(block);
        while let Some(block) = rest {
            let batches;
            (batches, rest) = decoder.decode_some(block, 1)?;
            for batch in batches {
                let rows = batch.batch.column(0).as_string::<i32>().iter().flatten();
                found.extend(rows.zip(&batch.lines).map(|(row, line)| format!("{line} {row}")));
                found.extend(batch.errors.iter().map(|error| format!("{} {}", error.line, error.message)));
            }
        }
        Ok(())
    };
    let error =
        input.read(crate::decompress::StoredFile::in_pieces(file, size), &mut |read| each(read.block)).err();
    found.extend(error.map(|error| error.message().to_owned()));
    found
}

fn read(row_tag: &str, file: impl AsRef<[u8]>) -> Vec<String> {
    let whole = read_in_pieces(row_tag, file.as_ref(), 1 << 20);
    for size in [1, 7] {
        assert_eq!(read_in_pieces(row_tag, file.as_ref(), size), whole, "pieces of {size}");
    }
    whole
}

#[test]
fn rows_become_objects() {
    for (row, expected) in [
        ("<r/>", "{}"),
        ("<r n='1'>x</r>", r#"{"n":"1","r":"x"}"#),
        ("<r><a>1</a><b><c>2</c></b><a>3</a></r>", r#"{"a":["1","3"],"b":{"c":"2"}}"#),
        ("<r><p unit='a>b'>2</p></r>", r#"{"p":{"_text":"2","unit":"a>b"}}"#),
        ("<r><a xsi:nil='true'/><b/><c xsi:type='int'>1</c></r>", r#"{"a":null,"b":"","c":"1"}"#),
        ("<x:r xmlns:x='u'><x:a> é\r\n</x:a></x:r>", r#"{"a":" é\n"}"#),
        ("<r a='1'><x:a>2</x:a><a>3</a></r>", r#"{"@a":"1","a":"3","x:a":"2"}"#),
        ("<r><a>&lt;&#233;<!-- </r> --><![CDATA[</r>&]]></a></r>", r#"{"a":"<é</r>&"}"#),
        ("<r><a>\n <![CDATA[ x]]>\n</a></r>", r#"{"a":" x"}"#),
        ("<r><a>very <b>bold</b></a><r>in</r></r>", r#"{"a":"very <b>bold</b>","r":"in"}"#),
        ("<r><field name='a'>1</field><field name='b'>2</field></r>", r#"{"a":"1","b":"2"}"#),
    ] {
        assert_eq!(read("r", format!("<all>\n{row}</all>")), [format!("2 {expected}")]);
    }
}

#[test]
fn row_tag_may_name_parents_and_a_prefix() {
    let file = "<r><r>1</r><x:r>2</x:r><other><r>3</r></other></r>";
    assert_eq!(read("r/r", file), [r#"1 {"r":"1"}"#, r#"1 {"r":"2"}"#]);
    assert_eq!(read("x:r", file), [r#"1 {"r":"2"}"#]);
    assert_eq!(read("row", file), ["no element matches ROW_TAG 'row'"]);
    assert!(read("row", "<?xml version='1.0'?><rows/>").is_empty());
    assert!(read("row", "<all><at>1</at><rows/></all>").is_empty());
}

#[test]
fn entities_are_not_expanded_and_reject_only_their_row() {
    let file = "<!DOCTYPE all [<!ENTITY e 'x'>]>\n<all><r>\n&e;</r>\n<r a=1/>\n<r>ok</r></all>";
    let expected = [
        "2 invalid XML: the entity &e; is not supported; replace it with its text",
        "4 invalid XML: an attribute is not written as name=\"value\"",
        r#"5 {"r":"ok"}"#,
    ];
    assert_eq!(read("", file), expected);
}

#[test]
fn a_broken_structure_ends_the_file_after_the_rows_before_it() {
    for (rest, reason) in [
        ("<r><a></r>", "line 2: expected </a>, found </r>"),
        ("<r>1 < 2</r>", "line 2: expected a name after '<'"),
        ("<r a='1/><r a='2/>", "line 2: the tag contains '<'"),
        ("", "line 2: the file ends before </all>"),
        ("<r a", "line 2: the file ends inside a tag"),
        ("</all>\nx", "line 3: there is text outside"),
        ("<s/>", "both <r> and <s>, so ROW_TAG is required"),
        (&"<r>".repeat(100), "more than 64 levels"),
        (&format!("<r>{}", "x".repeat(2000)), "line 2 is larger than 1000 bytes"),
        (&format!("<!--{}", "x".repeat(2000)), "line 2 is larger than 1000 bytes"),
    ] {
        let found = read("", format!("<all><r/>\n{rest}"));
        assert!(found.len() == 2 && found[0] == "1 {}" && found[1].contains(reason), "{found:?}");
    }
}

#[test]
fn the_declared_encoding_is_used() {
    let file = |label: &str, text: &[u8]| {
        [format!("<?xml version='1.0' encoding='{label}'?><r>").as_bytes(), text, b"</r>"].concat()
    };
    let marked = [crate::charset::BOM, &file("latin1", "é".as_bytes())].concat();
    for file in [file("ISO-8859-1", b"\xe9"), file("utf-16", "é".as_bytes()), marked] {
        assert_eq!(read("r", file), [r#"1 {"r":"é"}"#]);
    }
    assert_eq!(read("r", file("UTF-8", b"\xe9")), ["1 invalid XML: invalid UTF-8"]);
    assert!(read("r", file("cp037", b""))[0].contains("'cp037'"));
}

#[test]
fn invalid_utf_8_in_markup_spoils_only_its_row() {
    let file = b"<all><!-- \xe9 --><?note \xe9?>\n<r><![CDATA[\xe9]]></r>\n<r>a</r></all>";
    assert_eq!(read("r", file), ["2 invalid XML: invalid UTF-8", r#"3 {"r":"a"}"#]);
}

#[test]
fn values_take_the_shape_of_the_type() {
    for (ty, value, expected) in [
        ("ARRAY(INT)", r#""1""#, r#"["1"]"#),
        ("ARRAY(INT)", r#""\n ""#, "[]"),
        ("ARRAY(INT)", r#"{"n":["",{"_text":"2","u":"m"}]}"#, r#"[null,"2"]"#),
        ("ARRAY(TUPLE(a INT))", r#"{"a":"1"}"#, r#"[{"a":"1"}]"#),
        ("ARRAY(TUPLE(a INT))", r#"{"item":{"a":""}}"#, r#"[{"a":null}]"#),
        ("TUPLE(_text INT, u VARCHAR)", r#""1""#, r#"{"_text":"1"}"#),
    ] {
        let mut out = Vec::new();
        coerce::write(value.as_bytes(), &SqlType::parse(ty).unwrap(), &mut out);
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{ty}");
    }
}
