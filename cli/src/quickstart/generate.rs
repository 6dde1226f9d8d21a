//! Generates the sample files of the manual's SQL quickstart.
//!
//! These functions block on file I/O. Rows are generated in batches to keep memory use low.

use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, Float32Array, Float64Array, Int32Array, ListArray, RecordBatch, StringArray,
    TimestampMicrosecondArray,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use stevedore_types::error::ResultExt;
use stevedore_types::local_file::NewFile;
use stevedore_types::{Error, Result};

use super::events::{self, FRAMES_PER_SESSION, Frame, time_text};

const BATCH: u64 = 8_192;
/// The dates in the file names, one for each of the two parts.
const DAYS: [&str; 2] = ["2024_08_16", "2024_08_17"];
const CSV_HEADER: &str = "frame_id,session_id,frame_index,captured_at,event_type,risk_score";
/// The line of the bad row in the broken file. The header is line 1.
const BAD_LINE: u64 = 5;
const BAD_FILE_ROWS: u64 = 10;

/// The number of rows of each kind.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    pub(super) sessions: u64,
    pub(super) frames: u64,
    pub(super) payloads: u64,
    pub(super) embeddings: u64,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { sessions: 200, frames: 200 * FRAMES_PER_SESSION, payloads: 50_000, embeddings: 50_000 }
    }
}

/// Writes all files under `folder`: two Parquet files per data set, plus a third day of frame events, and those as CSV and
/// NDJSON.
///
/// # Errors
/// I/O errors, with the file's path.
pub(super) fn generate(folder: &Path, sizes: Sizes) -> Result<()> {
    let write = |name: String, fill: &dyn Fn(&Path) -> Result<()>| write_file(&folder.join(name), fill);
    for (part, day) in (0..).zip(DAYS) {
        write(format!("sessions/session_{day}.parquet"), &|path| {
            parquet(path, half(sizes.sessions, part), session_batch)
        })?;
        write(format!("frame-events/frame_events_{day}.parquet"), &|path| {
            parquet(path, half(sizes.frames, part), frame_batch)
        })?;
        write(format!("payloads/frame_payloads_{day}.parquet"), &|path| {
            parquet(path, half(sizes.payloads, part), payload_batch)
        })?;
        write(format!("embeddings/frame_embeddings_{day}.parquet"), &|path| {
            parquet(path, half(sizes.embeddings, part), embedding_batch)
        })?;
        write(format!("frame-events-csv/frame_events_{day}.csv"), &|path| {
            csv(path, half(sizes.frames, part))
        })?;
        write(format!("frame-events-ndjson/frame_events_{day}.ndjson"), &|path| {
            ndjson(path, half(sizes.frames, part))
        })?;
    }
    write("frame-events/frame_events_2024_08_18.parquet".to_owned(), &|path| {
        parquet(path, sizes.frames..sizes.frames + FRAMES_PER_SESSION, frame_batch)
    })?;
    write("broken/frame_events.csv".to_owned(), &broken_csv)
}

fn half(rows: u64, part: u64) -> Range<u64> {
    if part == 0 { 0..rows / 2 } else { rows / 2..rows }
}

fn write_file(path: &Path, fill: &dyn Fn(&Path) -> Result<()>) -> Result<()> {
    let named = || format!("writing '{}'", path.display());
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).context(named)?;
    }
    fill(path).context(named)
}

fn parquet(path: &Path, rows: Range<u64>, batch_of: fn(Range<u64>) -> Result<RecordBatch>) -> Result<()> {
    let failed = |e: parquet::errors::ParquetError| Error::internal(e.to_string());
    let schema = batch_of(0..0)?.schema();
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut writer =
        ArrowWriter::try_new(NewFile::create(path)?, schema, Some(properties)).map_err(failed)?;
    let mut start = rows.start;
    while start < rows.end {
        let end = (start + BATCH).min(rows.end);
        writer.write(&batch_of(start..end)?).map_err(failed)?;
        start = end;
    }
    writer.into_inner().map_err(failed)?.finish()
}

fn strings<S: AsRef<str>>(values: impl Iterator<Item = S>) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(values))
}

fn times(values: impl Iterator<Item = i64>) -> ArrayRef {
    Arc::new(TimestampMicrosecondArray::from_iter_values(values))
}

/// Stores times as strings and distances as floats, so that the load has to cast them.
fn session_batch(rows: Range<u64>) -> Result<RecordBatch> {
    let rows: Vec<_> = rows.map(events::session).collect();
    let setup = |index: usize| if index.is_multiple_of(4) { "stereo" } else { "surround" };
    Ok(RecordBatch::try_from_iter([
        ("session_id", strings(rows.iter().map(|s| &s.session_id))),
        ("vehicle_id", strings(rows.iter().map(|s| &s.vehicle_id))),
        ("route_name", strings(rows.iter().map(|s| s.route_name))),
        ("start_time", strings(rows.iter().map(|s| time_text(s.start_micros, ' ', "")))),
        ("end_time", strings(rows.iter().map(|s| time_text(s.end_micros, ' ', "")))),
        ("weather", strings(rows.iter().map(|s| s.weather))),
        ("camera_setup", strings((0..rows.len()).map(setup))),
        (
            "distance_km",
            Arc::new(Float64Array::from_iter_values(rows.iter().map(|s| s.distance as f64 / 1_000.0)))
                as ArrayRef,
        ),
    ])?)
}

fn frame_batch(rows: Range<u64>) -> Result<RecordBatch> {
    let rows: Vec<_> = rows.map(events::frame).collect();
    let risks: Float64Array = rows.iter().map(|f| f.risk.map(|risk| f64::from(risk) / 10_000.0)).collect();
    Ok(RecordBatch::try_from_iter_with_nullable([
        ("frame_id", strings(rows.iter().map(|f| &f.frame_id)), false),
        ("session_id", strings(rows.iter().map(|f| &f.session_id)), false),
        (
            "frame_index",
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|f| f.frame_index))) as ArrayRef,
            false,
        ),
        ("captured_at", times(rows.iter().map(|f| f.captured_micros)), false),
        ("event_type", strings(rows.iter().map(|f| f.event_type)), false),
        ("risk_score", Arc::new(risks) as ArrayRef, true),
    ])?)
}

fn payload_batch(rows: Range<u64>) -> Result<RecordBatch> {
    let rows: Vec<_> = rows.map(events::payload).collect();
    Ok(RecordBatch::try_from_iter([
        ("frame_id", strings(rows.iter().map(|p| &p.frame_id))),
        ("run_stage", strings(rows.iter().map(|p| p.run_stage))),
        ("payload", strings(rows.iter().map(|p| &p.payload))),
        ("logged_at", times(rows.iter().map(|p| p.logged_micros))),
    ])?)
}

fn embedding_batch(rows: Range<u64>) -> Result<RecordBatch> {
    let rows: Vec<_> = rows.map(events::embedding).collect();
    let values = Float32Array::from_iter_values(rows.iter().flat_map(|e| e.embedding));
    let item = Arc::new(Field::new("item", DataType::Float32, true));
    let offsets = OffsetBuffer::from_lengths(rows.iter().map(|e| e.embedding.len()));
    let embeddings = ListArray::try_new(item, offsets, Arc::new(values), None)?;
    Ok(RecordBatch::try_from_iter([
        ("frame_id", strings(rows.iter().map(|e| &e.frame_id))),
        ("session_id", strings(rows.iter().map(|e| &e.session_id))),
        ("embedding", Arc::new(embeddings) as ArrayRef),
        ("model_version", strings(rows.iter().map(|e| e.model_version))),
        ("created_at", times(rows.iter().map(|e| e.created_micros))),
    ])?)
}

fn risk_text(risk: u32) -> String {
    format!("{}.{:04}", risk / 10_000, risk % 10_000)
}

fn csv_line(frame: &Frame, frame_index: &str) -> String {
    format!(
        "{},{},{frame_index},{},{},{}\n",
        frame.frame_id,
        frame.session_id,
        time_text(frame.captured_micros, ' ', ""),
        frame.event_type,
        frame.risk.map_or(String::new(), risk_text)
    )
}

fn csv(path: &Path, rows: Range<u64>) -> Result<()> {
    let mut out = NewFile::create(path)?;
    writeln!(out, "{CSV_HEADER}")?;
    for frame in rows.map(events::frame) {
        out.write_all(csv_line(&frame, &frame.frame_index.to_string()).as_bytes())?;
    }
    out.finish()
}

/// One row has a word where a number belongs.
fn broken_csv(path: &Path) -> Result<()> {
    let mut out = NewFile::create(path)?;
    writeln!(out, "{CSV_HEADER}")?;
    for (line, frame) in (2..).zip((0..BAD_FILE_ROWS).map(events::frame)) {
        let index = if line == BAD_LINE { "three".to_owned() } else { frame.frame_index.to_string() };
        out.write_all(csv_line(&frame, &index).as_bytes())?;
    }
    out.finish()
}

fn ndjson(path: &Path, rows: Range<u64>) -> Result<()> {
    let mut out = NewFile::create(path)?;
    for frame in rows.map(events::frame) {
        writeln!(
            out,
            r#"{{"frame_id":"{}","session_id":"{}","frame_index":{},"captured_at":"{}","event_type":"{}","risk_score":{}}}"#,
            frame.frame_id,
            frame.session_id,
            frame.frame_index,
            time_text(frame.captured_micros, 'T', "Z"),
            frame.event_type,
            frame.risk.map_or("null".to_owned(), risk_text)
        )?;
    }
    out.finish()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

    use super::*;

    const SMALL: Sizes = Sizes { sessions: 5, frames: 5_000, payloads: 300, embeddings: 300 };

    fn rows(path: &Path) -> i64 {
        let file = fs::File::open(path).unwrap();
        ParquetRecordBatchReaderBuilder::try_new(file).unwrap().metadata().file_metadata().num_rows()
    }

    #[test]
    fn every_row_is_in_one_of_two_files() {
        let dir = tempfile::tempdir().unwrap();
        generate(dir.path(), SMALL).unwrap();
        for (name, count) in [
            ("sessions/session", 5),
            ("frame-events/frame_events", 5_000),
            ("payloads/frame_payloads", 300),
            ("embeddings/frame_embeddings", 300),
        ] {
            let found: i64 =
                DAYS.iter().map(|day| rows(&dir.path().join(format!("{name}_{day}.parquet")))).sum();
            assert_eq!(found, count, "{name}");
        }
        let lines = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap().lines().count();
        let csv = DAYS.map(|day| lines(&format!("frame-events-csv/frame_events_{day}.csv")));
        assert_eq!(csv.iter().sum::<usize>(), 5_000 + 2);
        assert_eq!(lines("frame-events-ndjson/frame_events_2024_08_16.ndjson"), 2_500);
    }

    #[test]
    fn two_runs_give_the_same_bytes() {
        let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        generate(a.path(), SMALL).unwrap();
        generate(b.path(), SMALL).unwrap();
        for name in [
            "frame-events/frame_events_2024_08_17.parquet",
            "payloads/frame_payloads_2024_08_16.parquet",
            "broken/frame_events.csv",
        ] {
            assert_eq!(
                fs::read(a.path().join(name)).unwrap(),
                fs::read(b.path().join(name)).unwrap(),
                "{name}"
            );
        }
    }

    #[test]
    fn the_bad_row_is_where_it_is_said_to_be() {
        let dir = tempfile::tempdir().unwrap();
        generate(dir.path(), SMALL).unwrap();
        let text = fs::read_to_string(dir.path().join("broken/frame_events.csv")).unwrap();
        assert_eq!(text.lines().count() as u64, BAD_FILE_ROWS + 1);
        assert!(text.lines().nth(BAD_LINE as usize - 1).unwrap().contains(",three,"));
    }
}
