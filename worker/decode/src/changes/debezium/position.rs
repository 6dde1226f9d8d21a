//! Derives `_sequence` from the log position in an event's `source`. Tables store these strings, so their form must never change.

use super::Operation;
use crate::errors::cut;
use crate::variant::scan::content_of;

pub(super) const SOURCE_FIELDS: [&str; 10] =
    ["connector", "snapshot", "sequence", "lsn", "file", "pos", "row", "db", "schema", "table"];

/// The values of [`SOURCE_FIELDS`].
pub(super) type Source<'a> = [&'a str; SOURCE_FIELDS.len()];

#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    /// Of the part of the sequence that the rows of a snapshot, or of a statement in a binary log, have in common.
    pub(super) length: usize,
    /// The event is the last row of a table's snapshot.
    pub(super) ends_snapshot: bool,
    /// The event is the first row at its position of a binary log.
    pub(super) starts_statement: bool,
}

/// Appends `schema.table`, or `database.table` for MySQL, with the escapes of JSON.
pub(super) fn write_source_table(source: &Source<'_>, out: &mut String) {
    let [.., database, schema, table] = source.map(content_of);
    if let Some(namespace) = schema.or(database) {
        out.extend([namespace, "."]);
    }
    out.push_str(table.unwrap_or_default());
}

/// Writes the sequence into an empty buffer.
pub(super) fn write_sequence(
    source: &Source<'_>,
    operation: Operation,
    out: &mut String,
) -> Result<Position, String> {
    let [connector, snapshot, sequence, lsn, file, pos, row, ..] = *source;
    let detail = match content_of(connector) {
        Some("postgresql") => write_postgres_position(sequence, lsn, out)
            .ok_or("the event cannot be ordered, because 'source.lsn' is missing or invalid")?,
        Some("mysql" | "mariadb") => write_binlog_position(file, pos, row, out).ok_or(
            "the event cannot be ordered, because 'source.file', 'pos' or 'row' is missing or invalid; if it is from an incremental snapshot, take a blocking one",
        )?,
        Some(other) => {
            return Err(format!(
                "CHANGE_FORMAT = DEBEZIUM does not support the connector '{}'; supported: postgresql, mysql, mariadb",
                cut(other)
            ));
        }
        None => return Err("the event cannot be ordered, because it has no 'source.connector'".to_owned()),
    };
    let length = out.len();
    // A snapshot does not contain the change at its own position.
    let is_snapshot = operation == Operation::Read;
    out.push('-');
    push_hex(if is_snapshot { 0 } else { detail }, 16, out);
    out.push('-');
    push_hex(operation as u64, 1, out);
    let is_last = matches!(content_of(snapshot), Some("last" | "last_in_data_collection"));
    let starts_statement = !is_snapshot && detail == 0 && !file.is_empty();
    Ok(Position { length, ends_snapshot: is_snapshot && is_last, starts_statement })
}

/// Returns the LSN of the change. `sequence` is a string with the LSNs of the previous commit and of the change.
///
/// A transaction that is open during a snapshot has lower LSNs than the snapshot, which lacks its changes. The previous commit
/// moves it past the snapshot. Row locks keep the changes of one key in order under either number.
fn write_postgres_position(sequence: &str, lsn: &str, out: &mut String) -> Option<u64> {
    let mut numbers =
        sequence.split(',').map(|part| part.trim_matches(['"', '\\', '[', ']', ' ']).parse::<u64>().ok());
    let previous_commit = numbers.next().flatten().unwrap_or_default();
    // An incremental snapshot has no `lsn`.
    let lsn: u64 = if lsn.is_empty() { numbers.next()?? } else { lsn.parse().ok()? };
    push_hex(previous_commit.max(lsn), 16, out);
    Some(lsn)
}

/// Returns the number of the row within its binlog event.
fn write_binlog_position(file: &str, pos: &str, row: &str, out: &mut String) -> Option<u64> {
    let file_number: u32 = content_of(file)?.rsplit_once('.')?.1.parse().ok()?;
    let offset: u64 = pos.parse().ok()?;
    push_hex(file_number.into(), 8, out);
    push_hex(offset, 16, out);
    row.parse().ok()
}

/// Appends the last digits of a number. `write!` would make a dynamic call for each leading zero.
fn push_hex(number: u64, digits: usize, out: &mut String) {
    let text: [u8; 16] =
        std::array::from_fn(|index| b"0123456789ABCDEF"[(number >> (60 - 4 * index) & 15) as usize]);
    out.push_str(std::str::from_utf8(&text[16 - digits..]).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::Operation::{Create, Delete, Read, Update};
    use super::*;
    use crate::changes::debezium::find_members;

    fn sequence(source: &str, operation: Operation) -> String {
        let mut out = String::new();
        write_sequence(&find_members(source, SOURCE_FIELDS), operation, &mut out).unwrap();
        out
    }

    #[test]
    fn postgres_events_sort_in_the_order_in_which_they_apply() {
        let events = [
            (r#"[null,\"9\"]"#, "9", Update),
            (r#"[\"10\",\"100\"]"#, "100", Read),
            // This transaction was open during the snapshot.
            (r#"[\"100\",\"50\"]"#, "50", Update),
            (r#"[\"100\",\"60\"]"#, "60", Delete),
            (r#"[\"100\",\"60\"]"#, "60", Create),
            (r#"[\"200\",\"256\"]"#, "null", Read),
            (r#"[\"256\",\"256\"]"#, "256", Delete),
        ];
        let sequences = events.map(|(pair, lsn, operation)| {
            sequence(&format!(r#"{{"connector":"postgresql","sequence":"{pair}","lsn":{lsn}}}"#), operation)
        });
        assert!(sequences.is_sorted_by(|earlier, later| earlier < later), "{sequences:?}");
        assert_eq!(sequences[2], "0000000000000064-0000000000000032-3");
    }

    #[test]
    fn binlog_positions_sort_as_numbers() {
        let events = [
            (999_999, 9, 0, Read),
            (999_999, 9, 0, Delete),
            (999_999, 9, 9, Update),
            (999_999, 9, 16, Delete),
            (999_999, 16, 0, Create),
            (1_000_000, 4, 0, Read),
        ];
        let sequences = events.map(|(file, pos, row, operation)| {
            sequence(
                &format!(r#"{{"connector":"mysql","file":"db.bin.{file}","pos":{pos},"row":{row}}}"#),
                operation,
            )
        });
        assert!(sequences.is_sorted_by(|earlier, later| earlier < later), "{sequences:?}");
        assert_eq!(sequences[3], "000F423F0000000000000009-0000000000000010-1");
    }

    #[test]
    fn only_the_end_of_a_full_snapshot_resynchronizes() {
        for (marker, expected) in [
            ("first", None),
            ("true", None),
            ("incremental", None),
            ("last", Some(16)),
            ("last_in_data_collection", Some(16)),
        ] {
            let source = format!(r#"{{"connector":"postgresql","lsn":5,"snapshot":"{marker}"}}"#);
            let position =
                write_sequence(&find_members(&source, SOURCE_FIELDS), Read, &mut String::new()).unwrap();
            assert_eq!(position.ends_snapshot.then_some(position.length), expected, "{marker}");
        }
    }
}
