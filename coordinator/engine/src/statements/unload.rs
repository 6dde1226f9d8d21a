//! COPY INTO a location: a job that writes the rows of a query to files in a store.
//!
//! This module binds the statement and reads its result from the job's record. Workers write the files under hidden names, and
//! the leader gives them their final names in the job's committing phase (`jobs::scheduler::unload`).

use futures::StreamExt;
use iceberg::spec::TableMetadata;
use stevedore_bind::columns::statements::{UNLOADED, UNLOADED_FILES};
use stevedore_bind::execution::Execution;
use stevedore_bind::formats::declared_format;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::{JobPlan, RelationPlan, RelationTarget, UnloadPlan};
use stevedore_jobs::planner::table_size::TableSize;
use stevedore_jobs::scheduler::unload::unloaded_files;
use stevedore_parser::ast::{LocationRef, Unload};
use stevedore_state::jobs::{JobKind, JobSpec};
use stevedore_storage::ListOptions;
use stevedore_tables::stores::{LocationPlan, ResolvedSource};
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::ids::JobId;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::unloaded_file::has_generated_name;
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;
use crate::jobs::query_job;
use crate::query::query_plan;
use crate::query::streams::consumed;

impl Engine {
    pub(crate) async fn copy_into_location(
        &self,
        handle: &StatementHandle,
        unload: &Unload,
    ) -> Result<Execution> {
        if !self.job_exists(handle).await? {
            let spec = self.bind_unload(handle, unload).await?;
            self.create_job(JobId(handle.id), spec).await?;
        }
        let job = self.job_result(JobId(handle.id)).await?;
        let files = unloaded_files(&*self.replica.local(), &job)?;
        if unload.detailed_output {
            let mut rows: Vec<(String, Vec<Value>)> = files
                .into_iter()
                .map(|file| (file.name.clone(), vec![file.name.into(), file.bytes.into(), file.rows.into()]))
                .collect();
            rows.sort_by(|a, b| a.0.cmp(&b.0));
            let rows: Vec<Vec<Value>> = rows.into_iter().map(|(_, row)| row).collect();
            return Ok(Execution::rows(UNLOADED_FILES, &rows)?.with_affected(job.rows as i64));
        }
        let input = job.accepted_bytes;
        let row = vec![job.rows.into(), input.into(), job.output_bytes.into()];
        Ok(Execution::rows(UNLOADED, &[row])?.with_affected(job.rows as i64))
    }

    pub(crate) async fn bind_unload(&self, handle: &StatementHandle, unload: &Unload) -> Result<JobSpec> {
        let view = self.replica.read().await?;
        let (mut target, stage) = self.stores.plan(&*view, &handle.user, &unload.location, None, None)?;
        let declared = declared_format(&*view, unload.file_format.as_ref(), stage.as_ref())?;
        let format = format_for_name(declared, if unload.use_raw_path { unload.location.path() } else { "" });
        check_format(&format)?;
        if !unload.use_raw_path {
            as_folder(&mut target.path, &mut target.place, &unload.location);
        }
        let place = self.stores.resolve(&*view, &target)?;
        if place.spec.root.kind().is_http() {
            return Err(Error::not_supported(format!(
                "unloading to '{}': HTTP is read-only",
                place.spec.root
            )));
        }
        if place.spec.root.kind() == StoreKind::Sftp {
            return Err(Error::not_supported("unloading to an SFTP server"));
        }
        place.store.check_allowed(&place.prefix)?;
        if unload.use_raw_path {
            place.file().map_err(|e| e.context("USE_RAW_PATH = true"))?;
        }
        check_free(unload, &place).await?;
        let (schema, relations, _) = self.query_schema(handle, &unload.query).await?;
        let columns = schema.fields().len() - usize::from(unload.partitioned);
        if columns == 0 {
            return Err(Error::invalid("the query returns no columns to unload"));
        }
        for (index, field) in schema.fields().iter().take(columns).enumerate() {
            let twin = schema.fields().iter().take(index).any(|other| other.name() == field.name());
            if twin && !format.kind.is_delimited() {
                return Err(Error::invalid(format!(
                    "the query returns two columns named '{}'",
                    field.name()
                ))
                .hint("give them distinct names with AS"));
            }
        }
        let parts = match relations.as_slice() {
            [RelationPlan { target: RelationTarget::Table { metadata_location, snapshot_id, .. }, .. }]
                if unload.query.is_row_by_row && !unload.single =>
            {
                self.parts_of(&*self.committer.load(metadata_location).await?, *snapshot_id)
            }
            [RelationPlan { target: RelationTarget::ExternalTable { metadata, snapshot_id, .. }, .. }]
                if unload.query.is_row_by_row && !unload.single =>
            {
                serde_json::from_str(metadata).map_or(1, |metadata| self.parts_of(&metadata, *snapshot_id))
            }
            _ => 1,
        };
        let consumes = consumed(&relations);
        let plan = JobPlan::Unload(Box::new(UnloadPlan {
            query: query_plan(handle, unload.query.sql.clone(), relations, Vec::new(), None),
            target,
            format,
            single: unload.single,
            max_file_bytes: unload.max_file_size,
            partitioned: unload.partitioned,
            include_query_id: unload.include_query_id,
            raw_path: unload.use_raw_path,
            overwrite: unload.overwrite,
            parts,
        }));
        let plan = self.store_plan(JobId(handle.id), plan).await?;
        let table_name = unload.location.to_string();
        Ok(JobSpec { table_name, consumes, ..query_job(JobKind::Unload, handle, plan)? })
    }

    /// The number of slices for reading a table at a snapshot; `None` means the current one.
    pub(crate) fn parts_of(&self, metadata: &TableMetadata, snapshot: Option<i64>) -> u32 {
        TableSize::at(metadata, snapshot).parts(self.scheduling.slice_bytes)
    }
}

/// A location is a directory even without a trailing slash.
fn as_folder(path: &mut String, place: &mut LocationPlan, location: &LocationRef) {
    let slashed = |text: &mut String| {
        if !text.is_empty() && !text.ends_with('/') {
            text.push('/');
        }
    };
    match (location, place) {
        (
            LocationRef::Uri { .. },
            LocationPlan::Connection { url, .. } | LocationPlan::Inline { url, .. },
        ) => {
            slashed(url);
        }
        _ => slashed(path),
    }
}

/// The name of a single file decides what the format leaves open, so that `report.csv.gz` is what it says.
fn format_for_name(declared: Option<Box<FileFormat>>, name: &str) -> FileFormat {
    let of_name = || FileFormat::defaults(FormatKind::of_path(name).unwrap_or(FormatKind::Parquet));
    let mut format = declared.map_or_else(of_name, |format| *format);
    let compression = Compression::of_path(name);
    if format.kind.is_text() && format.compression == Compression::Auto && compression != Compression::None {
        format.compression = compression;
    }
    format
}

fn check_format(format: &FileFormat) -> Result<()> {
    if !format.kind.traits().is_unloaded {
        let unloaded = FormatKind::ALL.iter().filter(|kind| kind.traits().is_unloaded);
        let allowed: Vec<&str> = unloaded.map(|kind| kind.as_str()).collect();
        return Err(Error::not_supported(format!("unloading as {}", format.kind))
            .hint(format!("allowed: {}", allowed.join(", "))));
    }
    if !matches!(format.encoding.to_ascii_lowercase().as_str(), "utf-8" | "utf8") {
        return Err(Error::not_supported(format!("unloading with ENCODING = '{}'", format.encoding))
            .hint("files are written in UTF-8"));
    }
    if format.compression == Compression::Zip {
        return Err(Error::not_supported("unloading with COMPRESSION = ZIP")
            .hint("allowed: AUTO, NONE, GZIP, BZ2, BROTLI, ZSTD, DEFLATE, RAW_DEFLATE, XZ, LZ4, SNAPPY"));
    }
    if let Some(option) = format.load_only_option() {
        return Err(Error::not_supported(format!("unloading with {option}"))
            .hint("the option applies only to loading; remove it"));
    }
    if format.kind.is_delimited() && !format.has_fields() {
        return Err(Error::not_supported("unloading with FIELD_DELIMITER = ''")
            .hint("set a FIELD_DELIMITER to separate the values of a row"));
    }
    let escapes = |c: char| "bfrnt0'\\".contains(c);
    if format.kind == FormatKind::Tsv && format.field_delimiter.chars().any(escapes) {
        return Err(Error::not_supported(format!(
            "unloading TSV with FIELD_DELIMITER = '{}': one of its characters forms an escape sequence after \
             a backslash",
            format.field_delimiter.escape_default()
        )));
    }
    Ok(())
}

/// Checks that the output names are free. Names without the query id may already exist.
async fn check_free(unload: &Unload, place: &ResolvedSource) -> Result<()> {
    if unload.overwrite || (unload.include_query_id && !unload.use_raw_path) {
        return Ok(());
    }
    let taken = if unload.use_raw_path {
        match place.store.head(place.file()?).await {
            Ok(file) => Some(file.path),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        }
    } else {
        // Partitions have their own directories, so a file with such a name counts in any of them.
        let mut files = place.store.list(&place.prefix, ListOptions::default());
        let mut found = None;
        while let Some(file) = files.next().await {
            let path = file?.path;
            if has_generated_name(&path) {
                found = Some(path);
                break;
            }
        }
        found
    };
    match taken {
        Some(path) => Err(Error::already_exists(format!("file '{}' already exists", place.name_of(&path)))
            .hint("remove it, or add OVERWRITE = true")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_without_its_slash_is_a_folder() {
        let mut place = LocationPlan::User("ada".into());
        for (given, wanted) in [("", ""), ("a", "a/"), ("a/", "a/")] {
            let mut path = given.to_owned();
            let location = LocationRef::UserStage { path: path.clone() };
            as_folder(&mut path, &mut place, &location);
            assert_eq!(path, wanted);
        }
    }

    #[test]
    fn formats_that_cannot_be_written_are_named() {
        let refused =
            |format: FileFormat| check_format(&format).map_err(|e| e.to_string()).err().unwrap_or_default();
        assert!(refused(FileFormat::defaults(FormatKind::Orc)).contains("unloading as ORC"));
        let csv = FileFormat::defaults(FormatKind::Csv);
        assert!(refused(FileFormat { encoding: "GBK".into(), ..csv.clone() }).contains("ENCODING = 'GBK'"));
        assert!(refused(FileFormat { compression: Compression::Zip, ..csv.clone() }).contains("ZIP"));
        assert_eq!(refused(csv), "");
        let tsv = FileFormat { field_delimiter: "n".into(), ..FileFormat::defaults(FormatKind::Tsv) };
        assert!(refused(tsv).contains("FIELD_DELIMITER"));
    }
}
