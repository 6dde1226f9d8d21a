//! Archives, LZ4 and Snappy: members never overlap, and the output does not depend on how the input is split.

use stevedore_decode::decompress::{self, StoredFile, Unpacked};
use stevedore_decode::limits::DecompressLimits;
use stevedore_types::file_format::{FileFormat, FormatKind};

/// File names, and first bytes that lead to each parser.
const STARTS: [(&str, &[u8]); 8] = [
    ("a.tar", b""),
    ("a.lz4", b"\0\0\0"),
    ("a.lz4", b"\x04\x22\x4d\x18\x60\x40\x82"),
    ("a.snappy", b"\0\0\0"),
    ("a.snappy", b"\xff\x06\0\0sNaPpY"),
    ("a.zip", b"PK\x03\x04\x14\0"),
    ("a.zip", b"PK\x03\x04\x14\0\x08\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0a"),
    ("a", b""),
];

fn unpack(name: &str, file: &[u8], piece: usize) -> Option<Vec<u8>> {
    let limits = DecompressLimits { max_output_bytes: 1 << 20, max_ratio: 1000 };
    let format = FileFormat::defaults(FormatKind::Csv);
    let (mut output, mut is_open) = (Vec::new(), false);
    let mut each = |event: Unpacked<'_>| {
        match event {
            Unpacked::Read(_) => {}
            Unpacked::Begin(_) => assert!(!std::mem::replace(&mut is_open, true)),
            Unpacked::Data(bytes) => output.extend_from_slice(bytes),
            Unpacked::End => assert!(std::mem::take(&mut is_open)),
        }
        Ok(())
    };
    decompress::unpack(StoredFile::in_pieces(file, piece), name, &format, limits, &mut each).ok()?;
    assert!(!is_open);
    Some(output)
}

/// Builds a tar entry with a valid checksum, which mutation would not find.
fn tar_entry(data: &[u8]) -> Vec<u8> {
    let [kind, content @ ..] = data else { return vec![0; 512] };
    let mut entry = format!("{:\0<124}{:\0<24o}{:8}", "a", content.len(), "").into_bytes();
    entry.push(*kind);
    entry.resize(257, 0);
    entry.extend(b"ustar\x0000");
    let checksum = format!("{:08o}", entry.iter().map(|byte| u32::from(*byte)).sum::<u32>());
    entry[148..156].copy_from_slice(checksum.as_bytes());
    entry.resize(512, 0);
    entry.extend_from_slice(content);
    entry.resize(entry.len().next_multiple_of(512), 0);
    entry
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let [choice, piece, data @ ..] = input else { return };
    let (name, start) = STARTS[usize::from(choice & 7)];
    let file = match name {
        "a.tar" => data.splitn(16, |byte| *byte == 0xff).flat_map(tar_entry).collect(),
        _ => [start, data].concat(),
    };
    assert_eq!(unpack(name, &file, usize::from(*piece) + 1), unpack(name, &file, usize::MAX));
}
