//! Compressed streams: the output does not depend on how the input is split and stays within the limits. The output of our own
//! encoders round-trips.

use std::io::Write;

use stevedore_decode::decompress::{PIECE, StoredFile};
use stevedore_decode::limits::DecompressLimits;
use stevedore_types::file_format::Compression;

const CODECS: [Compression; 8] = [
    Compression::Gzip,
    Compression::Zstd,
    Compression::Bz2,
    Compression::Xz,
    Compression::Brotli,
    Compression::Deflate,
    Compression::RawDeflate,
    Compression::Lz4,
];
const LIMITS: DecompressLimits = DecompressLimits { max_output_bytes: 1 << 20, max_ratio: 1000 };

/// Returns the output and whether decompression failed, regardless of the offset of the failure.
fn decompress(codec: Compression, input: &[u8], piece: usize) -> (Vec<u8>, bool) {
    let mut output = Vec::new();
    let mut each = |bytes: &[u8]| {
        assert!(bytes.len() <= PIECE);
        output.extend_from_slice(bytes);
        Ok(())
    };
    let failed = stevedore_decode::decompress::decompress(
        StoredFile::in_pieces(input, piece),
        codec,
        LIMITS,
        &mut each,
    )
    .is_err();
    assert!(output.len() as u64 <= LIMITS.max_output_bytes);
    (output, failed)
}

fn compress(codec: Compression, input: &[u8]) -> std::io::Result<Vec<u8>> {
    let level = flate2::Compression::fast();
    macro_rules! write {
        ($encoder:expr) => {{
            let mut encoder = $encoder;
            encoder.write_all(input)?;
            encoder.finish()
        }};
    }
    match codec {
        Compression::Gzip => write!(flate2::write::GzEncoder::new(Vec::new(), level)),
        Compression::Deflate => write!(flate2::write::ZlibEncoder::new(Vec::new(), level)),
        Compression::RawDeflate => write!(flate2::write::DeflateEncoder::new(Vec::new(), level)),
        Compression::Bz2 => write!(bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast())),
        Compression::Zstd => zstd::encode_all(input, 1),
        Compression::Xz => write!(liblzma::write::XzEncoder::new(Vec::new(), 0)),
        Compression::Brotli => {
            let mut encoder = brotli::CompressorWriter::new(Vec::new(), 4096, 1, 18);
            encoder.write_all(input)?;
            Ok(encoder.into_inner())
        }
        _ => Ok(write!(lz4_flex::frame::FrameEncoder::new(Vec::new()))?),
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let [choice, piece, data @ ..] = input else { return };
    let codec = CODECS[usize::from(choice & 7)];
    let piece = usize::from(*piece) + 1;
    if choice & 8 == 0 {
        let whole = decompress(codec, data, data.len().max(1));
        let pieces = decompress(codec, data, piece);
        // Whether the Brotli library detects corruption at the end of a stream depends on how the input is split.
        let alike = codec != Compression::Brotli;
        assert!(!alike || pieces.1 == whole.1);
        if !whole.1 && !pieces.1 {
            assert_eq!(pieces.0, whole.0);
        }
    } else if let Ok(compressed) = compress(codec, data) {
        assert_eq!(decompress(codec, &compressed, piece), (data.to_vec(), false));
    }
}
