//! Shows the client library every file handle in hexadecimal.
//!
//! A handle is arbitrary bytes, but russh-sftp 3.0.1 replaces those that are not UTF-8. It would thus corrupt the 129th handle of a
//! server that numbers them, and most random ones. This module can go when the library keeps the bytes.

use std::io::{ErrorKind, Result};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

/// Some servers return thousands of names at once.
pub(super) const MAX_PACKET_BYTES: u32 = 4 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// The packet types CLOSE, READ and READDIR. A session sends no other request with a handle.
const REQUESTS: &[u8] = &[4, 5, 12];
/// The packet type HANDLE.
const RESPONSES: &[u8] = &[102];
/// The handle follows the packet's length, type and id.
const HANDLE_OFFSET: usize = 9;

type Conversion = fn(&[u8]) -> Option<Vec<u8>>;

/// Relays packets until either side ends.
pub(super) fn with_text_handles(server: impl AsyncRead + AsyncWrite + Send + 'static) -> DuplexStream {
    let (stream, client) = tokio::io::duplex(BUFFER_BYTES);
    let (from_client, to_client) = tokio::io::split(client);
    let (from_server, to_server) = tokio::io::split(server);
    tokio::spawn(async move {
        tokio::select! {
            _ = relay(from_client, to_server, REQUESTS, |text| hex::decode(text).ok()) => {}
            _ = relay(from_server, to_client, RESPONSES, |bytes| Some(hex::encode(bytes).into())) => {}
        }
    });
    stream
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    types_with_handle: &[u8],
    convert: Conversion,
) -> Result<()> {
    loop {
        let length = from.read_u32().await?;
        if !(1..=MAX_PACKET_BYTES).contains(&length) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut packet = vec![0; 4 + length as usize];
        from.read_exact(&mut packet[4..]).await?;
        if types_with_handle.contains(&packet[4]) {
            packet = convert_handle(&packet, convert).ok_or(ErrorKind::InvalidData)?;
        }
        let length = packet.len() as u32 - 4;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        to.write_all(&packet).await?;
    }
}

fn convert_handle(packet: &[u8], convert: Conversion) -> Option<Vec<u8>> {
    let (header, rest) = packet.split_at_checked(HANDLE_OFFSET)?;
    let (length, rest) = rest.split_first_chunk()?;
    let (handle, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let handle = convert(handle)?;
    Some([header, &(handle.len() as u32).to_be_bytes(), &handle, rest].concat())
}
