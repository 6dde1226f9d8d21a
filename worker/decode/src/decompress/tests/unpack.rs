use ::zip::CompressionMethod::{Deflated, Stored};
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::*;

/// Returns the content, with each member as `<path>content;`.
fn unpack_with(name: &str, file: &[u8], limits: DecompressLimits, piece: usize) -> Result<String> {
    let mut out = Vec::new();
    let format = FileFormat::defaults(FormatKind::Csv);
    crate::decompress::unpack(StoredFile::in_pieces(file, piece), name, &format, limits, &mut |event| {
        match event {
            Unpacked::Read(_) => {}
            Unpacked::Begin(path) => out.extend(format!("<{path}>").bytes()),
            Unpacked::Data(bytes) => out.extend(bytes),
            Unpacked::End => out.push(b';'),
        }
        Ok(())
    })?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

fn unpack(name: &str, file: &[u8]) -> Result<String> {
    let [whole, bytewise] =
        [usize::MAX, 1].map(|piece| unpack_with(name, file, DecompressLimits::default(), piece));
    assert_eq!(whole.as_ref().ok(), bytewise.as_ref().ok());
    whole
}

fn tar_entry(name: &str, kind: u8, size: &[u8], content: &[u8]) -> Vec<u8> {
    let mut entry = vec![0; 512];
    for (at, field) in
        [(0, name.as_bytes()), (124, size), (148, b"        "), (156, &[kind]), (257, b"ustar\x0000")]
    {
        entry[at..at + field.len()].copy_from_slice(field);
    }
    let checksum: u32 = entry.iter().copied().map(u32::from).sum();
    entry[148..154].copy_from_slice(format!("{checksum:06o}").as_bytes());
    entry.extend(content);
    entry.resize(entry.len().next_multiple_of(512), 0);
    entry
}

#[test]
fn codecs_are_identified_by_content() {
    let text = String::from_utf8(sample()[..2000].to_vec()).unwrap();
    for codec in CODECS {
        let (file, own_name) =
            (compress(codec, text.as_bytes()), format!("a.{}", codec.extension().unwrap()));
        assert_eq!(unpack(&own_name, &file).unwrap(), text, "{codec}");
        assert_eq!(unpack(&own_name, text.as_bytes()).unwrap(), text, "{codec}");
        assert_eq!(unpack(&own_name, &compress(codec, b"")).unwrap(), "", "{codec}");
        if !matches!(codec, Compression::Brotli | Compression::RawDeflate) {
            for (name, file) in [("a", &file), ("a.deflate", &file), ("a.xz", &gzip(&file))] {
                assert_eq!(unpack(name, file).unwrap(), text, "{codec} as {name}");
            }
        }
    }
}

#[test]
fn text_that_resembles_a_signature_stays_text() {
    for text in [
        "BZh9,1\n",
        "x^2,y\n",
        "x\x011\n",
        "PK,name\n",
        "ORCID\n",
        "\0i\0d\0\t\0nNN",
        "\0\0\0a\0\0\0,\0\0\0b",
    ] {
        assert_eq!(unpack("a", text.as_bytes()).unwrap(), text);
        assert_eq!(unpack("a", &gzip(text.as_bytes())).unwrap(), text);
    }
}

#[test]
fn tar_sizes_may_be_binary_or_in_a_pax_header() {
    let entries = [
        tar_entry("a", b'0', b"\x80\0\0\0\0\0\0\0\0\0\0\x02", b"1\n"),
        vec![0; 1024],
        tar_entry("pax", b'x', b"11", b"9 size=2\n"),
        tar_entry("b", b'0', b"0", b"2\n"),
        vec![0; 1024],
    ];
    assert_eq!(unpack("x", &entries.concat()).unwrap(), "<a>1\n;<b>2\n;");
    assert!(unpack("x", &entries[..4].concat()).unwrap_err().to_string().contains("tar stream is truncated"));
}

#[test]
fn a_tar_may_have_a_label_but_no_huge_name_or_holes() {
    let (file, end) = (tar_entry("a", b'0', b"2", b"1\n"), vec![0; 1024]);
    let after = |first: Vec<u8>| {
        unpack_with("x", &[first, file.clone(), end.clone()].concat(), DecompressLimits::default(), PIECE)
    };
    assert_eq!(after(tar_entry("label", b'V', b"", b"")).unwrap(), "<a>1\n;");
    let error = after(tar_entry("name", b'L', b"10000000", &vec![b'n'; 2 << 20])).unwrap_err();
    assert!(error.to_string().contains("header is too large"), "{error}");
    let error = after(tar_entry("pax", b'x', b"26", b"22 GNU.sparse.major=1\n")).unwrap_err();
    assert!(error.to_string().contains("sparse"), "{error}");
}

#[test]
fn a_zip_is_refused_if_its_directory_hides_or_repeats_a_member() {
    let file = zip_of(&[("a1", b"1\n"), ("a2", b"1\n")], Stored);
    let last_entry = memchr::memmem::rfind(&file, b"PK\x01\x02").unwrap();
    let (mut same_name, mut same_offset) = (file.clone(), file.clone());
    same_name[last_entry + 47] = b'1';
    let first_member = memchr::memmem::find(&file, b"a1").unwrap() as u32 - 30;
    same_offset[last_entry + 42..][..4].copy_from_slice(&first_member.to_le_bytes());
    for (bad, cause) in [
        (same_name, "the same name"),
        (same_offset, "overlap"),
        ([&file[..], &file].concat(), "another archive follows"),
    ] {
        let error = unpack("x.zip", &bad).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn a_nested_zip_is_read_from_memory_or_from_disk() {
    for size in [2, 5 << 20] {
        let inner = zip_of(&[("a", &vec![b'\n'; size])], Stored);
        let outer = zip_of(&[("in.zip", &inner)], Stored);
        let content = unpack_with("x", &outer, DecompressLimits::default(), PIECE).unwrap();
        assert!(content == format!("<in.zip/a>{};", "\n".repeat(size)), "{size}");
    }
}

#[test]
fn a_cut_or_altered_zip_never_yields_other_content() {
    for method in [Stored, Deflated] {
        let file = zip_of(&[("a", b"1,x\n"), ("b", b"2")], method);
        assert_eq!(unpack("x.zip", &file).unwrap(), "<a>1,x\n;<b>2;");
        for at in 1..file.len() {
            assert!(unpack("x.zip", &file[..at]).is_err(), "cut at {at}");
            let mut altered = file.clone();
            altered[at] ^= 4;
            if let Ok(content) = unpack("x.zip", &altered) {
                assert!(content.contains(">1,x\n;") && content.contains(">2;"), "altered at {at}: {content}");
            }
        }
    }
}

#[test]
fn limits_apply_to_the_sum_of_members_and_layers() {
    let (limits, text) = (DecompressLimits { max_output_bytes: 1000, max_ratio: 1000 }, [b'\n'; 600]);
    for (content, method) in [(&text[..], Deflated), (&gzip(&text)[..], Stored)] {
        assert!(unpack_with("x", &zip_of(&[("a", content)], method), limits, 100).is_ok());
        let error = unpack_with("x", &zip_of(&[("a", content), ("b", content)], method), limits, 100);
        assert!(error.unwrap_err().to_string().contains("max_decompressed_bytes"));
    }
    let nested = (0..4).fold(b"1\n".to_vec(), |file, _| gzip(&file));
    assert_eq!(unpack("x", &nested).unwrap(), "1\n");
    assert!(unpack("x", &gzip(&nested)).unwrap_err().to_string().contains("more than 4 levels"));
}

#[test]
fn a_first_side_file_is_data_if_it_is_alone_or_large() {
    let side = ("metadata.json", &b"{}\n"[..]);
    assert_eq!(unpack("x", &zip_of(&[side], Deflated)).unwrap(), "<metadata.json>{}\n;");
    assert_eq!(unpack("x", &zip_of(&[side, ("a.json", b"")], Deflated)).unwrap(), "");
    let large = zip_of(&[(side.0, &vec![b'\n'; 5 << 20])], Stored);
    assert!(unpack_with("x", &large, DecompressLimits::default(), PIECE).unwrap().len() > 5 << 20);
}

#[test]
fn a_document_or_hidden_file_is_data_only_if_it_is_alone() {
    let (large, data) = (vec![b'\n'; 5 << 20], ("b.csv", &b"2\n"[..]));
    let in_pieces = |zip: &[u8]| unpack_with("x", zip, DecompressLimits::default(), PIECE);
    for name in ["a.md", ".export/a.csv"] {
        let small = (name, &b"1\n"[..]);
        assert_eq!(unpack("x", &zip_of(&[small], Stored)).unwrap(), format!("<{name}>1\n;"));
        assert_eq!(unpack("x", &zip_of(&[small, data], Stored)).unwrap(), "<b.csv>2\n;");
        assert!(in_pieces(&zip_of(&[(name, &large)], Stored)).unwrap().len() > large.len());
        let error = in_pieces(&zip_of(&[(name, &large), data], Stored)).unwrap_err();
        assert!(error.to_string().contains("large side file"), "{error}");
    }
}
