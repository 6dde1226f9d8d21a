//! Identifies codecs, archives and binary formats by the first bytes of a stream.

use std::io::Read;

use encoding_rs::Encoding;
use stevedore_types::diagnostic::{Code, Remedy};
use stevedore_types::file_format::{Compression, FormatKind};
use stevedore_types::{Error, ErrorKind, Result, remedy};

use super::codecs::{Decompressed, LZ4_MAGIC, SNAPPY_MAGIC, is_skippable_frame};
use super::{pgp, tar, unreadable, zip};
use crate::xlsx;

/// The number of leading bytes that identify a stream.
pub(crate) const SIGNATURE_BYTES: usize = tar::BLOCK_BYTES;

const MAGIC_BYTES: &[(&[u8], Compression)] = &[
    (b"\x1f\x8b", Compression::Gzip),
    (b"\x28\xb5\x2f\xfd", Compression::Zstd),
    (b"\xfd7zXZ\0", Compression::Xz),
    (zip::LOCAL_HEADER, Compression::Zip),
    (zip::DIRECTORY_END, Compression::Zip),
    (LZ4_MAGIC, Compression::Lz4),
    (SNAPPY_MAGIC, Compression::Snappy),
];

const UNSUPPORTED: &[(&[u8], &str)] = &[
    (b"Rar!\x1a\x07", "a RAR archive"),
    (b"7z\xbc\xaf", "a 7z archive"),
    (b"PK\x07\x08", "a split zip archive"),
    (b"\x89LZO\0", "an LZO stream"),
    (b"\x1f\x9d", "a Unix compress (.Z) stream"),
    (b"]\0\0\x80\0", "a legacy LZMA stream"),
    (b"\x02\x21\x4c\x18", "a legacy LZ4 stream"),
    (b"LZ4Block", "an lz4-java block stream"),
    (b"\x82SNAPPY\0", "a snappy-java stream"),
];

pub(super) fn signature(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(SIGNATURE_BYTES)]
}

/// Allows the control characters that serve as delimiters.
pub(super) fn is_text(head: &[u8]) -> bool {
    Encoding::for_bom(head).is_some() || !head.iter().any(|byte| matches!(byte, 0 | 3..=8 | 14..=25))
}

fn is_utf8(head: &[u8]) -> bool {
    std::str::from_utf8(head).err().is_none_or(|error| error.error_len().is_none())
}

/// Whether a decoder accepts all of `head`, or enough of it.
fn can_start(codec: Compression, head: &[u8]) -> bool {
    let mut input = head;
    let decoded = Decompressed::new(codec, head, &mut input)
        .take(4 * SIGNATURE_BYTES as u64)
        .read_to_end(&mut Vec::new());
    decoded.err().is_none_or(|error| error.kind() == std::io::ErrorKind::UnexpectedEof)
}

/// The codec whose magic bytes start a stream.
pub(super) fn marked_codec(head: &[u8]) -> Option<Compression> {
    // Text may start with `BZh`, so the marker of a block or of the end must follow.
    if head.starts_with(b"BZh") && matches!(head.get(4..10), Some(b"1AY&SY" | b"\x17rE8P\x90")) {
        return Some(Compression::Bz2);
    }
    MAGIC_BYTES.iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, codec)| *codec)
}

/// The codec of a stream. `named` is the one that its name suggests, which decides if the content does not.
pub(super) fn codec(head: &[u8], named: Compression) -> Compression {
    if let Some(codec) = marked_codec(head) {
        return codec;
    }
    if matches!(head, [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..])
        && (named != Compression::None || !is_text(head))
        && !is_utf8(head)
        && can_start(Compression::Deflate, head)
    {
        return Compression::Deflate;
    }
    let is_cut_magic =
        || head.starts_with(b"BZh") || MAGIC_BYTES.iter().any(|(magic, _)| magic.starts_with(head));
    match named {
        _ if tar::is_archive(head) && !can_start(named, head) => Compression::None,
        Compression::Brotli | Compression::Deflate | Compression::RawDeflate => {
            if is_text(head) && is_utf8(head) && !can_start(named, head) { Compression::None } else { named }
        }
        Compression::Lz4 | Compression::Snappy if !is_text(head) => named,
        _ if is_skippable_frame(head) => Compression::Zstd,
        Compression::None => hadoop_codec(head).unwrap_or(named),
        // HTTP clients decompress files without renaming them.
        _ if is_text(head) && !is_cut_magic() => Compression::None,
        _ => hadoop_codec(head).unwrap_or(named),
    }
}

/// Hadoop's format has no magic bytes. It starts with an uncompressed and a compressed length.
fn hadoop_codec(head: &[u8]) -> Option<Compression> {
    // Twice Hadoop's default, and less than any two characters of UTF-16.
    const MAX_BLOCK: usize = 512 << 10;
    const MIN_FULL_BLOCK: usize = 32 << 10;
    let length_at = |at: usize| Some(u32::from_be_bytes(*head.get(at..)?.first_chunk()?) as usize);
    let (total, compressed, block) = (length_at(0)?, length_at(4)?, head.get(8..)?);
    if head[0] > 8 || !(1..=MAX_BLOCK.min(total + total / 6 + 32)).contains(&compressed) {
        return None;
    }
    // A Snappy block starts with its uncompressed length, and an LZ4 block with a number of literals.
    match snap::raw::decompress_len(block) {
        Ok(size) if size == total || (MIN_FULL_BLOCK..total.min(MAX_BLOCK)).contains(&size) => {
            Some(Compression::Snappy)
        }
        _ => (*block.first()? >= 0x10).then_some(Compression::Lz4),
    }
}

fn unsupported(head: &[u8]) -> Option<&'static str> {
    UNSUPPORTED.iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, what)| *what)
}

/// Describes a compressed file or an archive.
fn container(bytes: &[u8]) -> Option<String> {
    let head = signature(bytes);
    match codec(head, Compression::None) {
        Compression::None if tar::is_archive(head) => Some("a tar archive".to_owned()),
        Compression::None => unsupported(head).map(str::to_owned),
        codec => Some(describe(codec)),
    }
}

pub(super) fn describe(codec: Compression) -> String {
    match codec {
        Compression::None => "uncompressed".to_owned(),
        Compression::Zip => "a zip archive".to_owned(),
        codec => format!("{}-compressed", codec.as_str().to_ascii_lowercase()),
    }
}

/// Whether the first bytes of a file show no codec, archive or encryption.
pub(crate) fn is_plain(bytes: &[u8]) -> bool {
    container(bytes).is_none() && !is_pgp(bytes)
}

/// Only for bytes that match no codec.
pub(super) fn is_pgp(bytes: &[u8]) -> bool {
    let head = signature(bytes);
    pgp::is_message(head) || (pgp::is_compressed_packet(head) && !is_text(head))
}

/// The binary format of a file that starts with `bytes`.
pub(crate) fn binary_format(bytes: &[u8]) -> Option<FormatKind> {
    let head = signature(bytes);
    if xlsx::is_workbook(bytes) {
        return Some(FormatKind::Xlsx);
    }
    // Most magic bytes are letters, which may also start a header (`ORCID`) or the first name in a tar archive.
    FormatKind::of_magic(head)
        .filter(|kind| (*kind == FormatKind::Avro || !is_text(head)) && !tar::is_archive(head))
}

/// The codec of a Parquet file that was compressed as a whole, given its first [`crate::sniff::HEAD_BYTES`].
pub fn parquet_codec(bytes: &[u8]) -> Option<Compression> {
    let codec = marked_codec(bytes).filter(|codec| matches!(codec, Compression::Gzip | Compression::Zstd))?;
    let mut content = Vec::new();
    // What precedes an error is enough, because the bytes are only the start of the file.
    let _ =
        Decompressed::new(codec, bytes, &mut &*bytes).take(SIGNATURE_BYTES as u64).read_to_end(&mut content);
    (binary_format(&content) == Some(FormatKind::Parquet)).then_some(codec)
}

/// Fails for a stream that cannot be read as text. `is_nested` means that it came out of a codec or an archive.
pub(super) fn refuse(head: &[u8], is_nested: bool) -> Result<()> {
    if let Some(what) = unsupported(head) {
        return Err(unreadable(format!("it is {what}, which is not supported")));
    }
    if pgp::is_message(signature(head)) {
        return Err(pgp::error());
    }
    xlsx::refuse_other_spreadsheet(head)?;
    match binary_format(head) {
        Some(kind) if is_nested => Err(nested_binary(&format!("it contains {kind} data"), kind)),
        Some(FormatKind::Xlsx) => Err(Error::bad_data("it is an Excel workbook")
            .suggest(remedy!("use `TYPE = XLSX PARSE_HEADER = TRUE`"))
            .diagnosed(Code::CONTAINER_ERROR)),
        _ => Ok(()),
    }
}

fn nested_binary(finding: &str, kind: FormatKind) -> Error {
    let exception = if kind == FormatKind::Parquet {
        remedy!(", except from gzip or zstd with `TYPE = PARQUET`")
    } else {
        Remedy::default()
    };
    Error::from_remedy(
        ErrorKind::BadData,
        remedy!(
            "{}, but {} cannot be read from inside an archive or a compressed file{}",
            finding,
            kind,
            exception
        ),
    )
    .hint(super::EXTRACT)
    .diagnosed(Code::CONTAINER_ERROR)
}

/// The error for a file that was expected to have a binary format, if its first bytes show a codec, an archive or PGP.
pub fn container_error(bytes: &[u8], expected: FormatKind) -> Option<Error> {
    if is_pgp(bytes) {
        return Some(pgp::error());
    }
    let what = container(bytes).filter(|_| binary_format(bytes).is_none())?;
    Some(nested_binary(&format!("it is {what}"), expected))
}
