//! Exposes stage files to queries: implements [`StageReader`] with the same readers that slices use.
//!
//! For Parquet, ORC, Avro and Arrow, the columns come from the schema of the first file, or of all files if MISSING_FIELD_AS is
//! set. CSV and TSV headers are used in the same way. JSON columns are inferred by `infer` from the first records of the first
//! files.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::AsArray;
use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use stevedore_decode::parquet::RowFilter;
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_files::infer::json::Objects;
use stevedore_files::infer::{
    FileDetection, FormatDetection, InferredColumn, ParquetInfo, columns_in_order, detect_all,
    first_record_fields, header_names, header_type, infer_columns, inspect_parquet, profile_files,
};
use stevedore_files::read::{
    FileEvent, FileRead, ReadOptions, WorkerResources, file_columns, read_file, read_files_for,
};
use stevedore_files::storage_access::storage_spec;
use stevedore_proto::v1::{FileTask, StageScan};
use stevedore_storage::{Store, Stores};
use stevedore_types::drift::{self, SampleProfile};
use stevedore_types::file_format::{ChangeFormat, FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::scans::hive_partitions::add_inferred;
use crate::scans::stage_scan::{StageBatch, StageFile, StageReader, file_format};

/// The number of JSON records sampled per file, and in total.
const SAMPLE_FILE: usize = 1000;
const SAMPLE_RECORDS: usize = 10_000;
/// The number of JSON files sampled.
const SAMPLE_FILES: usize = 64;

/// Reads stage files for queries.
#[derive(Debug, Clone)]
pub struct StageFiles {
    stores: Arc<Stores>,
    /// For inference and detection, which must not wait for large loads.
    resources: WorkerResources,
    for_scans: WorkerResources,
}

impl StageFiles {
    /// Creates a reader that shares stores, threads and memory with the slices.
    pub fn new(stores: Arc<Stores>, resources: WorkerResources) -> Self {
        let cpu = resources.cpu.with_standby_thread();
        Self { stores, resources: WorkerResources { cpu, ..resources.clone() }, for_scans: resources }
    }

    fn store(&self, scan: &StageScan) -> Result<Store> {
        let access = scan
            .storage
            .as_ref()
            .ok_or_else(|| Error::internal("the stage is missing the store of its files"))?;
        self.stores.get(&storage_spec(access)?)
    }

    /// The merged columns of the first files.
    async fn merged_columns(
        &self,
        scan: &StageScan,
        format: &FileFormat,
        max_files: usize,
    ) -> Result<Vec<(String, SqlType)>> {
        let files: Vec<FileTask> =
            scan.files.iter().filter(|file| file.size > 0).take(max_files).cloned().collect();
        let store = self.store(scan)?;
        let columns =
            infer_columns(&files, &store, format, scan.case_sensitive, SAMPLE_FILE, &self.resources).await?;
        Ok(columns.into_iter().map(|column| (column.name, column.ty)).collect())
    }

    /// The column names from the first file that has a header, or from all headers if files may lack columns.
    async fn header_columns(&self, scan: &StageScan, format: &FileFormat) -> Result<Vec<String>> {
        let (store, case_sensitive) = (self.store(scan)?, scan.case_sensitive);
        if format.missing_field_as != MissingFieldAs::Error {
            let columns =
                columns_in_order(&scan.files, &store, format, case_sensitive, 1, &self.resources).await?;
            return Ok(columns.into_iter().map(|(name, _)| name).collect());
        }
        for file in scan.files.iter().filter(|file| file.size > 0) {
            let names = header_names(file, &store, format, case_sensitive, &self.resources)
                .await
                .map_err(|e| e.in_file(&file.name))?;
            if !names.is_empty() {
                return Ok(names);
            }
        }
        Ok(Vec::new())
    }

    async fn infer_json(&self, scan: &StageScan, format: &FileFormat) -> Result<Vec<(String, SqlType)>> {
        let store = self.store(scan)?;
        let whole = OutputColumn {
            name: "$1".to_owned(),
            ty: Some(SqlType::Variant),
            source: ColumnSource::WholeRow,
            nullable: true,
            has_default: false,
        };
        let mut spec = DecodeSpec::new(format.clone(), vec![whole]);
        spec.batch_rows = SAMPLE_FILE;
        let spec = Arc::new(spec);
        let mut columns = Objects::new(format.null_if.clone(), scan.case_sensitive);
        let mut records = 0;
        for task in scan.files.iter().take(SAMPLE_FILES) {
            let mut batches = read_file(task.clone(), store.clone(), spec.clone(), self.resources.clone());
            let mut of_file = 0;
            while let Some(batch) = batches.next().await {
                let batch = batch.map_err(|e| e.in_file(&task.name))?.batch;
                let rows = batch.column(0).as_string_opt::<i32>();
                for record in
                    rows.into_iter().flat_map(|rows| rows.iter().flatten()).take(SAMPLE_FILE - of_file)
                {
                    // The decoder has validated the record, so this fails only for a non-object, which has no columns.
                    let _ = columns.add(record);
                    of_file += 1;
                }
                // Dropping the stream stops reading this file.
                if of_file >= SAMPLE_FILE {
                    break;
                }
            }
            records += of_file;
            if records >= SAMPLE_RECORDS {
                break;
            }
        }
        let mut types = columns.types();
        lower_case_first(&mut types);
        Ok(types.into_iter().map(|(name, ty)| (name, ty.unwrap_or(SqlType::String))).collect())
    }
}

/// Among columns whose names differ only in case, a query resolves a name to the first. Put the lowercase one first.
fn lower_case_first<T>(columns: &mut [(String, T)]) {
    let mut first: HashMap<String, usize> = HashMap::new();
    for index in 0..columns.len() {
        let folded = columns[index].0.to_lowercase();
        let is_lower_case = folded == columns[index].0;
        let first = *first.entry(folded).or_insert(index);
        if is_lower_case {
            columns.swap(first, index);
        }
    }
}

#[async_trait]
impl StageReader for StageFiles {
    async fn infer(&self, scan: &StageScan) -> Result<Vec<(String, SqlType)>> {
        let format = file_format(scan)?;
        match format.kind {
            // Its events may declare their types.
            _ if format.change_format == Some(ChangeFormat::Debezium) => {
                self.merged_columns(scan, &format, SAMPLE_FILES).await
            }
            _ if format.flatten_objects => self.merged_columns(scan, &format, SAMPLE_FILES).await,
            FormatKind::Ndjson | FormatKind::Json | FormatKind::Xml => self.infer_json(scan, &format).await,
            FormatKind::Parquet
            | FormatKind::Orc
            | FormatKind::Avro
            | FormatKind::Arrow
            | FormatKind::ArrowStream => {
                if format.missing_field_as != MissingFieldAs::Error {
                    return self.merged_columns(scan, &format, usize::MAX).await;
                }
                let Some(first) = scan.files.iter().find(|file| file.size > 0) else {
                    return Ok(Vec::new());
                };
                let columns = file_columns(first, &self.store(scan)?, &format, &self.resources)
                    .await
                    .map_err(|e| e.in_file(&first.name))?;
                Ok(columns.into_iter().map(|(name, ty, _)| (name, ty)).collect())
            }
            _ if !format.parse_header => {
                let store = self.store(scan)?;
                let fields = first_record_fields(&scan.files, &store, &format, &self.resources).await;
                Ok((1..=fields.unwrap_or_default()).map(|n| (format!("c{n}"), SqlType::String)).collect())
            }
            FormatKind::Csv | FormatKind::Tsv | FormatKind::FixedWidth | FormatKind::Xlsx => {
                let names = self.header_columns(scan, &format).await?;
                Ok(names.iter().map(|name| (name.clone(), header_type(name, &format))).collect())
            }
        }
    }

    async fn describe(&self, scan: &StageScan, max_records: usize) -> Result<Vec<InferredColumn>> {
        let format = file_format(scan)?;
        let store = self.store(scan)?;
        let mut columns =
            infer_columns(&scan.files, &store, &format, scan.case_sensitive, max_records, &self.resources)
                .await?;
        add_inferred(scan, &mut columns);
        Ok(columns)
    }

    async fn profile(&self, scan: &StageScan, max_records: usize) -> Result<SampleProfile> {
        let (format, store) = (file_format(scan)?, self.store(scan)?);
        let files: Vec<FileTask> = scan.files.iter().filter(|file| file.size > 0).cloned().collect();
        let mut profile =
            profile_files(&files, &store, &format, scan.case_sensitive, max_records, &self.resources).await?;
        let mut directory_keys = Vec::new();
        add_inferred(scan, &mut directory_keys);
        directory_keys.retain(|key| profile.field(&key.name).is_none());
        profile
            .fields
            .extend(directory_keys.into_iter().map(|key| drift::Field::with_type(key.name, key.ty)));
        Ok(profile)
    }

    async fn look(&self, scan: &StageScan, files: usize) -> Result<Vec<FormatDetection>> {
        Ok(self.detect(scan, files).await?.into_iter().map(FormatDetection::from).collect())
    }

    async fn detect(&self, scan: &StageScan, files: usize) -> Result<Vec<FileDetection>> {
        let store = self.store(scan)?;
        let asked = match scan.file_format.is_empty() {
            true => None,
            false => Some(file_format(scan)?),
        };
        let tasks: Vec<FileTask> =
            scan.files.iter().filter(|file| file.size > 0).take(files).cloned().collect();
        detect_all(tasks, store, asked, self.resources.clone()).await
    }

    async fn inspect_parquet(&self, scan: &StageScan) -> Result<Vec<ParquetInfo>> {
        let store = self.store(scan)?;
        let mut facts = Vec::with_capacity(scan.files.len());
        for task in &scan.files {
            facts.push(inspect_parquet(task, &store, &self.resources).await?);
        }
        Ok(facts)
    }

    fn read(
        &self,
        scan: StageScan,
        spec: DecodeSpec,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> BoxStream<'static, Result<StageBatch>> {
        let store = match self.store(&scan) {
            Ok(store) => store,
            Err(error) => return stream::once(std::future::ready(Err(error))).boxed(),
        };
        let files: Vec<Arc<StageFile>> =
            scan.files.iter().map(|task| Arc::new(StageFile::new(&scan, task))).collect();
        let consumer = ReadOptions { filter, ..ReadOptions::default() };
        read_files_for(scan.files, store, Arc::new(spec), self.for_scans.clone(), consumer)
            .filter_map(move |FileRead { index, event }| {
                let file = files.get(index).cloned();
                std::future::ready(match (event, file) {
                    (FileEvent::Batch(rows), Some(file)) => Some(Ok(StageBatch { file, rows })),
                    (FileEvent::Failed(error), Some(file)) => Some(Err(error.in_file(&file.name))),
                    _ => None,
                })
            })
            .boxed()
    }
}
