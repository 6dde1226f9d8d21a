//! Gives a table scan no more readers than its row groups can keep busy.
//!
//! DataFusion splits files into one byte range for each core, but a row group is read by the range in which it starts. The other
//! ranges return nothing, and their cores stay idle in all later operators too. If a scan has fewer partitions than there are
//! cores, DataFusion distributes its batches instead.

use std::sync::Arc;

use datafusion::config::ConfigOptions;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

/// Takes the size of each file, and the offsets of its row groups. Returns `None` if a file does not list them.
pub(super) fn useful_readers<'a>(files: impl Iterator<Item = (u64, Option<&'a [i64]>)>) -> Option<usize> {
    let mut total_bytes = 0_u64;
    let mut largest_group = 1;
    for (file_bytes, offsets) in files {
        let starts = offsets.filter(|offsets| !offsets.is_empty())?.iter().map(|start| start.unsigned_abs());
        let ends = starts.clone().skip(1).chain([file_bytes]);
        largest_group =
            starts.zip(ends).map(|(start, end)| end.abs_diff(start)).fold(largest_group, u64::max);
        total_bytes = total_bytes.saturating_add(file_bytes);
    }
    let readers = (total_bytes as f64 / largest_group as f64).round() as usize;
    Some(readers.max(1))
}

/// Splits a file scan for at least this many readers, and keeps the optimizer from splitting it further.
pub(super) fn limit_readers(
    scan: Arc<dyn ExecutionPlan>,
    readers: usize,
    options: &ConfigOptions,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    // Small files add few bytes, but each costs a request. They should not wait behind a large row group.
    let readers = readers.max(scan.output_partitioning().partition_count());
    if readers >= options.execution.target_partitions {
        return Ok(scan);
    }
    let scan = scan.repartitioned(readers, options)?.unwrap_or(scan);
    let source = scan.downcast_ref::<DataSourceExec>().map(DataSourceExec::data_source);
    let Some(config) = source.and_then(|source| source.downcast_ref::<FileScanConfig>()) else {
        return Ok(scan);
    };
    let mut config = config.clone();
    // A declared partitioning is final.
    config.output_partitioning = Some(scan.output_partitioning().clone());
    Ok(DataSourceExec::from_data_source(config))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::datatypes::Schema;
    use datafusion::datasource::listing::PartitionedFile;
    use datafusion::datasource::object_store::ObjectStoreUrl;
    use datafusion::datasource::physical_plan::{FileScanConfigBuilder, ParquetSource};
    use datafusion::physical_plan::Partitioning;

    use super::*;

    #[test]
    fn the_largest_row_group_limits_the_readers() {
        let readers = |files: &[&[i64]]| useful_readers(files.iter().map(|offsets| (1000, Some(*offsets))));
        assert_eq!(readers(&[&[4]]), Some(1));
        assert_eq!(readers(&[&[4, 900]]), Some(1));
        assert_eq!(readers(&[&[4, 340, 680]]), Some(3));
        assert_eq!(readers(&[&[4, 340, 680], &[4]]), Some(2));
        assert_eq!(readers(&[&[4], &[]]), None);
    }

    /// Returns the partitions of a limited scan after the optimizer has split it for eight cores.
    fn optimized_readers(file_sizes: &[u64], limit: usize) -> usize {
        let source = Arc::new(ParquetSource::new(Arc::new(Schema::empty())));
        let mut config = FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), source);
        for (index, size) in file_sizes.iter().enumerate() {
            config = config.with_file(PartitionedFile::new(index.to_string(), *size));
        }
        let mut options = ConfigOptions::new();
        options.execution.target_partitions = 8;
        let scan = limit_readers(DataSourceExec::from_data_source(config.build()), limit, &options).unwrap();
        let optimized = scan.repartitioned(8, &options).unwrap().unwrap_or(scan);
        match optimized.output_partitioning() {
            Partitioning::UnknownPartitioning(count) => *count,
            other => panic!("the scan claims the partitioning {other}"),
        }
    }

    #[test]
    fn the_optimizer_adds_no_readers_beyond_the_limit() {
        for (limit, expected) in [(1, 1), (3, 3), (20, 8)] {
            assert_eq!(optimized_readers(&[100 << 20], limit), expected);
        }
    }

    #[test]
    fn a_scan_of_several_files_loses_no_readers() {
        assert_eq!(optimized_readers(&[100 << 20, 1000, 1000, 1000], 1), 4);
    }
}
