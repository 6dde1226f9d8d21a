//! Whether an entry that another engine has copied to a new manifest or manifest list still gives readers the same rows.
//!
//! A copy may omit statistics, and may have the wider type that a column has got since.

use std::collections::HashMap;

use iceberg::spec::{
    DataContentType, DataFile, Datum, FieldSummary, Literal, Manifest, ManifestContentType, ManifestFile,
    PrimitiveLiteral, TableMetadata, Type,
};
use stevedore_iceberg::table_file::{TableFile, has_live_files};

/// For two list entries with the same path.
pub(super) fn is_same_manifest(old: &ManifestFile, new: &ManifestFile) -> bool {
    let identity = |file: &ManifestFile| {
        (
            file.content,
            file.partition_spec_id,
            file.sequence_number,
            file.added_snapshot_id,
            file.manifest_length,
        )
    };
    let is_same_summary = |(old, new): (&FieldSummary, &FieldSummary)| {
        let is_nan_hidden = new.contains_nan == Some(false) && old.contains_nan == Some(true);
        bounds(old) == bounds(new) && (new.contains_null || !old.contains_null) && !is_nan_hidden
    };
    has_live_files(new)
        && identity(old) == identity(new)
        && old.key_metadata == new.key_metadata
        && new.min_sequence_number <= old.min_sequence_number
        && summaries(new).len() <= summaries(old).len()
        && summaries(old).iter().zip(summaries(new)).all(is_same_summary)
}

fn summaries(file: &ManifestFile) -> &[FieldSummary] {
    file.partitions.as_deref().unwrap_or_default()
}

fn bounds(summary: &FieldSummary) -> [Option<&[u8]>; 2] {
    [&summary.lower_bound, &summary.upper_bound].map(|bound| bound.as_ref().map(|bytes| bytes.as_slice()))
}

/// Whether a list entry leads readers to all live files of its manifest.
pub(super) fn describes(entry: &ManifestFile, manifest: &Manifest) -> bool {
    let header = manifest.metadata();
    let Ok(partition) = header.partition_spec().partition_type(header.schema()) else { return false };
    let is_covered = |(index, summary): (usize, &FieldSummary)| {
        let live = manifest.entries().iter().filter(|file| file.is_alive());
        let values =
            live.map(|file| file.data_file().partition().fields().get(index).and_then(Option::as_ref));
        partition.fields().get(index).is_some_and(|field| covers(summary, &field.field_type, values))
    };
    let fits = |file: TableFile| {
        let is_data = file.entry.content_type() == DataContentType::Data;
        is_data == (entry.content == ManifestContentType::Data) && entry.min_sequence_number <= file.sequence
    };
    has_live_files(entry)
        && TableFile::live(entry, manifest).all(fits)
        && summaries(entry).iter().enumerate().all(is_covered)
}

fn covers<'a>(
    summary: &FieldSummary,
    ty: &Type,
    mut values: impl Iterator<Item = Option<&'a Literal>>,
) -> bool {
    let [lower, upper] =
        bounds(summary).map(|bytes| Datum::try_from_bytes(bytes?, ty.as_primitive_type()?.clone()).ok());
    let range = lower.as_ref().zip(upper.as_ref()).map(|(lower, upper)| lower.literal()..=upper.literal());
    values.all(|value| match value {
        Some(Literal::Primitive(value)) if value.is_nan() => summary.contains_nan != Some(false),
        Some(Literal::Primitive(value)) => range.as_ref().is_some_and(|range| range.contains(&value)),
        _ => summary.contains_null,
    })
}

/// For two manifest entries with the same path.
pub(super) fn is_same_file(old: &TableFile, new: &TableFile, table: &TableMetadata) -> bool {
    let (a, b) = (old.entry.data_file(), new.entry.data_file());
    let contents = |file: &DataFile| {
        (file.content_type(), file.file_format(), file.record_count(), file.file_size_in_bytes())
    };
    let deletes = |file: &DataFile| {
        let ids = file.equality_ids().unwrap_or_default();
        (ids, file.referenced_data_file(), file.content_offset(), file.content_size_in_bytes())
    };
    let counts = [DataFile::value_counts, DataFile::null_value_counts, DataFile::nan_value_counts];
    (old.sequence, old.spec_id, contents(a), deletes(a))
        == (new.sequence, new.spec_id, contents(b), deletes(b))
        && a.key_metadata() == b.key_metadata()
        && old.has_partition_of(new, table)
        && (b.split_offsets().is_none_or(<[i64]>::is_empty) || a.split_offsets() == b.split_offsets())
        && counts.iter().all(|of| is_subset(of(b), of(a), u64::eq))
        && [DataFile::lower_bounds, DataFile::upper_bounds]
            .iter()
            .all(|of| is_subset(of(b), of(a), is_same_bound))
}

fn is_subset<T>(new: &HashMap<i32, T>, old: &HashMap<i32, T>, is_same: fn(&T, &T) -> bool) -> bool {
    new.iter().all(|(id, new)| old.get(id).is_some_and(|old| is_same(old, new)))
}

fn is_same_bound(old: &Datum, new: &Datum) -> bool {
    match (old.literal(), new.literal()) {
        (PrimitiveLiteral::Int(narrow), PrimitiveLiteral::Long(wide)) => i64::from(*narrow) == *wide,
        (PrimitiveLiteral::Float(narrow), PrimitiveLiteral::Double(wide)) => f64::from(narrow.0) == wide.0,
        // The bounds of a dropped column have no type.
        (a, b) => a == b || old.to_bytes().is_ok_and(|old| new.to_bytes().is_ok_and(|new| old == new)),
    }
}
