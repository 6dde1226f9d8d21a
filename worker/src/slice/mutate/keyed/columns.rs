//! The select lists of the scans, and how to read their results. Every result starts with the position and the key.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::Int64Type;
use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_proto::v1::KeyedWork;
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::positions::Position;
use stevedore_query::scans::source_columns::SourceColumn;
use stevedore_types::schema::special_names::origin_column;
use stevedore_types::schema::{CHANGE_COLUMNS, Column, TableSchema};
use stevedore_types::{Error, Result, quote};

use crate::slice::missing;

/// The file and the row.
const POSITION_COLUMNS: usize = 2;
const ZERO: &str = "CAST(0 AS BIGINT)";

pub(super) fn quoted(column: &Column) -> String {
    quote::worker_name(&column.name)
}

pub(super) fn number(number: Number) -> String {
    quote::name(number.name())
}

/// A constant replaces an empty list, so that all rows are equal in it.
fn listed(columns: &[Column]) -> Vec<String> {
    if columns.is_empty() { vec!["TRUE".to_owned()] } else { columns.iter().map(quoted).collect() }
}

/// The definition of a keyed table, bound to the columns of its change table.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) keys: Vec<Column>,
    pub(super) sequence: Vec<Column>,
    pub(super) with_ties: bool,
    /// The table is a follower. Its key is the origin of a row, and all rows tie.
    pub(super) follows_all_rows: bool,
    is_delete: String,
    by_field_id: Vec<Column>,
    /// A condition that outranks the sequence.
    preference: Option<String>,
}

impl Rules {
    pub(super) fn bind(work: &KeyedWork, metadata: &TableMetadata, changes: &TableSchema) -> Result<Self> {
        let column = |id: &i32| {
            let id = current_id(metadata, *id);
            let column = changes.columns.iter().find(|column| column.id == id).cloned();
            column.ok_or_else(|| {
                Error::not_found("a key or sequence column of the change table no longer exists")
            })
        };
        let mut by_field_id = changes.columns.clone();
        by_field_id.sort_by_key(|column| column.id);
        let follows_all_rows = work.keys.is_empty() && !work.with_ties;
        let mut keys = work.keys.iter().map(column).collect::<Result<Vec<_>>>()?;
        keys.extend(follows_all_rows.then(origin_column));
        Ok(Self {
            keys,
            sequence: work.sequence.iter().map(column).collect::<Result<_>>()?,
            with_ties: work.with_ties || follows_all_rows,
            follows_all_rows,
            is_delete: match work.delete_when.as_str() {
                "" => "FALSE".to_owned(),
                condition => format!("({condition}) IS TRUE"),
            },
            by_field_id,
            preference: None,
        })
    }

    /// The rules by which a change with a placeholder loses to every delete, and to every change without one.
    pub(super) fn preferring_values(&self, has_placeholder: &str) -> Self {
        let preference = format!("(({}) OR NOT ({has_placeholder}))", self.is_delete);
        Self { preference: Some(preference), ..self.clone() }
    }

    /// The column that ranks are compared by first.
    pub(super) fn leading_sequence(&self) -> Option<&Column> {
        self.sequence.first().filter(|_| self.preference.is_none())
    }

    /// The position and the key, then `rest`. Read by [`Self::keyed`].
    pub(super) fn select_keyed(&self, rest: impl IntoIterator<Item = String>) -> Vec<String> {
        [Number::File, Number::Row].map(number).into_iter().chain(listed(&self.keys)).chain(rest).collect()
    }

    /// Adds whether the change is a delete.
    pub(super) fn select_deletes(&self) -> Vec<String> {
        self.select_keyed([self.is_delete.clone()])
    }

    /// Read by [`Self::ranked`], like the next two.
    pub(super) fn select_ranked(&self) -> Vec<String> {
        self.select_keyed(self.rank().chain([self.is_delete.clone()]))
    }

    /// Adds the values that decide between changes of equal rank.
    pub(super) fn select_tied(&self) -> Vec<String> {
        let values = self.by_field_id.iter().filter(|_| !self.with_ties).map(quoted);
        self.select_ranked().into_iter().chain(values).collect()
    }

    /// The rows of a stream have no position, and count as deletes if the change table has lost them. Adds the file
    /// if it is not part of the rank.
    pub(super) fn select_streamed(&self) -> Vec<String> {
        let is_lost = format!("{} = 'DELETE'", quote::name(CHANGE_COLUMNS[0]));
        let mut list = self.select_keyed(self.rank().chain([is_lost]));
        list[..POSITION_COLUMNS].fill(ZERO.to_owned());
        if self.with_ties && !self.sequence.is_empty() {
            list.push(number(Number::Source(SourceColumn::File)));
        }
        list
    }

    /// Adds the file and the sequence, for a message.
    pub(super) fn select_described(&self) -> Vec<String> {
        let file = number(Number::Source(SourceColumn::File));
        self.select_keyed([file].into_iter().chain(self.sequence.iter().map(quoted)))
    }

    fn rank(&self) -> impl Iterator<Item = String> {
        let [name, record] = [SourceColumn::File, SourceColumn::Row].map(Number::Source).map(number);
        let is_by_name = self.sequence.is_empty() && !self.follows_all_rows;
        let source = match (self.with_ties, is_by_name) {
            (false, _) => [name, record],
            (true, true) => [name, ZERO.to_owned()],
            (true, false) => ["''", ZERO].map(str::to_owned),
        };
        self.preference.clone().into_iter().chain(listed(&self.sequence)).chain(source)
    }

    /// The number of columns before [`KeyedRows::rest`].
    pub(super) fn leading_columns(&self) -> usize {
        POSITION_COLUMNS + self.keys.len().max(1)
    }

    pub(super) fn keyed<'a>(&self, batch: &'a RecordBatch) -> Result<KeyedRows<'a>> {
        let Some(([files, rows, keys @ ..], rest)) = batch.columns().split_at_checked(self.leading_columns())
        else {
            return Err(missing("the keys of its rows"));
        };
        // An external table may store a key in a wider type than the change table.
        let mut keys = keys.to_vec();
        for (values, column) in keys.iter_mut().zip(&self.keys) {
            *values = arrow::compute::cast(values, &column.ty.to_arrow())?;
        }
        Ok(KeyedRows { files: integers(files)?, rows: integers(rows)?, keys, rest })
    }

    pub(super) fn ranked<'a>(&self, batch: &'a RecordBatch) -> Result<RankedRows<'a>> {
        let (keyed, lacking) = (self.keyed(batch)?, || missing("the ranks of its rows"));
        let Some((sequence, [names, records, values @ ..])) =
            keyed.rest.split_at_checked(usize::from(self.preference.is_some()) + self.sequence.len().max(1))
        else {
            return Err(lacking());
        };
        Ok(RankedRows {
            keyed,
            sequence,
            names: names.as_string_opt().ok_or_else(lacking)?,
            records: integers(records)?,
            are_deletes: values.first().and_then(|flags| flags.as_boolean_opt()).ok_or_else(lacking)?,
            values,
        })
    }
}

pub(super) fn integers(column: &ArrayRef) -> Result<&Int64Array> {
    column.as_primitive_opt::<Int64Type>().ok_or_else(|| missing("the numbers of its rows"))
}

pub(super) struct KeyedRows<'a> {
    pub(super) files: &'a Int64Array,
    rows: &'a Int64Array,
    pub(super) keys: Vec<ArrayRef>,
    pub(super) rest: &'a [ArrayRef],
}

impl KeyedRows<'_> {
    #[inline]
    pub(super) fn position(&self, row: usize) -> Position {
        Position::new(self.files.value(row) as u32, self.rows.value(row).cast_unsigned())
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        (0..self.rows.len()).map(|row| self.position(row))
    }
}

pub(super) struct RankedRows<'a> {
    pub(super) keyed: KeyedRows<'a>,
    pub(super) sequence: &'a [ArrayRef],
    pub(super) names: &'a StringArray,
    records: &'a Int64Array,
    pub(super) are_deletes: &'a BooleanArray,
    /// `are_deletes`, then the values if they were selected.
    pub(super) values: &'a [ArrayRef],
}

impl RankedRows<'_> {
    /// The files of the rows of a stream.
    pub(super) fn streamed_files(&self) -> &StringArray {
        self.values.get(1).and_then(|files| files.as_string_opt::<i32>()).unwrap_or(self.names)
    }

    pub(super) fn has_file(&self, row: usize) -> bool {
        self.names.is_valid(row) && !self.names.value(row).is_empty()
    }

    #[inline]
    pub(super) fn record(&self, row: usize) -> i64 {
        if self.records.is_valid(row) { self.records.value(row) } else { 0 }
    }
}
