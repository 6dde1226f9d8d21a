//! Reads and writes the escapes of JSON strings.

use crate::parse::Reason;

pub(crate) const LONE_SURROGATE: Reason = "unpaired surrogate in a \\u escape; to read it as U+FFFD, use json_replace_surrogates(v), or \
    ENCODING_ERROR_MODE = REPLACE for a JSON file";
/// For text that is known to come from a JSON file.
pub(crate) const LONE_SURROGATE_IN_FILE: Reason =
    "unpaired surrogate in a \\u escape; use ENCODING_ERROR_MODE = REPLACE to load it as U+FFFD";
/// The length of one `\u` escape.
pub(crate) const UNIT_BYTES: usize = 6;

/// Appends the unescaped content of a string. `content` has no quotes and was validated by the scanner.
///
/// # Errors
/// A `\u` escape is an unpaired surrogate, which has no UTF-8 form.
pub(crate) fn unescape(content: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    let mut rest = content;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (character, length) = read_escape(&rest[at..])?;
        push_character(character, out);
        rest = &rest[at + length..];
    }
    out.extend_from_slice(rest);
    Ok(())
}

/// Appends a validated string with the shortest escapes, so that equal strings have equal text. An unpaired surrogate stays an
/// escape, in lowercase.
pub(crate) fn shorten_escapes(mut rest: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        let escape = read_escape(rest);
        let length = escape.map_or(UNIT_BYTES.min(rest.len()), |(_, length)| length);
        match escape {
            Ok((character, _)) => match u8::try_from(character).ok().and_then(required_escape) {
                Some(required) => out.extend_from_slice(required.as_bytes()),
                None => push_character(character, out),
            },
            Err(_) => out.extend(rest[..length].iter().map(u8::to_ascii_lowercase)),
        }
        rest = &rest[length..];
    }
    out.extend_from_slice(rest);
}

/// The shortest escape of a byte that a JSON string cannot contain.
#[inline(always)]
pub(crate) fn required_escape(byte: u8) -> Option<&'static str> {
    static CONTROLS: [&str; 32] = [
        r"\u0000", r"\u0001", r"\u0002", r"\u0003", r"\u0004", r"\u0005", r"\u0006", r"\u0007", r"\b", r"\t",
        r"\n", r"\u000b", r"\f", r"\r", r"\u000e", r"\u000f", r"\u0010", r"\u0011", r"\u0012", r"\u0013",
        r"\u0014", r"\u0015", r"\u0016", r"\u0017", r"\u0018", r"\u0019", r"\u001a", r"\u001b", r"\u001c",
        r"\u001d", r"\u001e", r"\u001f",
    ];
    match byte {
        b'"' => Some(r#"\""#),
        b'\\' => Some(r"\\"),
        _ => CONTROLS.get(usize::from(byte)).copied(),
    }
}

#[inline(always)]
fn push_character(character: char, out: &mut Vec<u8>) {
    if character.is_ascii() {
        out.push(character as u8);
    } else {
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Returns the character and length of the escape at the start of `text`. A surrogate pair counts as one escape.
#[inline(always)]
pub(crate) fn read_escape(text: &[u8]) -> Result<(char, usize), Reason> {
    let character = match text.get(1) {
        Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
        Some(b'b') => '\u{8}',
        Some(b'f') => '\u{c}',
        Some(b'n') => '\n',
        Some(b'r') => '\r',
        Some(b't') => '\t',
        Some(b'u') => return code_point(text),
        Some(_) => return Err("invalid escape"),
        None => return Err("unclosed string"),
    };
    Ok((character, 2))
}

/// Returns a copy of JSON text in which each unpaired surrogate is `\ufffd`, or `None` if there is none. Offsets are unchanged.
pub(crate) fn replace_lone_surrogates(text: &[u8]) -> Option<Vec<u8>> {
    let (mut replaced, mut next) = (None, 0);
    for at in memchr::memchr_iter(b'\\', text) {
        if at < next {
            continue;
        }
        let escape = code_point(&text[at..]);
        next = at + escape.map_or(2, |(_, length)| length);
        if escape == Err(LONE_SURROGATE) {
            replaced.get_or_insert_with(|| text.to_vec())[at + 2..at + 6].copy_from_slice(b"fffd");
        }
    }
    replaced
}

fn unit(text: &[u8]) -> Option<u32> {
    match text {
        [b'\\', b'u', digits @ ..] => digits
            .get(..4)?
            .iter()
            .try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?)),
        _ => None,
    }
}

fn code_point(text: &[u8]) -> Result<(char, usize), Reason> {
    let first = unit(text).ok_or("invalid \\u escape")?;
    if !(0xd800..0xe000).contains(&first) {
        return char::from_u32(first).map(|c| (c, 6)).ok_or(LONE_SURROGATE);
    }
    let second = text.get(6..).and_then(unit).ok_or(LONE_SURROGATE)?;
    if first >= 0xdc00 || !(0xdc00..0xe000).contains(&second) {
        return Err(LONE_SURROGATE);
    }
    char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00))
        .map(|c| (c, 12))
        .ok_or(LONE_SURROGATE)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_lone_surrogates_are_replaced() {
        assert_eq!(replace_lone_surrogates(br"\\ud83d \ud83d\ude00 \u00e9 \ud8"), None);
        let replaced = replace_lone_surrogates(br"\ude00\ud83d\ud83d\ude00\\\uD83D").unwrap();
        assert_eq!(replaced, br"\ufffd\ufffd\ud83d\ude00\\\ufffd");
    }

    #[test]
    fn escapes_resolve_and_lone_surrogates_do_not() {
        let text = |content: &str| {
            let mut out = Vec::new();
            unescape(content.as_bytes(), &mut out).map(|()| String::from_utf8(out).unwrap())
        };
        assert_eq!(text(r#"a\"\\\/\b\f\n\r\tz"#).unwrap(), "a\"\\/\u{8}\u{c}\n\r\tz");
        assert_eq!(text(r"\u00e9\u20AC\ud83d\ude00!").unwrap(), "é€😀!");
        for bad in [r"\ud83d", r"\ude00\ud83d", r"\ud83dx", r"\ud83d\n", r"\ud83d\u0041"] {
            assert!(text(bad).is_err(), "{bad}");
        }
    }
}
