//! Unescapes JSON strings.

use crate::parse::Reason;

pub(crate) const LONE_SURROGATE: Reason = "unpaired surrogate in a \\u escape; to read it as U+FFFD, use json_replace_surrogates(v), or \
    ENCODING_ERROR_MODE = REPLACE for a JSON file";
/// For text that is known to come from a JSON file.
pub(crate) const LONE_SURROGATE_IN_FILE: Reason =
    "unpaired surrogate in a \\u escape; use ENCODING_ERROR_MODE = REPLACE to load it as U+FFFD";

/// Appends the unescaped content of a string. `content` has no quotes and was validated by the scanner.
///
/// # Errors
/// A `\u` escape is an unpaired surrogate, which has no UTF-8 form.
pub(crate) fn unescape(content: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    let mut rest = content;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (plain, length) = match rest.get(at + 1) {
            Some(b'b') => (8, 2),
            Some(b'f') => (12, 2),
            Some(b'n') => (b'\n', 2),
            Some(b'r') => (b'\r', 2),
            Some(b't') => (b'\t', 2),
            Some(b'u') => {
                let (c, length) = code_point(&rest[at..])?;
                out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[at + length..];
                continue;
            }
            Some(other) => (*other, 2),
            None => return Err("unclosed string"),
        };
        out.push(plain);
        rest = &rest[at + length..];
    }
    out.extend_from_slice(rest);
    Ok(())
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
        [b'\\', b'u', digits @ ..] => {
            let digits = std::str::from_utf8(digits.get(..4)?).ok()?;
            u32::from_str_radix(digits, 16).ok()
        }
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
