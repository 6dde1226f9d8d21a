#![allow(clippy::unwrap_used)]

use std::io::{Cursor, Seek, Write};
use std::sync::atomic::{AtomicUsize, Ordering};

use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::spec::DecodeSpec;
use stevedore_decode::text::{MemberBlock, TextInput};
use stevedore_types::file_format::FormatKind;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;

const AMPLE_BYTES: u64 = 64 << 20;

fn write_members(writer: &mut ZipWriter<impl Write + Seek>, is_zip64: bool) {
    let names = ["a.csv", "b.csv", "README.md", "c.csv", "d.csv"];
    for (name, seed) in names.into_iter().zip(1_u64..) {
        writer.start_file(name, SimpleFileOptions::default().large_file(is_zip64)).unwrap();
        let lines = (0..30_000).map(|row| format!("{}\n", (seed + row) * 2_654_435_761 % 1_000_003));
        writer.write_all(lines.collect::<String>().as_bytes()).unwrap();
    }
}

/// With sizes in the headers or after the content, each of 32 or 64 bits.
fn archives() -> Vec<Vec<u8>> {
    let mut archives = Vec::new();
    for is_zip64 in [false, true] {
        let mut seeking = ZipWriter::new(Cursor::new(Vec::new()));
        write_members(&mut seeking, is_zip64);
        archives.push(seeking.finish().unwrap().into_inner());
        let mut streaming = ZipWriter::new_stream(Vec::new());
        write_members(&mut streaming, is_zip64);
        archives.push(streaming.finish().unwrap().into_inner());
    }
    archives
}

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    members: Vec<Arc<str>>,
    text: Vec<u8>,
    error: Option<String>,
}

/// Also returns how many members other threads have decompressed.
fn read(archive: &[u8], threads: usize, memory_bytes: u64) -> (Outcome, usize) {
    let resources = WorkerResources::new(threads, memory_bytes).unwrap();
    let spec = Arc::new(DecodeSpec::new(FileFormat::defaults(FormatKind::Csv), Vec::new()));
    let chunks = archive.chunks(30_011).map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
    let mut chunks = ZipAhead::new(chunks, Some(&spec.format), &resources);
    let limits = TextLimits { block_bytes: 64 << 10, max_record_bytes: 1 << 20 };
    let mut input = TextInput::for_file(&spec, "a.zip", DecompressLimits::default(), limits).unwrap();
    let taken = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&taken);
    let mut members = chunks.members();
    input.take_members_from(Box::new(move |offset| {
        members(offset).inspect(|_| _ = counter.fetch_add(1, Ordering::Relaxed))
    }));
    let mut outcome = Outcome::default();
    let mut each = |read: MemberBlock| {
        outcome.members.extend(read.member);
        outcome.text.extend_from_slice(&read.block.bytes);
        Ok(())
    };
    let result = chunks.try_for_each(|chunk| input.read(&chunk?, false, &mut each));
    let result = result.and_then(|()| input.read(&Bytes::new(), true, &mut each));
    outcome.error = result.err().map(|error| error.to_string());
    outcome.members.dedup();
    (outcome, taken.load(Ordering::Relaxed))
}

#[test]
fn other_threads_decompress_the_members_that_are_read() {
    for archive in archives() {
        let (expected, taken) = read(&archive, 1, AMPLE_BYTES);
        assert_eq!((expected.members.len(), &expected.error, taken), (4, &None, 0));
        let (outcome, taken) = read(&archive, MIN_THREADS, AMPLE_BYTES);
        assert!(outcome == expected);
        assert_eq!(taken, 4);
        let (outcome, taken) = read(&archive, MIN_THREADS, 1 << 20);
        assert!(outcome == expected);
        assert!(taken < 4, "{taken} members fit into the budget");
    }
}

#[test]
fn damage_gives_the_same_error_as_on_one_thread() {
    for archive in archives() {
        for position in [22, archive.len() / 3, archive.len() / 10 * 9] {
            let mut changed = archive.clone();
            changed[position] ^= 0x55;
            for damaged in [&changed[..], &archive[..position]] {
                let (expected, _) = read(damaged, 1, AMPLE_BYTES);
                assert_eq!(read(damaged, MIN_THREADS, AMPLE_BYTES).0.error, expected.error, "at {position}");
            }
        }
    }
}
