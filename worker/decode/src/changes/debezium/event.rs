//! What an event means apart from the values of its row.

use stevedore_types::file_format::ChangeFormat;
use stevedore_types::sql_type::SqlType;

use super::Operation;
use super::position::{Source, write_sequence, write_source_table};
use crate::binding::Need;
use crate::changes::json::Change;
use crate::changes::{field_type, report_unsafe_setting, wants_field};
use crate::spec::{ColumnSource, DecodeSpec, OutputColumn};

/// The row of a truncation has a made-up key. With this sequence, it loses to any real change of that key.
const MIN_SEQUENCE: &str = "0";

/// Reads consecutive events. `Row` identifies the content of a row.
pub(super) struct EventReader<'a, Row> {
    spec: &'a DecodeSpec,
    has_resync: bool,
    /// The last position in a binary log, and for each operation the first row that had it.
    position: String,
    first_rows: [Option<Row>; Operation::COUNT],
    has_reported: bool,
}

impl<'a, Row: Copy> EventReader<'a, Row> {
    pub(super) fn new(spec: &'a DecodeSpec) -> Self {
        Self {
            spec,
            has_resync: wants_field(spec, ChangeFormat::RESYNC),
            position: String::new(),
            first_rows: [None; Operation::COUNT],
            has_reported: false,
        }
    }

    /// Sets all but the members of an empty change.
    pub(super) fn read(
        &mut self,
        operation: Operation,
        source: &Source<'_>,
        change: &mut Change,
        row: impl FnOnce() -> Row,
        is_same: impl Fn(Row, Row) -> bool,
    ) -> Result<(), String> {
        let position = write_sequence(source, operation, &mut change.sequence)?;
        change.is_delete = matches!(operation, Operation::Delete | Operation::Truncate);
        if self.spec.format.has_source_table() {
            write_source_table(source, &mut change.source_table);
        }
        if operation == Operation::Truncate {
            // A query has no table whose rows could stay.
            if !self.has_resync && self.spec.contract.is_of_load() {
                return Err("the source table was truncated; to apply that, add the column _resync VARCHAR, and RESYNC BY (_resync) to the keyed table".to_owned());
            }
            std::mem::swap(&mut change.sequence, &mut change.resync);
            change.sequence.push_str(MIN_SEQUENCE);
        } else if position.ends_snapshot {
            change.resync.push_str(&change.sequence[..position.length]);
        } else if position.starts_statement && !self.has_reported {
            self.add_first_row(&change.sequence[..position.length], operation, row(), is_same);
        }
        Ok(())
    }

    /// A position has one statement. Its first row appears again only if it is redelivered, or as the create of a changed key.
    fn add_first_row(
        &mut self,
        position: &str,
        operation: Operation,
        row: Row,
        is_same: impl Fn(Row, Row) -> bool,
    ) {
        if self.position != position {
            position.clone_into(&mut self.position);
            self.first_rows = [None; Operation::COUNT];
        }
        let has = |operation: Operation| self.first_rows[operation as usize].is_some();
        let is_other_statement = match self.first_rows[operation as usize] {
            Some(earlier) => !is_same(earlier, row),
            None if operation == Operation::Create => has(Operation::Update),
            None => self.first_rows.iter().any(Option::is_some),
        };
        self.first_rows[operation as usize] = Some(row);
        if is_other_statement {
            self.has_reported = true;
            report_unsafe_setting(self.spec, ChangeFormat::SHARED_POSITION);
        }
    }
}

/// Whether a column takes a field of the source row, and not one that CHANGE_FORMAT or a directory adds.
pub(super) fn source_field<'a>(column: &'a OutputColumn, spec: &DecodeSpec) -> Option<&'a str> {
    let ColumnSource::Name(name) = &column.source else { return None };
    let is_added_field =
        |name: &str| field_type(name).is_some() || spec.format.is_optional_change_field(name);
    let is_added = spec.contract.names_of(name).any(is_added_field);
    (!is_added && !spec.said_elsewhere.contains(&column.name)).then_some(name)
}

/// The JSON value that the row of a truncation has in a field, if it needs one.
pub(super) fn made_up_value(column: &OutputColumn, spec: &DecodeSpec) -> Option<&'static str> {
    let name = source_field(column, spec)?;
    let declared = spec.contract.column(name).map(|declared| &declared.ty);
    let value = match declared.or(column.ty.as_ref())? {
        SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => r#""1970-01-01""#,
        SqlType::Binary => r#""\\x00""#,
        SqlType::String => r#""0""#,
        SqlType::Boolean => "false",
        SqlType::Array(_) => "[]",
        _ => "0",
    };
    (spec.contract.need(name) == Need::Required || !column.nullable && !column.has_default).then_some(value)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use stevedore_types::file_format::{FileFormat, FormatKind};

    use super::*;
    use crate::changes::debezium::find_members;
    use crate::changes::debezium::position::SOURCE_FIELDS;

    /// An event is an operation, a position, the number of its row there, and its content.
    fn is_reported(events: &str) -> bool {
        let mut spec = DecodeSpec::new(FileFormat::defaults(FormatKind::Ndjson), Vec::new());
        spec.findings = Some(Arc::default());
        let mut reader = EventReader::new(&spec);
        for event in events.split(' ') {
            let [op, pos, row, content] = Vec::from_iter(event.chars())[..] else { unreachable!() };
            let source = format!(r#"{{"connector":"mysql","file":"b.1","pos":{pos},"row":{row}}}"#);
            let operation = Operation::parse(&format!("\"{op}\"")).unwrap();
            let source = find_members(&source, SOURCE_FIELDS);
            reader.read(operation, &source, &mut Change::default(), || content, |a, b| a == b).unwrap();
        }
        !spec.findings.as_ref().unwrap().notes().is_empty()
    }

    #[test]
    fn statements_that_share_a_position_are_reported() {
        for events in ["u10a u10b", "c10a d10a", "u10a u11b c10c", "d10a u10b"] {
            assert!(is_reported(events), "{events}");
        }
        for events in ["r10a r10b", "u10a u11b u20c", "u10a u11b u10a", "d10a c10b", "d10a c10b d10a c10b"] {
            assert!(!is_reported(events), "{events}");
        }
    }
}
