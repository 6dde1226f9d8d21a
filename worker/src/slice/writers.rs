//! The table writers of one attempt: one for the target and, with REJECTS, one for rejected rows.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use iceberg::spec::{PartitionSpec, Schema};
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_files::storage_access::storage_spec;
use stevedore_files::write::{BatchSink, FileOptions, TableWriter, WriteTarget, WrittenFile};
use stevedore_iceberg::metrics_modes::MetricsModes;
use stevedore_iceberg::{data_file_json, encryption, row_lineage, row_source};
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{CopySource, SliceSpec, TableTarget};
use stevedore_types::schema::checks::{self, Check};
use stevedore_types::{Error, Result};

use super::load_sink::LoadOutput;
use super::mutate::needs_lineage;
use super::reject_buffer::RejectBuffer;
use super::rejects::{Offsets, RejectsWriter};
use super::{SliceRunner, TargetTable, attempt_of, missing};

pub(super) struct Writers {
    pub(super) target: TableWriter,
    pub(super) rejects: Option<RejectsWriter>,
    /// The digests of the constraints that the slice enforces on new rows.
    checks: Vec<u64>,
}

/// The data files of both tables.
pub(super) struct Written {
    pub(super) files: Vec<WrittenFile>,
    pub(super) target_rows: u64,
}

impl SliceRunner {
    pub(super) fn writers(
        &self,
        spec: &SliceSpec,
        target: &TableTarget,
        parsed: &TargetTable,
    ) -> Result<Writers> {
        let (mut schema, mut rejects) = (parsed.schema.clone(), None);
        match &spec.source {
            // Rows carried over from other files keep their lineage columns.
            Some(Source::Mutation(source)) if needs_lineage(source)? => {
                schema = row_lineage::with_lineage(&schema)?
            }
            Some(Source::Copy(CopySource { rejects: Some(table), scan: Some(scan), .. })) => {
                table.target.iter().try_for_each(check_unconstrained)?;
                rejects = Some(self.rejects_writer(spec, table, &scan.files)?);
            }
            _ => {}
        }
        if self.writes_sources(spec)? {
            schema = row_source::with_source(&schema)?;
        }
        let checks =
            checks::applicable(&target.properties, &parsed.table)?.iter().map(Check::digest).collect();
        Ok(Writers { target: self.table_writer(spec, target, schema, parsed.spec.clone())?, rejects, checks })
    }

    pub(super) fn table_writer(
        &self,
        spec: &SliceSpec,
        target: &TableTarget,
        schema: Schema,
        partitioning: PartitionSpec,
    ) -> Result<TableWriter> {
        encryption::check_properties(&target.properties)?;
        let access = target.warehouse.as_ref().ok_or_else(|| missing("the warehouse"))?;
        let store = self.stores.get(&storage_spec(access)?)?;
        let path = store.path_of_uri(&target.data_location)?;
        let objects = store
            .object_store()
            .ok_or_else(|| Error::not_supported(format!("writing tables to '{}'", store.root_uri())))?;
        let metrics = MetricsModes::new(&target.properties, &schema);
        let options = FileOptions { metrics, unlisted_columns: spec.unlisted_columns };
        let write = WriteTarget {
            schema,
            spec: partitioning,
            data_location: target.data_location.clone(),
            folder: store.object_path(&path)?,
            store: objects,
            target_file_bytes: spec.target_file_bytes,
            compatible_encodings: spec.compatible_encodings,
            recompress: spec.recompress,
            spill_folder: self.folder.path().to_owned(),
        };
        TableWriter::new(write, options, attempt_of(spec)?, self.encoders.clone())
    }
}

/// A rejected row that the rejects table refused would have nowhere to go.
fn check_unconstrained(rejects: &TableTarget) -> Result<()> {
    let Some(check) = checks::stored(&rejects.properties)?.pop() else { return Ok(()) };
    Err(Error::not_supported(format!("a CHECK constraint on the rejects table '{}'", rejects.name))
        .hint(checks::drop_hint(&check.name)))
}

impl Writers {
    /// The output for a portion that starts at these offsets.
    pub(super) fn at(&mut self, offsets: Offsets) -> impl LoadOutput {
        DirectOutput { writers: self, offsets }
    }

    pub(super) async fn finish(&mut self) -> Result<Written> {
        let mut files = self.target.finish().await?;
        files.iter_mut().for_each(|file| data_file_json::add_enforced_checks(&mut file.json, &self.checks));
        let target_rows = files.iter().map(|file| file.rows).sum();
        if let Some(rejects) = &mut self.rejects {
            files.extend(rejects.writer.finish().await?);
        }
        Ok(Written { files, target_rows })
    }

    pub(super) async fn abort(&mut self) {
        self.target.abort().await;
        if let Some(rejects) = &mut self.rejects {
            rejects.writer.abort().await;
        }
    }
}

struct DirectOutput<'a> {
    writers: &'a mut Writers,
    offsets: Offsets,
}

#[async_trait]
impl LoadOutput for DirectOutput<'_> {
    async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        self.writers.target.write(batch).await
    }

    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        self.writers.target.stored_layout()
    }

    async fn write_group(&mut self, group: EncodedRowGroup, sources: Vec<Range<i64>>) -> Result<()> {
        self.writers.target.write_group(group, sources).await
    }

    async fn reject(&mut self, rows: RejectBuffer) -> Result<()> {
        let rejects = self.writers.rejects.as_mut().ok_or_else(|| missing("the rejects table"))?;
        rejects.write(rows, self.offsets).await
    }
}
