//! Corrects the number formats that calamine would take for dates.
//!
//! Programs write units without quotes, as in `0.00 EUR` or `0.0 kg`. Calamine 0.41 takes `E`, `g` and other letters for parts of
//! a date, so that 12.5 becomes a day in 1900. It gets styles in which such formats are plain numbers.

use std::io::{BufReader, Read, Write};

use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, Writer};
use stevedore_types::Result;

use super::package::{damaged, damaged_xml};

const FORMAT_CODE: &str = "formatCode";

/// Whether a tag defines a format that shows a number with a unit.
pub(super) fn defines_number_with_unit(tag: &BytesStart<'_>) -> bool {
    if tag.local_name().into_inner() != "numFmt" {
        return false;
    }
    let Ok(Some(code)) = tag.try_get_attribute(FORMAT_CODE) else { return false };
    quick_xml::escape::unescape(&code.value).is_ok_and(|code| is_number_with_unit(&code))
}

/// Copies a validated part with styles, and replaces those formats.
pub(super) fn copy_without_units(styles: impl Read, out: impl Write) -> Result<()> {
    let mut reader = Reader::from_reader(BufReader::new(styles));
    let mut writer = Writer::new(out);
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        let event = match reader.read_event_into(&mut buffer).map_err(damaged_xml)? {
            Event::Eof => return writer.get_mut().flush().map_err(damaged),
            Event::Start(tag) if defines_number_with_unit(&tag) => Event::Start(as_plain_number(&tag)),
            Event::Empty(tag) if defines_number_with_unit(&tag) => Event::Empty(as_plain_number(&tag)),
            other => other,
        };
        writer.write_event(event).map_err(damaged)?;
    }
}

fn as_plain_number(tag: &BytesStart<'_>) -> BytesStart<'static> {
    let mut plain = tag.to_owned();
    plain.clear_attributes();
    plain.extend_attributes(tag.attributes().flatten().filter(|other| other.key.into_inner() == "numFmtId"));
    plain.push_attribute((FORMAT_CODE, "0"));
    plain
}

/// A format with a digit placeholder is a number, unless a date or time precedes it: `ss.000`, `yyyy-mm-dd 00:00`.
pub(super) fn is_number_with_unit(code: &str) -> bool {
    let symbols = first_section(code).replace("general", "#");
    let Some(placeholder) = symbols.find(['0', '#', '?']) else { return false };
    let before = &symbols[..placeholder];
    let words = || before.split(|c: char| !c.is_ascii_alphabetic());
    let is_fraction = before.ends_with("s.") && words().nth_back(1) == Some("s");
    // As in `20yy`.
    let is_literal = before.ends_with(|c: char| c.is_ascii_digit());
    let has_letters = symbols.contains(|c: char| c.is_ascii_alphabetic());
    has_letters && !is_fraction && !is_literal && !words().any(is_date_word)
}

/// Currencies such as `DM` and `SSP` have either no doubled letter, or one that dates lack.
fn is_date_word(word: &str) -> bool {
    word.chars().all(|c| "ymdhst".contains(c)) && word.as_bytes().windows(2).any(|pair| pair[0] == pair[1])
}

/// The format of positive numbers in lower case, with a space for each literal, color, condition or locale.
fn first_section(code: &str) -> String {
    let mut symbols = String::new();
    let mut rest = code.chars().map(|c| c.to_ascii_lowercase());
    while let Some(symbol) = rest.next() {
        match symbol {
            ';' => break,
            '"' => _ = rest.find(|c| *c == '"'),
            '\\' | '_' | '*' => _ = rest.next(),
            '[' => {
                let content: String = rest.by_ref().take_while(|c| *c != ']').collect();
                let is_elapsed_time = !content.is_empty() && content.chars().all(|c| "hms".contains(c));
                if is_elapsed_time {
                    symbols.push_str("hh");
                }
            }
            _ => {
                symbols.push(symbol);
                continue;
            }
        }
        symbols.push(' ');
    }
    symbols
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digit_placeholders_make_a_number_unless_they_follow_a_date() {
        for code in [
            "#,##0.00 EUR",
            "0.00 kg",
            "0 mm",
            "0.0 m/s",
            "USD #,##0;USD -#,##0",
            "DM 0.00",
            "SSP 0",
            "Rs.0.00",
            "[Red][>5]# ?/? days",
            "\"dd\" 0 h",
            "General kg",
        ] {
            assert!(is_number_with_unit(code), "{code}");
        }
        for code in [
            "d mmm yyyy",
            "mm:ss.000",
            "h:m:s.0",
            "[s].00",
            "[h]:mm:ss,0",
            "yyyy-mm-dd 00:00:00",
            "yyyy-mm-ddT00:00",
            "dd.mm.20yy",
            "d.m.20yy",
            "[$-F800]dddd",
            "\"Q0 #\"yyyy",
            "\\0d/m",
            "yyyy;0",
            "#,##0.00 \"EUR\"",
        ] {
            assert!(!is_number_with_unit(code), "{code}");
        }
    }
}
