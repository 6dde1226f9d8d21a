//! Rewrites the status packets that the client library would reject or misread.
//!
//! russh-sftp 4.0 ends the session at a status without text. It turns every code of a later protocol version into a general
//! failure, also the one for a missing directory. This module can go when the library handles both.

use std::io::{ErrorKind, Result};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

/// Some servers return thousands of names at once.
pub(super) const MAX_PACKET_BYTES: u32 = 4 << 20;
const BUFFER_BYTES: usize = 256 << 10;
/// A packet's length, type and id.
const HEADER_BYTES: usize = 9;

const STATUS: u8 = 101;

const NO_SUCH_FILE: u32 = 2;
const FAILURE: u32 = 4;
const LAST_KNOWN_STATUS: u32 = 8;
const NO_SUCH_PATH: u32 = 10;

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

async fn relay_responses(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> Result<()> {
    loop {
        let length = from.read_u32().await?;
        if !(1..=MAX_PACKET_BYTES).contains(&length) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut packet = vec![0; 4 + length as usize];
        from.read_exact(&mut packet[4..]).await?;
        if packet[4] == STATUS {
            let (header, body) = packet.split_at_checked(HEADER_BYTES).ok_or(ErrorKind::InvalidData)?;
            let mut rewritten = header.to_vec();
            rewrite_status(Body(body), &mut rewritten).ok_or(ErrorKind::InvalidData)?;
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

/// Appends the new body of a status packet. Returns `None` if it has no code.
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use russh_sftp::protocol::{Packet, StatusCode};

    use super::*;

    const NAME: u8 = 104;
    const ATTRS: u8 = 105;

    /// What the library reads from a reply whose body is given in hex. `None` if the relay or the library rejects it.
    async fn received(packet_type: u8, body: &str) -> Option<Packet> {
        let packet = hex::decode(format!("{packet_type:02x} 00000007 {body}").replace(' ', "")).unwrap();
        let mut sent = Vec::new();
        push_string(&packet, &mut sent);
        let mut relayed = Vec::new();
        // The relay ends with an error when its input does.
        relay_responses(&sent[..], &mut relayed).await.unwrap_err();
        Packet::try_from(&mut bytes::Bytes::copy_from_slice(relayed.get(4..)?)).ok()
    }

    #[tokio::test]
    async fn a_status_may_lack_its_text_or_have_a_later_code() {
        for (body, code, text) in [
            ("00000001", StatusCode::Eof, ""),
            ("00000003 00000005 78", StatusCode::PermissionDenied, ""),
            ("0000000a 00000001 78", StatusCode::NoSuchFile, "x"),
            ("00000009", StatusCode::Failure, "status 9"),
        ] {
            let Some(Packet::Status(status)) = received(STATUS, body).await else { panic!("{body}") };
            assert_eq!((status.id, status.status_code, status.error_message.as_str()), (7, code, text));
        }
    }

    #[tokio::test]
    async fn a_truncated_status_is_accepted_if_it_has_its_code() {
        let body = "00000003 00000001 78 00000002 656e".replace(' ', "");
        for bytes in 0..body.len() / 2 {
            assert_eq!(received(STATUS, &body[..2 * bytes]).await.is_some(), bytes >= 4, "{bytes}");
        }
    }

    #[tokio::test]
    async fn the_library_skips_extended_attributes_that_are_not_text() {
        let extended = "80000004 000081a4 00000001 00000001 6b 00000002 fffe";
        let Some(Packet::Attrs(reply)) = received(ATTRS, extended).await else { panic!("no attributes") };
        assert_eq!(reply.attrs.permissions, Some(0o100_644));

        let names = format!("00000002 00000001 61 00000000 {extended} 00000001 62 00000000 00000000");
        let Some(Packet::Name(reply)) = received(NAME, &names).await else { panic!("no names") };
        assert_eq!(Vec::from_iter(reply.files.iter().map(|file| file.filename.to_string())), ["a", "b"]);
    }
}
