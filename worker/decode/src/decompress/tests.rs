#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::io::Write;

use stevedore_types::file_format::Compression;

use super::*;
use crate::limits::DecompressLimits;

mod unpack;

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

fn compress(codec: Compression, data: &[u8]) -> Vec<u8> {
    let level = flate2::Compression::fast();
    match codec {
        Compression::Gzip => gzip(data),
        Compression::Deflate => {
            let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::RawDeflate => {
            let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), level);
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Bz2 => {
            let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Brotli => {
            let mut out = Vec::new();
            let mut encoder = brotli::CompressorWriter::new(&mut out, 4096, 4, 20);
            encoder.write_all(data).unwrap();
            drop(encoder);
            out
        }
        Compression::Zstd => zstd::encode_all(data, 1).unwrap(),
        Compression::Xz => {
            let mut encoder = liblzma::write::XzEncoder::new(Vec::new(), 1);
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Lz4 => {
            use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
            let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Linked);
            let frame =
                frame.block_checksums(true).content_checksum(true).content_size(Some(data.len() as u64));
            let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
            encoder.write_all(data).unwrap();
            encoder.finish().unwrap()
        }
        Compression::Snappy => {
            let mut encoder = snap::write::FrameEncoder::new(Vec::new());
            encoder.write_all(data).unwrap();
            encoder.into_inner().unwrap()
        }
        Compression::Auto | Compression::None | Compression::Zip => data.to_vec(),
    }
}

fn zip_of(files: &[(&str, &[u8])], method: ::zip::CompressionMethod) -> Vec<u8> {
    let mut writer = ::zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    let options = ::zip::write::SimpleFileOptions::default().compression_method(method);
    writer.add_directory("folder/", options).unwrap();
    for (name, data) in files {
        writer.start_file(*name, options).unwrap();
        writer.write_all(data).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

fn decompress(codec: Compression, input: &[u8], piece: usize, limits: DecompressLimits) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut each = |bytes: &[u8]| {
        assert!(!bytes.is_empty() && bytes.len() <= PIECE);
        out.extend_from_slice(bytes);
        Ok(())
    };
    super::decompress(StoredFile::in_pieces(input, piece), codec, limits, &mut each)?;
    Ok(out)
}

const CODECS: [Compression; 9] = [
    Compression::Lz4,
    Compression::Snappy,
    Compression::Gzip,
    Compression::Deflate,
    Compression::RawDeflate,
    Compression::Bz2,
    Compression::Brotli,
    Compression::Zstd,
    Compression::Xz,
];

fn sample() -> Vec<u8> {
    (0..60_000u32).flat_map(|i| format!("{i},{},x\n", i.wrapping_mul(2_654_435_761)).into_bytes()).collect()
}

#[test]
fn every_codec_gives_back_what_went_in() {
    let data = sample();
    for codec in CODECS {
        for data in [&data[..], b"", b"a"] {
            let packed = compress(codec, data);
            for piece in [1 << 20, 1000, 17] {
                let out = decompress(codec, &packed, piece, DecompressLimits::default())
                    .unwrap_or_else(|e| panic!("{codec} by {piece}: {e}"));
                assert!(out == data, "{codec} by {piece}");
            }
        }
        assert_eq!(decompress(codec, b"", 1, DecompressLimits::default()).unwrap(), b"", "{codec}");
    }
}

#[test]
fn members_are_read_through() {
    for codec in [
        Compression::Gzip,
        Compression::Bz2,
        Compression::Zstd,
        Compression::Xz,
        Compression::Lz4,
        Compression::Snappy,
    ] {
        let packed = [compress(codec, b"one\n"), compress(codec, b""), compress(codec, b"two\n")].concat();
        for piece in [1, 5, 1000] {
            assert_eq!(
                decompress(codec, &packed, piece, DecompressLimits::default()).unwrap(),
                b"one\ntwo\n",
                "{codec} by {piece}"
            );
        }
    }
    let padded = [gzip(b"a"), vec![0; 512]].concat();
    assert_eq!(decompress(Compression::Gzip, &padded, 7, DecompressLimits::default()).unwrap(), b"a");
    let mut padded = [compress(Compression::Lz4, b"a"), vec![0; 512]].concat();
    assert_eq!(decompress(Compression::Lz4, &padded, 7, DecompressLimits::default()).unwrap(), b"a");
    padded.push(1);
    assert!(decompress(Compression::Lz4, &padded, 7, DecompressLimits::default()).is_err());
}

#[test]
#[ignore = "slow"]
fn truncated_and_damaged_streams_are_errors_that_name_the_codec() {
    let data = sample();
    for codec in CODECS {
        let packed = compress(codec, &data);
        let name = codec.as_str().to_ascii_lowercase();
        for cut in [11, packed.len() / 2, packed.len() - 1] {
            let error = decompress(codec, &packed[..cut], 4096, DecompressLimits::default())
                .map(|out| out.len())
                .expect_err(&format!("{codec} cut at {cut}"));
            assert!(
                error.to_string().contains(&format!("{name} stream is truncated after {cut} bytes")),
                "{error}"
            );
        }
        let error = decompress(codec, b"this is no compressed file at all", 100, DecompressLimits::default());
        assert!(error.unwrap_err().to_string().contains(&name));
        // Without a checksum a flipped bit may go unnoticed; it must never panic or hang.
        for at in (0..packed.len()).step_by(packed.len() / 50 + 1) {
            let mut flipped = packed.clone();
            flipped[at] ^= 0x10;
            let _ = decompress(codec, &flipped, 4096, DecompressLimits::default());
        }
    }
}

#[test]
fn limits_stop_bombs() {
    let bomb = compress(Compression::Zstd, &vec![b'a'; 4 << 20]);
    let limits = DecompressLimits { max_output_bytes: 1 << 20, max_ratio: u64::MAX };
    let error = decompress(Compression::Zstd, &bomb, 1 << 20, limits).unwrap_err();
    assert!(error.to_string().contains("max_decompressed_bytes"), "{error}");
    let big = compress(Compression::Zstd, &vec![b'a'; 300 << 20]);
    let error = decompress(Compression::Zstd, &big, 1 << 20, DecompressLimits::default()).unwrap_err();
    assert!(error.to_string().contains("max_decompression_ratio"), "{error}");
}

#[test]
fn bytes_after_the_end_are_damage() {
    for codec in CODECS {
        let packed = [compress(codec, b"one\n"), b"what follows is no member".to_vec()].concat();
        assert!(decompress(codec, &packed, 1000, DecompressLimits::default()).is_err(), "{codec}");
    }
}

#[test]
fn lz4_may_have_skippable_frames_and_empty_blocks() {
    let header = b"\x04\x22\x4d\x18\x60\x40\x82";
    let skippable = b"\x50\x2a\x4d\x18\x02\0\0\0ab";
    let blocks = b"\0\0\0\x80\x01\0\0\0\0\x02\0\0\x801\n";
    let file = [&skippable[..], header, blocks, &[0; 4], skippable].concat();
    assert_eq!(decompress(Compression::Lz4, &file, 3, DecompressLimits::default()).unwrap(), b"1\n");
    for cut in [skippable.len() + header.len() + 9, file.len() - 1] {
        let error = decompress(Compression::Lz4, &file[..cut], 3, DecompressLimits::default()).unwrap_err();
        assert!(error.to_string().contains("truncated"), "{error}");
    }
}
