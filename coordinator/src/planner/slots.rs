//! For how many of the workers' slots a load is planned: pure.
//!
//! Each slice makes its own files, takes its own samples and holds its own buffers, so fewer slices cost less. But there have to be
//! enough to keep the cores busy.

use iceberg::spec::TableMetadata;
use stevedore_types::file_format::FormatKind;
use stevedore_types::storage_type::StorageType;

use crate::workers::Fleet;

/// Each slice writes a file for each partition, and these on several cores.
const SLOTS_A_PARTITIONED_SLICE: u32 = 4;
/// A slice makes the pages of a column on one core. In a table with fewer columns that may be most of the work.
const LEAST_COLUMNS: usize = 4;

/// The fleet with a slot for each slice that a load into `table` should run at a time.
pub fn for_load(fleet: Fleet, table: &TableMetadata, source: StorageType, format: FormatKind) -> Fleet {
    let slots_a_slice = if !table.default_partition_spec().is_unpartitioned() {
        SLOTS_A_PARTITIONED_SLICE
    } else if fleet.workers == 1 && keeps_two_cores_busy(table, source, format) {
        2
    } else {
        return fleet;
    };
    Fleet { slots: (fleet.slots / slots_a_slice).max(fleet.workers), ..fleet }
}

/// Whether one slice does. Not so where it waits for an object store, where files may be compressed as a whole, which one core has
/// to undo, or with nested columns, whose pages the Parquet library also compresses on one core.
fn keeps_two_cores_busy(table: &TableMetadata, source: StorageType, format: FormatKind) -> bool {
    let columns = table.current_schema().as_struct().fields();
    source == StorageType::Fs
        && table.location().starts_with("file:")
        && format == FormatKind::Parquet
        && columns.len() >= LEAST_COLUMNS
        && columns.iter().all(|column| column.field_type.is_primitive())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use iceberg::spec::{
        FormatVersion, NestedField, PrimitiveType, Schema, SortOrder, StructType, TableMetadataBuilder,
        Transform, Type, UnboundPartitionSpec,
    };

    use super::*;

    fn table(location: &str, types: Vec<Type>, is_partitioned: bool) -> TableMetadata {
        let fields = (1..).zip(types).map(|(id, ty)| NestedField::optional(id, format!("c{id}"), ty).into());
        let schema = Schema::builder().with_fields(fields).build().unwrap();
        let mut spec = UnboundPartitionSpec::builder();
        if is_partitioned {
            spec = spec.add_partition_field(1, "c1", Transform::Identity).unwrap();
        }
        let (spec, order) = (spec.build(), SortOrder::unsorted_order());
        let builder =
            TableMetadataBuilder::new(schema, spec, order, location.into(), FormatVersion::V2, [].into());
        builder.unwrap().build().unwrap().metadata
    }

    fn days(columns: usize) -> Vec<Type> {
        vec![PrimitiveType::Date.into(); columns]
    }

    #[test]
    fn slices_get_several_slots_where_a_table_has_partitions_or_a_single_worker_loads_local_parquet() {
        let [plain, partitioned] = [false, true].map(|has| table("file:///t", days(4), has));
        let cases = [(0, 0, 0, 0), (1, 1, 1, 1), (1, 2, 1, 1), (1, 32, 16, 8), (3, 6, 6, 3)];
        for (workers, slots, for_plain, for_partitioned) in cases {
            let planned =
                |table| for_load(Fleet { workers, slots }, table, StorageType::Fs, FormatKind::Parquet);
            assert_eq!(planned(&plain), Fleet { workers, slots: for_plain });
            assert_eq!(planned(&partitioned), Fleet { workers, slots: for_partitioned });
        }
    }

    #[test]
    fn a_slice_that_might_leave_a_core_idle_gets_one_slot() {
        let field = NestedField::optional(9, "day", PrimitiveType::Date.into());
        let nested = [days(4), vec![StructType::new(vec![field.into()]).into()]].concat();
        let fleet = Fleet { workers: 1, slots: 8 };
        for (location, types, source, format) in [
            ("file:///t", days(4), StorageType::S3, FormatKind::Parquet),
            ("s3://b/t", days(4), StorageType::Fs, FormatKind::Parquet),
            ("file:///t", days(4), StorageType::Fs, FormatKind::Csv),
            ("file:///t", days(3), StorageType::Fs, FormatKind::Parquet),
            ("file:///t", nested, StorageType::Fs, FormatKind::Parquet),
        ] {
            assert_eq!(for_load(fleet, &table(location, types, false), source, format), fleet);
        }
    }
}
