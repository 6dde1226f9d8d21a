//! Builds the worker messages that describe the files of a COPY.

use std::collections::HashMap;

use stevedore_iceberg::order_name;
use stevedore_proto::v1;
use stevedore_state::jobs::{self, ErrorMode, OnError};
use stevedore_state::keyed;
use stevedore_state::ledger::FileNaming;
use stevedore_state::ledger::layouts;
use stevedore_state::view::ReadView;
use stevedore_status::file_note;
use stevedore_tables::stores::{ResolvedSource, Stores};
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, JobId, SliceKey};
use stevedore_types::{Error, Result};

use super::plan::CopyPlan;

/// The [order names](order_name) of a load's files.
struct OrderNames {
    base: String,
    /// Keeps the whole path.
    naming: FileNaming,
}

impl OrderNames {
    /// Returns `None` if they are the files' names.
    fn of_job(view: &dyn ReadView, job: JobId) -> Result<Option<Self>> {
        let Some(load) = jobs::job(view, job)? else { return Ok(None) };
        let Some(base) = keyed::base_folder(view, &load)?.and_then(|base| base.folder) else {
            return Ok(None);
        };
        let FileNaming { folder, is_url } = jobs::load_options(view, job)?.naming;
        let naming = FileNaming { folder: String::new(), is_url };
        Ok((folder != base).then_some(Self { base, naming }))
    }

    fn of_path(&self, path: &str) -> String {
        order_name::from_path(&self.base, self.naming.name_of(path))
    }
}

/// The files of a slice of a COPY.
pub(super) fn copy_source(
    view: &dyn ReadView,
    stores: &Stores,
    key: SliceKey,
    plan: &CopyPlan,
) -> Result<v1::CopySource> {
    let source = stores.resolve(view, &plan.source)?;
    let order_names = OrderNames::of_job(view, key.job)?;
    let mut files = Vec::new();
    let (skips_files, mut listing_notes) = (plan.rules()?.on_warning.skips_files(), HashMap::new());
    for task in jobs::slice_files(view, key)? {
        let file = jobs::job_file(view, key.job, task.file)?.ok_or_else(|| {
            Error::internal(format!("file {} of job {} is not recorded", task.file, key.job))
        })?;
        if skips_files && let Some(note) = jobs::on_warning::listing_note(view, key.job, &file.path)? {
            listing_notes.insert(task.file.0, file_note(&note));
        }
        files.push(v1::FileTask {
            range_start: task.range_start,
            range_end: task.range_end,
            part: task.part,
            parts: task.parts,
            order_name: order_names.as_ref().map(|names| names.of_path(&file.path)).unwrap_or_default(),
            ..file_task(task.file.0, &file.path, &file.name, &file.version)
        });
    }
    let mut sample_files = Vec::new();
    for index in sampled_indexes() {
        let Some(file) = jobs::job_file(view, key.job, FileIndex(index))? else { break };
        sample_files.push(file_task(index, &file.path, &file.name, &file.version));
    }
    let loaded_layout =
        layouts::loaded_layout(view, key.job)?.map_or_default(|layout| serde_json::json!(layout).to_string());
    Ok(v1::CopySource { sample_files, listing_notes, loaded_layout, ..copy_files(&source, plan, files)? })
}

/// The positions of the files from which a load infers epoch units: the first 16 and, in case those have no numbers, later ones
/// at growing distances.
fn sampled_indexes() -> impl Iterator<Item = u32> {
    (0..16).chain((4..u32::BITS).map(|power| 1 << power))
}

/// Builds a COPY source from the given files.
pub(super) fn copy_files(
    source: &ResolvedSource,
    plan: &CopyPlan,
    files: Vec<v1::FileTask>,
) -> Result<v1::CopySource> {
    let (transform, relation) = plan.transform.clone().map(|t| (t.sql, t.relation)).unwrap_or_default();
    Ok(v1::CopySource {
        sample_files: sampled_indexes().map_while(|index| files.get(index as usize).cloned()).collect(),
        scan: Some(v1::StageScan {
            storage: Some(source.access()),
            file_format: format_json(&plan.format)?,
            files,
            case_sensitive: plan.case_sensitive,
            folders_from: source.folders_from,
        }),
        transform,
        relation,
        on_error: Some(on_error(plan.on_error)),
        disable_variant_check: plan.disable_variant_check,
        lossless: plan.lossless,
        evolves: plan.evolution.is_some(),
        ..v1::CopySource::default()
    })
}

pub(super) fn format_json(format: &FileFormat) -> Result<String> {
    serde_json::to_string(format)
        .map_err(|e| Error::internal(format!("a file format cannot be encoded: {e}")))
}

fn on_error(on_error: OnError) -> v1::OnError {
    let mode = match on_error.mode {
        ErrorMode::Abort => v1::ErrorMode::Abort,
        ErrorMode::AbortN => v1::ErrorMode::AbortN,
        ErrorMode::Continue => v1::ErrorMode::Continue,
        ErrorMode::SkipFile => v1::ErrorMode::SkipFile,
        ErrorMode::SkipFileN => v1::ErrorMode::SkipFileN,
        ErrorMode::SkipFilePercent => v1::ErrorMode::SkipFilePercent,
    };
    v1::OnError { mode: mode.into(), limit: on_error.limit }
}

pub(super) fn file_task(index: u32, path: &str, name: &str, version: &FileVersion) -> v1::FileTask {
    v1::FileTask {
        file: index,
        path: path.to_owned(),
        name: name.to_owned(),
        size: version.size,
        etag: version.etag.clone().unwrap_or_default(),
        version: version.version.clone().unwrap_or_default(),
        last_modified_ms: version.last_modified_ms,
        range_start: 0,
        range_end: 0,
        part: 0,
        parts: 1,
        lines_before: 0,
        order_name: String::new(),
    }
}
