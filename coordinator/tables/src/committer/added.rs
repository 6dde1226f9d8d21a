//! Turns the data files that workers report into the manifests of a snapshot.
//!
//! The files stay in JSON form until their manifest is written, because the parsed statistics of a wide table take several
//! times as much memory. Each is therefore parsed twice. The first pass validates it, so that in a group commit only the job
//! with a bad report fails.

use std::collections::HashSet;
use std::sync::Arc;

use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use iceberg::spec::{
    DataContentType, DataFile, ManifestContentType, ManifestFile, Schema, SchemaRef, StructType,
    TableMetadata,
};
use stevedore_iceberg::manifest::ManifestWriter;
use stevedore_iceberg::{data_file_json, partitioning, source_bounds, table_metadata};
use stevedore_types::{Error, Result};

use super::manifests::{files_per_manifest, write_manifest};
use super::snapshot::{Change, NewSnapshot};
use super::{Committer, constraints, failed};

/// Manifests written concurrently.
const CONCURRENCY: usize = 4;

/// Validated data files that share a schema and a partition spec.
#[derive(Debug)]
pub(super) struct AddedFiles {
    layout: Arc<Layout>,
    json: Vec<Arc<str>>,
    change: Change,
}

/// What the files were written with.
#[derive(Debug)]
struct Layout {
    schema: SchemaRef,
    /// Every field that may have bounds.
    bounded: Schema,
    spec_id: i32,
    partition_type: StructType,
}

impl Layout {
    fn parse(&self, json: &str) -> Result<DataFile> {
        data_file_json::from_json(json, self.spec_id, &self.partition_type, &self.bounded)
            .map_err(|e| e.context("reading a reported data file"))
    }
}

impl AddedFiles {
    /// Validates and counts the files that workers reported.
    pub(super) async fn check(
        json: Vec<Arc<str>>,
        metadata: &TableMetadata,
        schema: SchemaRef,
        spec_id: i32,
    ) -> Result<Self> {
        let (schema, spec) = partitioning::bind(metadata, &schema, spec_id)?;
        let partition_type =
            spec.partition_type(&schema).map_err(|e| failed("binding the partition spec", e))?;
        let bounded = source_bounds::with_bound_fields(&schema)?;
        let layout = Arc::new(Layout { schema, bounded, spec_id, partition_type });
        let checks = if json.is_empty() { Vec::new() } else { constraints::in_force(metadata)? };
        off_the_runtime(move || {
            constraints::require_enforced(&checks, json.iter().map(|json| &**json))?;
            let (mut seen, mut change) = (HashSet::new(), Change::default());
            for json in &json {
                let file = layout.parse(json)?;
                let path = file.file_path();
                if file.content_type() != DataContentType::Data {
                    return Err(Error::internal(format!("reported data file {path} has no rows")));
                }
                if !seen.insert(path.to_owned()) {
                    return Err(Error::internal(format!("data file {path} is reported twice")));
                }
                change.added(&file);
            }
            Ok(Self { layout, json, change })
        })
        .await
    }

    pub(super) fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    /// What they add to the table.
    pub(super) fn change(&self) -> &Change {
        &self.change
    }

    /// Adds files that were written with the same schema and spec.
    pub(super) fn extend(&mut self, others: Self) {
        self.json.extend(others.json);
        self.change.added_too(&others.change);
    }
}

impl Committer {
    /// Returns the manifests that add the files. The last one is left to the snapshot to write, which saves a round trip.
    pub(super) async fn write_added(
        &self,
        metadata: &TableMetadata,
        snapshot: &mut NewSnapshot,
        files: &AddedFiles,
    ) -> Result<Vec<ManifestFile>> {
        let mut chunks = files.json.chunks(files_per_manifest(&files.layout.schema));
        let Some(last) = chunks.next_back() else { return Ok(Vec::new()) };
        let fill = |chunk| self.filled_writer(metadata, snapshot, files.layout.clone(), chunk);
        // Collect the futures first: a stream that creates them lazily is not `Send`.
        let writes: Vec<_> = chunks.map(|chunk| fill(chunk.to_vec()).and_then(write_manifest)).collect();
        let writes = stream::iter(writes).buffered(CONCURRENCY).try_collect::<Vec<_>>();
        let last = fill(last.to_vec());
        let last = async { last.await?.encode().await.map_err(|e| failed("writing a manifest", e)) };
        let (mut manifests, (last, _, bytes)) = tokio::try_join!(writes, last)?;
        snapshot.unwritten.push((last.manifest_path.clone(), bytes.into()));
        manifests.push(last);
        Ok(manifests)
    }

    async fn filled_writer(
        &self,
        metadata: &TableMetadata,
        snapshot: &NewSnapshot,
        layout: Arc<Layout>,
        files: Vec<Arc<str>>,
    ) -> Result<ManifestWriter> {
        let content = ManifestContentType::Data;
        let mut writer =
            self.manifest_writer(metadata, Some(snapshot), &layout.schema, layout.spec_id, content)?;
        off_the_runtime(move || {
            for json in &files {
                writer.add_new(layout.parse(json)?).map_err(|e| failed("adding a data file", e))?;
            }
            Ok(writer)
        })
        .await
    }
}

async fn off_the_runtime<T: Send + 'static>(parse: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    table_metadata::off_the_runtime(|| Ok(parse()))
        .await
        .map_err(|e| failed("reading the reported data files", e))?
}
