//! Decides how many of the workers' slots a load is planned for. Pure logic.
//!
//! Each slice writes its own files, takes its own samples and holds its own buffers, so fewer slices cost less. But there must
//! be
//! enough to keep the cores busy.

use iceberg::spec::TableMetadata;
use stevedore_cluster::workers::WorkerCapacity;

/// A slice writes one file per partition, and uses several cores for them.
const SLOTS_PER_PARTITIONED_SLICE: u32 = 4;

/// Returns the capacity with one slot for each slice that a load into `table` should run concurrently.
pub fn for_table(fleet: WorkerCapacity, table: &TableMetadata) -> WorkerCapacity {
    if table.default_partition_spec().is_unpartitioned() {
        return fleet;
    }
    WorkerCapacity { slots: (fleet.slots / SLOTS_PER_PARTITIONED_SLICE).max(fleet.workers), ..fleet }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use iceberg::spec::{
        FormatVersion, NestedField, PrimitiveType, Schema, SortOrder, TableMetadataBuilder, Transform,
        UnboundPartitionSpec,
    };

    use super::*;

    fn table(is_partitioned: bool) -> TableMetadata {
        let fields = [NestedField::optional(1, "c1", PrimitiveType::Date.into()).into()];
        let schema = Schema::builder().with_fields(fields).build().unwrap();
        let mut spec = UnboundPartitionSpec::builder();
        if is_partitioned {
            spec = spec.add_partition_field(1, "c1", Transform::Identity).unwrap();
        }
        let (spec, order) = (spec.build(), SortOrder::unsorted_order());
        let builder =
            TableMetadataBuilder::new(schema, spec, order, "file:///t".into(), FormatVersion::V2, [].into());
        builder.unwrap().build().unwrap().metadata
    }

    #[test]
    fn slices_get_several_slots_where_a_table_has_partitions() {
        for (workers, slots, for_partitioned) in [(0, 0, 0), (1, 1, 1), (1, 2, 1), (1, 32, 8), (3, 6, 3)] {
            let fleet = WorkerCapacity { workers, slots };
            assert_eq!(for_table(fleet, &table(false)), fleet);
            assert_eq!(for_table(fleet, &table(true)), WorkerCapacity { workers, slots: for_partitioned });
        }
    }
}
