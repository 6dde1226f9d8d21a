//! Reads one XML token at a time. There is no state, so a caller can resume at any token when more input has arrived.

use encoding_rs::Encoding;
use quick_xml::Reader;
use quick_xml::errors::{Error, SyntaxError};
use quick_xml::events::Event;
use quick_xml::events::attributes::Attributes;
use quick_xml::parser::{ElementParser, Parser as _};

use crate::parse::Reason;

const MAX_NAME_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    Start {
        name: &'a [u8],
        attributes: &'a [u8],
        is_empty: bool,
    },
    End(&'a [u8]),
    Text {
        is_blank: bool,
    },
    CData,
    /// A comment, processing instruction or declaration.
    Ignored,
}

/// Returns the first token and its length, or `None` if more input is needed. Text may continue in the next token.
pub(super) fn first_token(bytes: &[u8]) -> Result<Option<(Token<'_>, usize)>, Reason> {
    match bytes {
        [] | [b'<'] | [b'<', _] => Ok(None),
        [b'<', b'!' | b'?', ..] => {
            let mut reader = Reader::from_reader(bytes);
            match reader.read_event() {
                // Invalid UTF-8 spoils only the row that contains it, so such a token still has an end.
                Ok(_) | Err(Error::Encoding(_)) => {}
                Err(Error::Syntax(error)) if error != SyntaxError::InvalidBangMarkup => return Ok(None),
                Err(_) => return Err("expected a comment, CDATA or DOCTYPE after '<!'"),
            }
            let token = if bytes.starts_with(b"<![") { Token::CData } else { Token::Ignored };
            Ok(Some((token, reader.buffer_position() as usize)))
        }
        [b'<', b'/' | b'_' | b':' | b'a'..=b'z' | b'A'..=b'Z' | 0x80.., ..] => {
            let Some(end) = ElementParser::Outside.feed(bytes) else { return Ok(None) };
            Ok(Some((tag(&bytes[1..end])?, end + 1)))
        }
        [b'<', ..] => Err("expected a name after '<'; in text, write it as &lt;"),
        _ => {
            let end = memchr::memchr(b'<', bytes).unwrap_or(bytes.len());
            Ok(Some((Token::Text { is_blank: bytes[..end].trim_ascii_start().is_empty() }, end)))
        }
    }
}

fn tag(content: &[u8]) -> Result<Token<'_>, Reason> {
    // Without this check, an unclosed quote could swallow the following rows.
    if content.contains(&b'<') {
        return Err("the tag contains '<'; it may be missing a quote or '>'");
    }
    let (content, is_empty) = match content {
        [b'/', name @ ..] => return Ok(Token::End(name.trim_ascii_end())),
        [content @ .., b'/'] => (content, true),
        _ => (content, false),
    };
    let (name, attributes) =
        content.split_at(content.iter().position(u8::is_ascii_whitespace).unwrap_or(content.len()));
    if name.len() > MAX_NAME_BYTES {
        return Err("the element name is longer than 1024 bytes");
    }
    Ok(Token::Start { name, attributes, is_empty })
}

/// The tokens of a text and their positions, up to the first that is invalid or incomplete.
pub(crate) fn tokens(text: &str) -> impl Iterator<Item = (Token<'_>, std::ops::Range<usize>)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let (token, length) = first_token(&text.as_bytes()[at..]).ok()??;
        at += length;
        Some((token, at - length..at))
    })
}

/// Converts a part of a token that [`tokens`] returned.
pub(crate) fn as_str(part: &[u8]) -> &str {
    std::str::from_utf8(part).unwrap_or_default()
}

/// The names and the escaped values of a tag's attributes, without those that only instruct an XML processor.
pub(crate) fn data_attributes(written: &[u8]) -> impl Iterator<Item = Result<(&str, &str), Reason>> {
    let mut attributes = Attributes::new(as_str(written), 0);
    // The check for duplicates takes quadratic time.
    attributes.with_checks(false);
    let pairs = attributes.map(|attribute| match attribute.map(|found| (found.key.0, found.value)) {
        Ok((name, std::borrow::Cow::Borrowed(value))) => Ok((name, value)),
        _ => Err("an attribute is not written as name=\"value\""),
    });
    pairs.filter(|pair| {
        !pair.is_ok_and(|(name, _)| {
            matches!(
                name.split_once(':').unwrap_or((name, "")),
                ("xmlns", _) | ("xml", "space") | (_, "schemaLocation" | "noNamespaceSchemaLocation")
            )
        })
    })
}

/// Removes the namespace prefix.
pub(crate) fn local_name(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, local)| local)
}

/// The encoding label in the declaration at the start of a file, unless the file is UTF-8.
pub(crate) fn declared_label(head: &[u8]) -> Option<String> {
    let head = Some(head.trim_ascii_start()).filter(|head| head.starts_with(b"<?xml"))?;
    let Ok(Event::Decl(declaration)) = Reader::from_reader(head).read_event() else { return None };
    let label = declaration.encoding()?.ok()?;
    // .NET declares UTF-16 for documents that are later saved as UTF-8. Real UTF-16 would not have been readable here.
    let is_utf_8 = Encoding::for_label_no_replacement(label.as_bytes())
        .is_some_and(|encoding| encoding.output_encoding() == encoding_rs::UTF_8);
    (!is_utf_8).then(|| label.into_owned())
}
