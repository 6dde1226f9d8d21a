//! Recognizes OpenPGP messages (RFC 9580), so that they are refused instead of being read as text.
//!
//! They have no magic bytes. Neither have deflate and Brotli streams, so several fields must be plausible.

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;

const ARMOR: &[u8] = b"-----BEGIN PGP MESSAGE-----";

// Packet types.
const PUBLIC_SESSION_KEY: u8 = 1;
const SYMMETRIC_SESSION_KEY: u8 = 3;
const ONE_PASS_SIGNATURE: u8 = 4;
const MARKER: u8 = 10;
const ENCRYPTED_DATA: [u8; 3] = [9, 18, 20];

/// Enough for a session key that is encrypted with 16,384-bit RSA.
const MAX_KEY_PACKET_BYTES: usize = 2_100;

pub(super) fn error() -> Error {
    Error::bad_data("it is encrypted or signed with PGP, which is not supported")
        .hint("decrypt it first, for example with gpg --decrypt, and load the result")
        .diagnosed(Code::CONTAINER_ERROR)
}

pub(super) fn is_message(head: &[u8]) -> bool {
    if head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head).trim_ascii_start().starts_with(ARMOR) {
        return true;
    }
    let Some((length, body)) = first_packet(head) else { return false };
    // Each body starts with its version, and names its algorithms.
    let is_session_key = match (packet_type(head[0]), body) {
        (Some(MARKER), [b'P', b'G', b'P', ..]) => return length == 3,
        (Some(ONE_PASS_SIGNATURE), [3, 0 | 1, 1..=14, 1..=28, ..]) => return length == 13,
        (Some(PUBLIC_SESSION_KEY), [3, ..]) => matches!(body.get(9), Some(1 | 2 | 16 | 18 | 25 | 26)),
        (Some(PUBLIC_SESSION_KEY), [6, 21, 4, ..] | [6, 33, 6, ..]) => true,
        (Some(SYMMETRIC_SESSION_KEY), [4 | 5, 1..=13, 0..=4, ..] | [6, _, 7..=13, 1..=3, ..]) => true,
        _ => false,
    };
    let may_follow =
        |next| matches!(next, PUBLIC_SESSION_KEY | SYMMETRIC_SESSION_KEY) || ENCRYPTED_DATA.contains(&next);
    is_session_key
        && length <= MAX_KEY_PACKET_BYTES
        && body.get(length).is_none_or(|byte| packet_type(*byte).is_some_and(may_follow))
}

/// Whether it starts as the output of `gpg --sign` does. Two bytes suffice only for binary data that matches no codec.
pub(super) fn is_compressed_packet(head: &[u8]) -> bool {
    matches!(head, [0xa3, 1..=3, ..])
}

fn packet_type(first_byte: u8) -> Option<u8> {
    match first_byte {
        0xc0.. => Some(first_byte & 0x3f),
        0x80.. => Some((first_byte >> 2) & 0x0f),
        _ => None,
    }
}

/// The length of a short packet, and the bytes after its header.
fn first_packet(head: &[u8]) -> Option<(usize, &[u8])> {
    let two_bytes = |high, low| usize::from(u16::from_be_bytes([high, low]));
    match *head {
        [0xc0..=0xff, length @ 0..192, ..] => Some((length.into(), &head[2..])),
        [0xc0..=0xff, high @ 192..224, low, ..] => Some((two_bytes(high - 192, low) + 192, &head[3..])),
        [first @ 0x80..0xc0, length, ..] if first & 3 == 0 => Some((length.into(), &head[2..])),
        [first @ 0x80..0xc0, high, low, ..] if first & 3 == 1 => Some((two_bytes(high, low), &head[3..])),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_told_from_similar_bytes() {
        for (head, expected) in [
            (&b"\r\n-----BEGIN PGP MESSAGE-----\n"[..], true),
            (b"\x85\x02\x0c\x03key-id-8\x01", true),
            (b"\xc1\xc0\x4c\x03key-id-8\x01", true),
            (b"\x84\x5e\x03key-id-8\x12", true),
            (b"\x8c\x0d\x04\x09\x03\x02saltsalt\xff\xd2", true),
            (b"\xa8\x03PGP", true),
            (b"\x8c\x0d\x04\x09\x03\x02saltsalt\xffx", false),
            (b"\x85\x92\x0c\x03key-id-8\x01", false),
            (b"\x84\x5e\x03key-id-8x", false),
            (b"1,-----BEGIN PGP MESSAGE-----", false),
            ("Äpfel,Öl\n".as_bytes(), false),
            (b"\x85", false),
            (b"", false),
        ] {
            assert_eq!(is_message(head), expected, "{}", head.escape_ascii());
        }
    }
}
