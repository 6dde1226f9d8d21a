//! The files of the audit log. Records are appended to the newest file, and read backwards from there.
//!
//! `2026-12-23-0001.jsonl` is the first file of its day. A new file starts every day, and whenever the current one is full.
//! The oldest files are deleted when the total size exceeds the limit, or when they are too old.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use chrono::{DateTime, Days, NaiveDate};
use stevedore_types::clock::{DAY_MS, UnixMillis};

use super::record::Record;

/// A file is full at this size, or at an eighth of the total size limit.
const MAX_FILE: u64 = 64 << 20;
/// Bytes read at a time.
const BLOCK: u64 = 256 << 10;
/// Limits for one response and for the data scanned to produce it. Sizes are in bytes of lines.
const MAX_RECORDS: usize = 10_000;
const MAX_BYTES: usize = 8 << 20;
const MAX_READ: u64 = 256 << 20;

/// A day and the file's number within that day. Later files compare greater.
type Name = (NaiveDate, u32);

fn name_of(path: &Path) -> Option<Name> {
    let (day, number) = path.file_name()?.to_str()?.strip_suffix(".jsonl")?.rsplit_once('-')?;
    Some((day.parse().ok()?, number.parse().ok()?))
}

fn path_of(folder: &Path, (day, number): Name) -> PathBuf {
    folder.join(format!("{day}-{number:04}.jsonl"))
}

/// The log files in a directory, newest first.
fn files(folder: &Path) -> io::Result<Vec<Name>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        found.extend(name_of(&entry?.path()));
    }
    found.sort_unstable_by(|a, b| b.cmp(a));
    Ok(found)
}

fn day_of(now_ms: UnixMillis) -> NaiveDate {
    DateTime::from_timestamp_millis(now_ms).unwrap_or_default().date_naive()
}

#[derive(Debug)]
struct Open {
    name: Name,
    file: File,
    size: u64,
    /// The last write may have left a partial line.
    is_torn: bool,
}

/// Writes the log files.
#[derive(Debug)]
pub(super) struct Files {
    folder: PathBuf,
    keep_bytes: u64,
    keep_ms: i64,
    open: Option<Open>,
}

impl Files {
    pub(super) fn new(folder: PathBuf, keep_bytes: u64, keep_ms: i64) -> Self {
        Self { folder, keep_bytes, keep_ms, open: None }
    }

    /// Writes whole lines.
    pub(super) fn write(&mut self, lines: &[u8], now_ms: UnixMillis) -> io::Result<()> {
        let max = (self.keep_bytes / 8).min(MAX_FILE);
        let today = day_of(now_ms);
        let can_append = |open: &Open| open.name.0 >= today && open.size < max;
        let mut open = match self.open.take().filter(can_append) {
            Some(open) => open,
            None => self.next(today, max)?,
        };
        let written = match open.is_torn {
            true => open.file.write_all(b"\n").and_then(|()| open.file.write_all(lines)),
            false => open.file.write_all(lines),
        };
        open.is_torn = written.is_err();
        open.size += lines.len() as u64;
        // If the file was deleted externally, the next records go to a new one.
        if written.is_err() || path_of(&self.folder, open.name).exists() {
            self.open = Some(open);
        }
        written
    }

    /// Opens the file to write to: the newest if it is from today and not full, otherwise a new one.
    fn next(&mut self, today: NaiveDate, max: u64) -> io::Result<Open> {
        std::fs::create_dir_all(&self.folder)?;
        let newest = files(&self.folder)?.into_iter().next();
        let size = |name| std::fs::metadata(path_of(&self.folder, name)).map_or(0, |file| file.len());
        let name = match newest {
            Some(newest) if newest.0 >= today && size(newest) < max => newest,
            Some((day, number)) if day >= today => (day, number + 1),
            _ => (today, 1),
        };
        let mut options = OpenOptions::new();
        options.create(true).append(true).read(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.open(path_of(&self.folder, name))?;
        let size = file.metadata()?.len();
        // A process that was killed while writing may have left a partial line.
        let mut last = *b"\n";
        if size > 0 {
            file.seek(SeekFrom::End(-1))?;
            file.read_exact(&mut last)?;
        }
        self.delete_old(today)?;
        Ok(Open { name, file, size, is_torn: last != *b"\n" })
    }

    /// Deletes files that are too old or exceed the size limit. The newest file is always kept.
    pub(super) fn delete_old(&self, today: NaiveDate) -> io::Result<()> {
        let days = u64::try_from(self.keep_ms / DAY_MS).unwrap_or_default();
        let oldest = today.checked_sub_days(Days::new(days)).unwrap_or(NaiveDate::MIN);
        let mut bytes = 0;
        for (index, name) in files(&self.folder)?.into_iter().enumerate() {
            let path = path_of(&self.folder, name);
            bytes += std::fs::metadata(&path)?.len();
            if index > 0 && (name.0 < oldest || bytes > self.keep_bytes) {
                std::fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Like [`Files::delete_old`], for the day of `now_ms`.
    pub(super) fn delete_old_at(&self, now_ms: UnixMillis) -> io::Result<()> {
        if self.folder.exists() { self.delete_old(day_of(now_ms)) } else { Ok(()) }
    }
}

/// The newest records.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Newest {
    /// One line of JSON per record, newest first.
    pub lines: Vec<String>,
    /// All records since this time are included. 0 means that no record is omitted.
    pub since_ms: UnixMillis,
}

/// Reads the newest records in a directory, for one user or for all.
pub(super) fn newest(folder: &Path, user: Option<&str>) -> io::Result<Newest> {
    let mut newest = Newest::default();
    let (mut bytes, mut read) = (0, 0);
    // Most records belong to other users, and need not be parsed.
    let mark = user.map(|user| format!("\"user\":{}", serde_json::Value::from(user)));
    let files = match files(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(newest),
        files => files?,
    };
    for name in files {
        let mut file = match File::open(path_of(folder, name)) {
            // The oldest file was deleted while the others were being read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            file => file?,
        };
        let ended = lines_backwards(&mut file, |line| {
            read += line.len() as u64;
            let Ok(line) = std::str::from_utf8(line) else { return ControlFlow::Continue(()) };
            let is_full = newest.lines.len() >= MAX_RECORDS || bytes >= MAX_BYTES || read > MAX_READ;
            if !is_full && mark.as_ref().is_some_and(|mark| !line.contains(mark)) {
                return ControlFlow::Continue(());
            }
            // Skip a partial line left by a crash.
            let Ok(record) = serde_json::from_str::<Record>(line) else { return ControlFlow::Continue(()) };
            if is_full {
                newest.since_ms = record.time + 1;
                return ControlFlow::Break(());
            }
            if user.is_none_or(|user| record.user.as_deref() == Some(user)) {
                bytes += line.len();
                newest.lines.push(line.to_owned());
            }
            ControlFlow::Continue(())
        })?;
        if ended.is_break() {
            break;
        }
    }
    Ok(newest)
}

/// Passes the lines of a file to a callback, last line first, until the callback stops.
fn lines_backwards(
    file: &mut File,
    mut take: impl FnMut(&[u8]) -> ControlFlow<()>,
) -> io::Result<ControlFlow<()>> {
    let mut end = file.seek(SeekFrom::End(0))?;
    // The end of a line that begins before the block that was read.
    let mut rest = Vec::new();
    while end > 0 {
        let start = end.saturating_sub(BLOCK);
        let mut block = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        Read::by_ref(file).take(end - start).read_to_end(&mut block)?;
        block.append(&mut rest);
        let mut lines = block.rsplit(|byte| *byte == b'\n').peekable();
        while let Some(line) = lines.next() {
            if lines.peek().is_none() && start > 0 {
                rest = line.to_vec();
            } else if !line.is_empty() && take(line).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        end = start;
    }
    Ok(ControlFlow::Continue(()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const START_MS: UnixMillis = 1_800_000_000_000;

    fn line(user: &str, at_ms: UnixMillis, pad: usize) -> String {
        let record = serde_json::json!({
            "time": DateTime::from_timestamp_millis(at_ms).unwrap().to_rfc3339(),
            "coordinator": "c", "user": user, "outcome": "done", "duration_ms": 0, "statement": "x".repeat(pad),
        });
        format!("{record}\n")
    }

    fn times(newest: &Newest) -> Vec<UnixMillis> {
        let time = |line: &String| serde_json::from_str::<Record>(line).unwrap().time - START_MS;
        newest.lines.iter().map(time).collect()
    }

    #[test]
    fn the_newest_records_come_first_whatever_a_crash_has_left() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("audit");
        assert_eq!(newest(&folder, None).unwrap(), Newest::default());
        let write = |text: &str| {
            Files::new(folder.clone(), 1 << 30, DAY_MS).write(text.as_bytes(), START_MS).unwrap();
        };
        write(&line("ada", START_MS, 0));
        write(&line("bob", START_MS + 1, 400_000));
        // A partially written record, and one written after the restart.
        write("{\"time\": \"20");
        write(&line("ada", START_MS + 2, 5));
        assert_eq!(files(&folder).unwrap().len(), 1);
        assert_eq!(times(&newest(&folder, None).unwrap()), [2, 1, 0]);
        assert_eq!(times(&newest(&folder, Some("ada")).unwrap()), [2, 0]);
        assert_eq!(newest(&folder, Some("ad")).unwrap(), Newest::default());
    }

    #[test]
    fn truncated_response_reports_the_start_of_its_range() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = Files::new(folder.path().to_owned(), 1 << 30, DAY_MS);
        for i in 0..12 {
            files.write(line("ada", START_MS + i, 1 << 20).as_bytes(), START_MS).unwrap();
        }
        let newest = newest(folder.path(), None).unwrap();
        assert_eq!(times(&newest), [11, 10, 9, 8, 7, 6, 5, 4]);
        assert_eq!(newest.since_ms, START_MS + 4);
    }

    #[test]
    fn files_rotate_by_day_and_size_and_the_oldest_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let mut open = Files::new(folder.path().to_owned(), 8_000, 2 * DAY_MS);
        let names = || files(folder.path()).unwrap().into_iter().map(|(day, n)| format!("{day} {n}"));
        for i in 0..5 {
            open.write(line("ada", START_MS + i, 500).as_bytes(), START_MS).unwrap();
        }
        assert_eq!(names().collect::<Vec<_>>(), ["2027-01-15 3", "2027-01-15 2", "2027-01-15 1"]);
        open.write(line("ada", START_MS + DAY_MS, 500).as_bytes(), START_MS + DAY_MS).unwrap();
        assert_eq!(names().next().unwrap(), "2027-01-16 1");
        // A clock that goes backwards does not disturb the order.
        open.write(line("ada", START_MS, 500).as_bytes(), START_MS).unwrap();
        assert_eq!(names().next().unwrap(), "2027-01-16 1");
        open.delete_old_at(START_MS + 3 * DAY_MS).unwrap();
        assert_eq!(names().collect::<Vec<_>>(), ["2027-01-16 1"]);
        for i in 0..40 {
            open.write(line("ada", START_MS + i, 500).as_bytes(), START_MS + DAY_MS).unwrap();
        }
        let size = |name| std::fs::metadata(path_of(folder.path(), name)).unwrap().len();
        let bytes: u64 = files(folder.path()).unwrap().into_iter().map(size).sum();
        assert!(bytes <= 9_500 && names().count() < 10, "{bytes}");
    }
}
