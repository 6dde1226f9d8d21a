//! Row lineage: the identity of a row across the files that it is copied into, and which snapshots preserve it.
//!
//! Defines the extra columns of data files that contain copied rows, and the rule that decides whether all changes between two
//! snapshots are known row by row.
//!
//! A row is identified by the file and position where it was first written. Files that contain only new rows need no extra
//! columns. Files written by DELETE, UPDATE or MERGE INTO have these columns for the rows that they copied:
//!
//! | column | in a copied row | NULL |
//! |---|---|---|
//! | origin file | the data file that it was first written to | the row is new: this file |
//! | origin position | its physical position there | this position |
//! | added | the data sequence number of the snapshot that inserted it | that of this file |
//! | updated | that of the snapshot in which it last changed | that of this file |
//!
//! Their field ids are in the range that Iceberg reserves, so they never collide with table columns. From feature level 3 the
//! file's Parquet schema does not list them, so other engines never see them (`stevedore_files::unlisted_columns`).

use std::collections::HashMap;
use std::sync::Arc;

use iceberg::spec::{
    NestedField, NestedFieldRef, Operation, PrimitiveType, Schema, SnapshotRef, TableMetadata, Type,
};
use stevedore_types::error::{Error, Result};

use crate::ancestry::Ancestry;

/// The summary key that names the job whose rows a snapshot added.
pub const JOB_ID: &str = "stevedore.job-id";
/// The summary key that marks a snapshot that replaced data files and recorded the lineage of every copied row.
pub const ROW_LINEAGE: &str = "stevedore.row-lineage";

/// Field id of the origin file.
pub const ORIGIN_FILE: i32 = 2_147_483_448;
/// Field id of the origin position.
pub(crate) const ORIGIN_POSITION: i32 = 2_147_483_449;
/// Field id of the data sequence number with which a row was inserted.
pub(crate) const ADDED_SEQUENCE: i32 = 2_147_483_450;
/// Field id of the data sequence number with which a row last changed, as in Iceberg's format version 3.
pub(crate) const UPDATED_SEQUENCE: i32 = 2_147_483_539;
/// Field ids above this one are reserved.
const LAST_FREE_ID: i32 = i32::MAX - 200;

/// The lineage columns, in the order in which they follow the table's columns.
pub const COLUMNS: [(&str, i32, PrimitiveType); 4] = [
    ("_row_origin_file", ORIGIN_FILE, PrimitiveType::String),
    ("_row_origin_position", ORIGIN_POSITION, PrimitiveType::Long),
    ("_row_added_sequence_number", ADDED_SEQUENCE, PrimitiveType::Long),
    ("_last_updated_sequence_number", UPDATED_SEQUENCE, PrimitiveType::Long),
];

/// Whether this field id is reserved, so that no table column can have it.
pub fn is_reserved(field_id: i32) -> bool {
    field_id > LAST_FREE_ID
}

/// Returns the schema of files that contain copied rows. A lineage column is renamed if the table uses its name, since only ids
/// matter.
///
/// # Errors
/// Internal, if the fields do not form a valid schema.
pub fn with_lineage(schema: &Schema) -> Result<Schema> {
    with_reserved(schema, COLUMNS)
}

/// Appends optional columns with reserved ids, under names that the schema does not use.
pub(crate) fn with_reserved(
    schema: &Schema,
    columns: impl IntoIterator<Item = (&'static str, i32, PrimitiveType)>,
) -> Result<Schema> {
    let mut fields: Vec<NestedFieldRef> = schema.as_struct().fields().to_vec();
    for (name, id, ty) in columns {
        let mut name = name.to_owned();
        while fields.iter().any(|field| field.name.eq_ignore_ascii_case(&name)) {
            name.push('_');
        }
        fields.push(Arc::new(NestedField::optional(id, name, Type::Primitive(ty))));
    }
    Schema::builder()
        .with_schema_id(schema.schema_id())
        .with_identifier_field_ids(schema.identifier_field_ids())
        .with_fields(fields)
        .build()
        .map_err(|e| Error::internal(format!("adding reserved columns to a table schema: {e}")))
}

/// The name of a data file as a row origin: its path relative to the table's data directory, or else its full location.
pub fn origin_name<'f>(table_location: &str, file: &'f str) -> &'f str {
    let below = file.strip_prefix(table_location.trim_end_matches('/'));
    below.and_then(|path| path.strip_prefix("/data/")).unwrap_or(file)
}

/// Why the changes between two snapshots are not known row by row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineageGap {
    /// The starting snapshot no longer exists.
    FromGone(i64),
    /// The ending snapshot no longer exists.
    ToGone(i64),
    /// A snapshot between the two no longer exists.
    BetweenGone(i64),
    /// The starting snapshot is not an ancestor of the ending one: the table was rolled back.
    NotAncestor { from: i64, to: i64 },
    /// A snapshot replaced data files without preserving row lineage.
    Replaced {
        snapshot: i64,
        /// The operation in the snapshot's summary.
        operation: String,
    },
}

impl std::fmt::Display for LineageGap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::FromGone(id) | Self::ToGone(id) | Self::BetweenGone(id) => {
                write!(f, "snapshot {id} of the table no longer exists; it may have expired")
            }
            Self::NotAncestor { from, to } => {
                write!(f, "snapshot {to} is not a descendant of snapshot {from}: the table was rolled back")
            }
            Self::Replaced { snapshot, operation } => write!(
                f,
                "snapshot {snapshot} ({operation}) was created by a writer that does not preserve row lineage"
            ),
        }
    }
}

/// Whether a snapshot's effect on each row is known: it only added rows, only removed files, or preserved the lineage of the
/// rows that it copied.
pub(crate) fn explains_rows(operation: &Operation, summary: &HashMap<String, String>) -> bool {
    match operation {
        Operation::Append => true,
        // Our delete files only ever add positions. Other engines may also delete by equality.
        Operation::Delete if summary.contains_key(JOB_ID) => true,
        Operation::Delete if summary.get("total-delete-files").is_some_and(|count| count == "0") => true,
        Operation::Delete | Operation::Overwrite | Operation::Replace => {
            summary.get(ROW_LINEAGE).is_some_and(|kept| kept == "true")
        }
    }
}

/// Checks that all changes after snapshot `from` up to snapshot `to` are known row by row. `from` 0 means before the first
/// snapshot, so every row at `to` is new. `to` 0 means that there is no snapshot yet.
///
/// # Errors
/// The reason why the changes are not known.
pub fn explain(metadata: &TableMetadata, from: i64, to: i64) -> std::result::Result<(), LineageGap> {
    let gap = between(metadata, from, to)?.into_iter().find(|snapshot| !is_explained(snapshot));
    gap.map_or(Ok(()), |snapshot| Err(replaced(&snapshot)))
}

/// Divides the changes after `from` up to `to` into ranges whose changes are known row by row, oldest first. The ranges omit
/// other engines' compactions, which change no rows but give them new identities. If only inserted rows matter, it need not be
/// known which rows were deleted.
///
/// # Errors
/// The reason why the changes are not known.
pub fn explained_ranges(
    metadata: &TableMetadata,
    (from, to): (i64, i64),
    only_inserts: bool,
) -> std::result::Result<Vec<(i64, i64)>, LineageGap> {
    let (mut ranges, mut start, mut previous) = (Vec::new(), from, from);
    for snapshot in &between(metadata, from, to)? {
        let is_known = is_explained(snapshot) || only_inserts && only_deletes(snapshot);
        if !is_known {
            if snapshot.summary().operation != Operation::Replace {
                return Err(replaced(snapshot));
            }
            ranges.push((start, previous));
            start = snapshot.snapshot_id();
        }
        previous = snapshot.snapshot_id();
    }
    ranges.push((start, to));
    ranges.retain(|(from, to)| from != to);
    Ok(ranges)
}

/// Some writers call every snapshot with delete files an overwrite.
fn only_deletes(snapshot: &SnapshotRef) -> bool {
    let adds = |key| snapshot.summary().additional_properties.get(key).is_some_and(|count| count != "0");
    match snapshot.summary().operation {
        Operation::Delete => true,
        Operation::Overwrite => {
            adds("added-delete-files") && !adds("added-data-files") && !adds("added-records")
        }
        Operation::Append | Operation::Replace => false,
    }
}

/// [`explains_rows`] for a snapshot.
pub fn is_explained(snapshot: &SnapshotRef) -> bool {
    explains_rows(&snapshot.summary().operation, &snapshot.summary().additional_properties)
}

fn replaced(snapshot: &SnapshotRef) -> LineageGap {
    let operation = snapshot.summary().operation.as_str().to_owned();
    LineageGap::Replaced { snapshot: snapshot.snapshot_id(), operation }
}

/// The remaining snapshots after `from` up to `to`, oldest first. None if `from` is 0, since they do not matter then.
fn between(
    metadata: &TableMetadata,
    from: i64,
    to: i64,
) -> std::result::Result<Vec<SnapshotRef>, LineageGap> {
    if to == 0 {
        return match from {
            0 => Ok(Vec::new()),
            from => Err(LineageGap::NotAncestor { from, to }),
        };
    }
    metadata.snapshot_by_id(to).ok_or(LineageGap::ToGone(to))?;
    if from == 0 {
        return Ok(Vec::new());
    }
    if metadata.snapshot_by_id(from).is_none() {
        return Err(LineageGap::FromGone(from));
    }
    let (mut between, mut next) = (Vec::new(), Some(to));
    for step in Ancestry::of(metadata).steps_to(next).take_while(|step| step.snapshot.snapshot_id() != from) {
        // A range ends at the parent of a snapshot without lineage, so that parent must exist.
        if step.gap.snapshots > 0 && step.changes().lacks_lineage {
            next = step.snapshot.parent_snapshot_id();
            break;
        }
        next = step.previous;
        between.push(step.snapshot);
    }
    between.reverse();
    match next {
        Some(id) if id == from => Ok(between),
        Some(id) => Err(LineageGap::BetweenGone(id)),
        None => Err(LineageGap::NotAncestor { from, to }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::TableCreation;
    use iceberg::spec::{MAIN_BRANCH, Snapshot, Summary, TableMetadataBuilder};

    use super::*;

    fn schema(names: &[&str]) -> Schema {
        let field = |(id, name): (i32, &&str)| {
            Arc::new(NestedField::optional(id, *name, Type::Primitive(PrimitiveType::Int)))
        };
        Schema::builder().with_fields((1..).zip(names).map(field)).build().unwrap()
    }

    /// A table with a linear history of snapshots 1, 2, 3, …
    fn table(snapshots: &[(Operation, &[(&str, &str)])]) -> TableMetadata {
        let creation = TableCreation::builder()
            .name("t".to_owned())
            .location("file:///t".to_owned())
            .schema(schema(&["a"]))
            .build();
        let mut metadata =
            TableMetadataBuilder::from_table_creation(creation).unwrap().build().unwrap().metadata;
        for (id, (operation, summary)) in (1..).zip(snapshots) {
            let additional_properties =
                summary.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let snapshot = Snapshot::builder()
                .with_snapshot_id(id)
                .with_parent_snapshot_id((id > 1).then_some(id - 1))
                .with_sequence_number(id)
                .with_timestamp_ms(metadata.last_updated_ms() + 1)
                .with_manifest_list(format!("file:///t/metadata/{id}.avro"))
                .with_summary(Summary { operation: operation.clone(), additional_properties })
                .with_schema_id(0)
                .build();
            let builder = metadata.into_builder(None).set_branch_snapshot(snapshot, MAIN_BRANCH).unwrap();
            metadata = builder.build().unwrap().metadata;
        }
        metadata
    }

    fn without(metadata: TableMetadata, snapshot: i64) -> TableMetadata {
        metadata.into_builder(None).remove_snapshots(&[snapshot]).build().unwrap().metadata
    }

    #[test]
    fn a_snapshot_explains_its_rows_where_it_kept_them_apart() {
        let ours: &[(&str, &str)] = &[(JOB_ID, "j")];
        let kept: &[(&str, &str)] = &[(JOB_ID, "j"), (ROW_LINEAGE, "true")];
        let cases = [
            (Operation::Append, &[][..], true),
            (Operation::Append, ours, true),
            (Operation::Delete, ours, true),
            (Operation::Delete, &[][..], false),
            (Operation::Overwrite, kept, true),
            (Operation::Overwrite, ours, false),
            (Operation::Overwrite, &[(ROW_LINEAGE, "false")], false),
            (Operation::Replace, &[][..], false),
            (Operation::Replace, kept, true),
        ];
        for (operation, summary, explained) in cases {
            let summary = summary.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            assert_eq!(explains_rows(&operation, &summary.collect()), explained, "{operation:?}");
        }
    }

    #[test]
    fn the_changes_between_snapshots_are_explained_by_each_of_them() {
        let metadata = table(&[
            (Operation::Overwrite, &[]),
            (Operation::Append, &[]),
            (Operation::Overwrite, &[(ROW_LINEAGE, "true")]),
            (Operation::Append, &[]),
            (Operation::Replace, &[]),
            (Operation::Append, &[]),
        ]);
        // Snapshots before and after the range do not matter.
        assert_eq!(explain(&metadata, 1, 4), Ok(()));
        assert_eq!(explain(&metadata, 4, 4), Ok(()));
        assert_eq!(explain(&metadata, 5, 6), Ok(()));
        let replaced = LineageGap::Replaced { snapshot: 5, operation: "replace".to_owned() };
        assert_eq!(explain(&metadata, 4, 5), Err(replaced.clone()));
        assert_eq!(explain(&metadata, 1, 6), Err(replaced));
        // There were no rows before the first snapshot.
        assert_eq!(explain(&metadata, 0, 6), Ok(()));
        assert_eq!(explain(&metadata, 0, 0), Ok(()));
        assert_eq!(explain(&metadata, 1, 0), Err(LineageGap::NotAncestor { from: 1, to: 0 }));
        assert_eq!(explain(&metadata, 4, 2), Err(LineageGap::NotAncestor { from: 4, to: 2 }));
    }

    #[test]
    fn ranges_omit_other_engines_compactions() {
        use Operation::{Append, Delete, Overwrite, Replace};
        let operations = [Append, Append, Replace, Replace, Append, Delete, Append, Overwrite];
        let metadata = table(&operations.map(|operation| (operation, &[][..])));
        let ranges = |from, to, only_inserts| explained_ranges(&metadata, (from, to), only_inserts);
        assert_eq!(ranges(1, 5, false), Ok(vec![(1, 2), (4, 5)]));
        assert_eq!(ranges(2, 4, false), Ok(vec![]));
        assert_eq!(ranges(0, 8, false), Ok(vec![(0, 8)]));
        assert_eq!(ranges(1, 7, true), Ok(vec![(1, 2), (4, 7)]));
        assert!(matches!(ranges(1, 7, false), Err(LineageGap::Replaced { snapshot: 6, .. })));
        assert!(matches!(ranges(1, 8, true), Err(LineageGap::Replaced { snapshot: 8, .. })));
    }

    #[test]
    fn snapshots_that_are_gone_explain_nothing() {
        let appends =
            || table(&[(Operation::Append, &[]), (Operation::Append, &[]), (Operation::Append, &[])]);
        assert_eq!(explain(&appends(), 7, 3), Err(LineageGap::FromGone(7)));
        assert_eq!(explain(&appends(), 0, 7), Err(LineageGap::ToGone(7)));
        assert_eq!(explain(&without(appends(), 1), 1, 3), Err(LineageGap::FromGone(1)));
        assert_eq!(explain(&without(appends(), 2), 1, 3), Err(LineageGap::BetweenGone(2)));
        assert_eq!(explain(&without(appends(), 1), 2, 3), Ok(()));
    }

    #[test]
    fn the_columns_of_lineage_give_way_to_those_of_the_table() {
        let extended = with_lineage(&schema(&["a", "_ROW_origin_file"])).unwrap();
        let fields: Vec<(i32, &str)> =
            extended.as_struct().fields().iter().map(|field| (field.id, field.name.as_str())).collect();
        assert_eq!(fields[2], (ORIGIN_FILE, "_row_origin_file_"));
        assert_eq!(fields[5], (UPDATED_SEQUENCE, "_last_updated_sequence_number"));
        assert!(fields[2..].iter().all(|(id, _)| is_reserved(*id)));
        assert!(!is_reserved(1) && !is_reserved(i32::MAX - 200));
    }

    #[test]
    fn origins_are_named_within_the_data_folder() {
        assert_eq!(origin_name("s3://b/t", "s3://b/t/data/f.parquet"), "f.parquet");
        assert_eq!(origin_name("s3://b/t/", "s3://b/t/data/x=1/f.parquet"), "x=1/f.parquet");
        assert_eq!(origin_name("s3://b/t", "s3://b/t2/data/f.parquet"), "s3://b/t2/data/f.parquet");
    }
}
