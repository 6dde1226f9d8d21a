//! Rewrites the valid or common packets that the client library would corrupt or reject.
//!
//! russh-sftp 4.0 ends the session at a status without text, and at a status code of a later protocol version. It reads extended
//! attributes as text. This module can go when the library accepts them all.

use std::io::{ErrorKind, Result};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

/// Some servers return thousands of names at once.
pub(super) const MAX_PACKET_BYTES: u32 = 4 << 20;
const BUFFER_BYTES: usize = 256 << 10;
/// A packet's length, type and id.
const HEADER_BYTES: usize = 9;

const STATUS: u8 = 101;
const NAME: u8 = 104;
const ATTRS: u8 = 105;

const NO_SUCH_FILE: u32 = 2;
const FAILURE: u32 = 4;
const LAST_KNOWN_STATUS: u32 = 8;
const NO_SUCH_PATH: u32 = 10;

/// The flag and the size of each fixed attribute: size, owner, permissions and times.
const ATTRIBUTES: [(u32, usize); 4] = [(1, 8), (2, 8), (4, 4), (8, 8)];
const EXTENDED: u32 = 1 << 31;

/// Appends the new body of a packet. Returns `None` if it is malformed.
type Rewrite = fn(Body<'_>, &mut Vec<u8>) -> Option<()>;

/// Relays packets until either side ends.
pub(super) fn with_plain_packets(server: impl AsyncRead + AsyncWrite + Send + 'static) -> DuplexStream {
    let (stream, client) = tokio::io::duplex(BUFFER_BYTES);
    let (mut from_client, to_client) = tokio::io::split(client);
    let (from_server, mut to_server) = tokio::io::split(server);
    tokio::spawn(async move {
        tokio::select! {
            _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
            _ = relay_responses(from_server, to_client) => {}
        }
    });
    stream
}

fn rewrite_of_response(packet_type: u8) -> Option<Rewrite> {
    match packet_type {
        STATUS => Some(rewrite_status),
        NAME => Some(rewrite_names),
        ATTRS => Some(|mut body, out| copy_fixed_attributes(&mut body, out)),
        _ => None,
    }
}

async fn relay_responses(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> Result<()> {
    loop {
        let length = from.read_u32().await?;
        if !(1..=MAX_PACKET_BYTES).contains(&length) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut packet = vec![0; 4 + length as usize];
        from.read_exact(&mut packet[4..]).await?;
        if let Some(rewrite) = rewrite_of_response(packet[4]) {
            let (header, body) = packet.split_at_checked(HEADER_BYTES).ok_or(ErrorKind::InvalidData)?;
            let mut rewritten = header.to_vec();
            rewrite(Body(body), &mut rewritten).ok_or(ErrorKind::InvalidData)?;
            packet = rewritten;
        }
        let length = packet.len() as u32 - 4;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        to.write_all(&packet).await?;
    }
}

/// The unread part of a packet.
struct Body<'a>(&'a [u8]);

impl<'a> Body<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }
}

fn push_string(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend((bytes.len() as u32).to_be_bytes());
    out.extend(bytes);
}

fn rewrite_status(mut body: Body<'_>, out: &mut Vec<u8>) -> Option<()> {
    let code = body.number()?;
    let text = String::from_utf8_lossy(body.string().unwrap_or_default());
    let (code, text) = match code {
        ..=LAST_KNOWN_STATUS => (code, text),
        NO_SUCH_PATH => (NO_SUCH_FILE, text),
        _ => (FAILURE, format!("status {code} {text:.200}").into()),
    };
    out.extend(code.to_be_bytes());
    push_string(text.trim_end().as_bytes(), out);
    push_string(b"", out);
    Some(())
}

fn rewrite_names(mut body: Body<'_>, out: &mut Vec<u8>) -> Option<()> {
    let count = body.number()?;
    out.extend(count.to_be_bytes());
    for _ in 0..count {
        let name = body.string()?;
        let long_name = body.string()?;
        push_string(name, out);
        push_string(long_name, out);
        copy_fixed_attributes(&mut body, out)?;
    }
    Some(())
}

fn copy_fixed_attributes(body: &mut Body<'_>, out: &mut Vec<u8>) -> Option<()> {
    let flags = body.number()?;
    out.extend((flags & !EXTENDED).to_be_bytes());
    let length = ATTRIBUTES.iter().filter(|(flag, _)| flags & flag != 0).map(|(_, size)| size).sum();
    out.extend(body.take(length)?);
    if flags & EXTENDED != 0 {
        for _ in 0..body.number()? {
            body.string()?;
            body.string()?;
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn rewritten(packet_type: u8, body: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        rewrite_of_response(packet_type)?(Body(body), &mut out).map(|()| out)
    }

    fn bytes(text: &str) -> Vec<u8> {
        hex::decode(text.replace(' ', "")).unwrap()
    }

    #[test]
    fn replies_get_the_form_that_the_library_reads_and_cut_ones_do_not_panic() {
        let name = "00000001 61 00000000";
        let extended = "80000004 000081a4 00000001 00000001 6b 00000001 76";
        for (packet_type, body, expected) in [
            (STATUS, "00000001", "00000001 00000000 00000000"),
            (STATUS, "0000000a 00000001 78", "00000002 00000001 78 00000000"),
            (STATUS, "00000009", "00000004 00000008 7374617475732039 00000000"),
            (ATTRS, extended, "00000004 000081a4"),
            (
                NAME,
                &format!("00000002 {name} {extended} {name} 00000000"),
                &format!("00000002 {name} 00000004 000081a4 {name} 00000000"),
            ),
        ] {
            let body = bytes(body);
            assert_eq!(rewritten(packet_type, &body), Some(bytes(expected)));
            let accepts_cut = (0..body.len()).any(|end| rewritten(packet_type, &body[..end]).is_some());
            assert!(!accepts_cut || packet_type == STATUS, "{expected}");
        }
    }
}
