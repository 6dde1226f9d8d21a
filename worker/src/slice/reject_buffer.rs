//! Rejected rows on their way to the REJECTS table. They are held as columns, so that a row needs no allocation.

use std::fmt::{Display, Write};

use arrow::array::{Array, StringArray, StringBuilder};
use stevedore_proto::v1::{RejectedRow, RejectedRows};

#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    /// The index among the files being read.
    pub(super) task: u32,
    pub(super) line: Option<u64>,
    /// 1-based; `None` for an error of the whole file.
    pub(super) row: Option<u64>,
}

#[derive(Default)]
pub(super) struct RejectBuffer {
    positions: Vec<Position>,
    texts: [StringBuilder; 4],
}

impl RejectBuffer {
    pub(super) fn push(
        &mut self,
        position: Position,
        column: Option<&str>,
        code: &str,
        message: &dyn Display,
        raw_record: Option<&str>,
    ) {
        let [columns, codes, messages, raw_records] = &mut self.texts;
        self.positions.push(position);
        columns.append_option(column);
        codes.append_value(code);
        // Writing cannot fail. It starts the value that is appended next.
        let _ = write!(messages, "{message}");
        messages.append_value("");
        raw_records.append_option(raw_record);
    }

    pub(super) fn bytes(&self) -> usize {
        let bytes =
            |texts: &StringBuilder| texts.values_slice().len() + self.positions.len() * size_of::<i32>();
        size_of_val(&self.positions[..]) + self.texts.iter().map(bytes).sum::<usize>()
    }

    /// The strings are in the order of the arguments of [`Self::push`].
    pub(super) fn finish(self) -> (Vec<Position>, [StringArray; 4]) {
        (self.positions, self.texts.map(|mut texts| texts.finish()))
    }

    pub(super) fn from_proto(rejected: RejectedRows) -> Self {
        let mut buffer = Self::default();
        for RejectedRow { task, line, row, column, error_code, message, raw_record } in rejected.rows {
            buffer.push(
                Position { task, line, row },
                column.as_deref(),
                &error_code,
                &message,
                raw_record.as_deref(),
            );
        }
        buffer
    }

    pub(super) fn into_proto(self) -> RejectedRows {
        let (positions, [columns, codes, messages, raw_records]) = self.finish();
        let rows = positions.into_iter().enumerate().map(|(index, Position { task, line, row })| {
            let optional = |texts: &StringArray| texts.is_valid(index).then(|| texts.value(index).to_owned());
            RejectedRow {
                task,
                line,
                row,
                column: optional(&columns),
                error_code: codes.value(index).to_owned(),
                message: messages.value(index).to_owned(),
                raw_record: optional(&raw_records),
            }
        });
        RejectedRows { rows: rows.collect() }
    }
}
