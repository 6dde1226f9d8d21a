//! An encoding comes from a byte order mark, ENCODING or an XML declaration, and is never guessed.
#![allow(clippy::unwrap_used)]

use super::*;

const PLZEN: &[u8] = b"city,n\nUlm,1\nPlze\xf2,2\n";

fn head(bytes: &[u8]) -> Head<'_> {
    Head { name: "a", bytes, is_whole: true }
}

fn stating(encoding: &str) -> FileFormat {
    let mut format = FileFormat { encoding: encoding.to_owned(), ..FileFormat::defaults(FormatKind::Csv) };
    set(&mut format, "ENCODING");
    format
}

fn utf_16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn text_that_is_not_utf_8_stops_with_its_line_and_the_option() {
    for (bytes, line, example) in [
        (PLZEN, 3, "ENCODING = 'windows-1252'"),
        (b"\xc4\xe3\xba\xc3,n\na,1\n", 1, "ENCODING = 'windows-1252'"),
        (b"{\"a\":\"x\"}\n{\"a\":\"\xc4\xe3\xba\xc3\"}\n", 2, "ENCODING = 'windows-1252'"),
        (b"city,n\rPlze\xf2,2\r", 2, "ENCODING = 'windows-1252'"),
        (&utf_16("id,name\n1,Ada\n"), 1, "ENCODING = 'UTF-16LE'"),
    ] {
        let error = detect(head(bytes), None).unwrap_err();
        assert!(error.has_code(&Code::INVALID_ENCODING), "{error}");
        let message = error.to_string();
        assert!(message.contains(&format!("line {line} ")) && message.contains(example), "{message}");
    }
    let csv = FileFormat::defaults(FormatKind::Csv);
    assert!(detect(head(PLZEN), Some(&csv)).is_err());
    assert_eq!(detect_briefly(head(PLZEN), &csv), None);
}

#[test]
fn a_stated_encoding_is_kept_and_leaves_the_format_open() {
    for (bytes, encoding, kind, first) in [
        (&b"Plze\xf2,n\nUlm,1\n"[..], "windows-1250", FormatKind::Csv, "Plzeň"),
        (b"{\"\xc4\xe3\xba\xc3\":1}\n{\"\xc4\xe3\xba\xc3\":2}\n", "GBK", FormatKind::Ndjson, "你好"),
        (&utf_16("Plzeň,n\nUlm,1\n"), "UTF-16LE", FormatKind::Csv, "Plzeň"),
    ] {
        let found = detect_in_encoding(head(bytes), &stating(encoding)).unwrap();
        assert_eq!((found.look.format.kind, found.first_record[0].as_str()), (kind, first));
        assert!(found.look.format.to_string().contains(&format!("ENCODING = '{encoding}'")));
    }
    // The load rejects the row that is damaged.
    assert!(detect(head(PLZEN), Some(&stating("UTF-8"))).is_ok());
}

#[test]
fn a_mark_or_a_declaration_needs_no_option() {
    let declared =
        b"<?xml version='1.0' encoding='windows-1250'?><a><r><c>Plze\xf2</c></r><r><c>x</c></r></a>";
    for bytes in [&utf_16("\u{feff}Plzeň,n\nUlm,1\n")[..], declared] {
        assert!(!detect(head(bytes), None).unwrap().look.format.is_explicit("ENCODING"));
    }
}

#[test]
fn utf_8_in_a_legacy_encoding_is_reported() {
    let is_garbled = |bytes: &[u8]| {
        let found = detect(head(bytes), Some(&stating("windows-1250"))).unwrap();
        found.diagnostics().iter().any(|note| note.diagnostic.code == Code::GARBLED_TEXT)
    };
    assert!(is_garbled("city,n\nPlzeň,2\n".as_bytes()));
    assert!(!is_garbled(PLZEN) && !is_garbled(b"city,n\nUlm,1\n"));
}
