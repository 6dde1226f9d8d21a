//! The `key=value` directories of a file's path, as fields of that file.
//!
//! A file is read with a transform for its own keys, so the other files of its slice do not change its result.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use stevedore_files::infer::evolution::FoundColumn;
use stevedore_files::read::ReadOptions;
use stevedore_proto::v1::{FileTask, StageScan};
use stevedore_query::scans::hive_partitions::{common_types, is_same_name};
use stevedore_query::scans::stage_scan::StageFile;
use stevedore_types::Result;
use stevedore_types::drift::Field;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::location::hive_partitions::{HivePartitionType, HivePartitionValue};
use stevedore_types::schema::{Column, TableSchema};

use super::{Events, Input, file_runs};
use crate::transform::Transform;

/// What DuckDB and Iceberg write for NULL.
const NULL_WORDS: [&str; 2] = ["NULL", "null"];

/// How a load into a table reads keys.
pub(in crate::slice) struct KeyRules<'a> {
    pub(in crate::slice) table: &'a TableSchema,
    pub(in crate::slice) rules: &'a LoadRules,
    /// A SELECT may read a key that no column takes.
    pub(in crate::slice) has_select: bool,
}

impl KeyRules<'_> {
    pub(super) fn files(&self, scan: &StageScan, tasks: &[FileTask]) -> Arc<[Arc<StageFile>]> {
        tasks.iter().map(|task| Arc::new(self.file(scan, task))).collect()
    }

    fn file(&self, scan: &StageScan, task: &FileTask) -> StageFile {
        let mut file = StageFile::new(scan, task);
        for key in &mut file.folders {
            key.value.take_if(|value| self.means_null(&key.name, value));
        }
        // Like a field without values, it waits for one.
        file.folders.retain(|key| key.value.is_some() || self.has_select || self.column(&key.name).is_some());
        file
    }

    fn means_null(&self, key: &str, value: &str) -> bool {
        if NULL_WORDS.contains(&value) {
            return true;
        }
        if self.rules.null_markers.is_empty() {
            return false;
        }
        let Some(column) = self.column(key) else { return false };
        self.rules.null_markers.of_column(&column.name).iter().any(|marker| marker == value)
    }

    fn column(&self, key: &str) -> Option<&Column> {
        let mut columns = self.table.columns.iter();
        columns.find(|column| self.rules.aliases.names_of(&column.name).any(|name| is_same_name(name, key)))
    }

    /// Adds the new keys to the `columns` that schema evolution has found in the files.
    pub(in crate::slice) fn add_new_columns(&self, scan: &StageScan, columns: &mut Vec<FoundColumn>) {
        let files = self.files(scan, &scan.files);
        for (name, ty) in common_types(files.iter().flat_map(|file| file.folders.clone())) {
            if self.column(&name).is_some() || columns.iter().any(|column| is_same_name(&column.name, &name))
            {
                continue;
            }
            let Some(first) = files.iter().position(|file| has_key(file, &name)) else { continue };
            // Renames are recognized by the order in which files bring new columns.
            let later_files = &files[first + 1..];
            let place = columns
                .iter()
                .position(|column| !column.widens && later_files.iter().any(|file| file.name == column.file));
            let column = FoundColumn { name, ty: Some(ty), file: files[first].name.clone(), widens: false };
            columns.insert(place.unwrap_or(columns.len()), column);
        }
    }
}

fn has_key(file: &StageFile, name: &str) -> bool {
    file.folders.iter().any(|key| is_same_name(&key.name, name))
}

pub(super) fn names(files: &[Arc<StageFile>]) -> Vec<String> {
    let keys = files.iter().flat_map(|file| file.folders.clone());
    common_types(keys).into_iter().map(|(name, _)| name).collect()
}

/// Reads each run of files with the same keys together.
pub(super) fn read(input: &Input, files: Range<usize>, consumer: ReadOptions) -> Events {
    let Some(transforms) = &input.transforms else { return input.read_by_columns(files, consumer) };
    let keys: Vec<Option<Vec<String>>> = files.clone().map(|index| input.fewer_keys(index)).collect();
    if keys.iter().all(Option::is_none) {
        return input.read_by_columns(files, consumer);
    }
    let runs: Vec<_> = file_runs::split(files.start, &keys).collect();
    let (input, transforms) = (input.clone(), Arc::clone(transforms));
    stream::iter(runs)
        .flat_map(move |(files, keys)| match keys.map(|keys| transforms.with_keys(keys)) {
            None => input.read_by_columns(files, ReadOptions::default()),
            Some(Ok(transforms)) => file_runs::read(&input, &Arc::new(transforms), files),
            Some(Err(error)) => stream::iter([(files.start, Err(error))]).boxed(),
        })
        .boxed()
}

impl Input {
    /// The keys of a file, if it lacks some that others have. `None` for a file that is not read.
    fn fewer_keys(&self, index: usize) -> Option<Vec<String>> {
        let all = &self.transforms.as_ref()?.folders.names;
        let file = &self.names[index];
        if self.files[index].size == 0 || file.folders.len() == all.len() {
            return None;
        }
        Some(all.iter().filter(|name| has_key(file, name)).cloned().collect())
    }

    /// The transform that reads a file in a load without a SELECT.
    pub(in crate::slice) async fn transform_of(&self, index: usize) -> Result<Arc<Transform>> {
        match self.transforms.as_ref().zip(self.fewer_keys(index)) {
            Some((transforms, keys)) => Arc::new(transforms.with_keys(keys)?).of(&Vec::new()).await,
            None => Ok(Arc::clone(&self.transform)),
        }
    }

    /// The keys of a file that have values, for its profile.
    pub(in crate::slice) fn key_fields(&self, index: usize) -> Vec<Field> {
        let mut fields = Vec::new();
        for HivePartitionValue { name, value } in &self.names[index].folders {
            let Some(value) = value else { continue };
            let ty = HivePartitionType::default().with(Some(value)).sql_type();
            fields.push(Field { example: Some(value.clone()), ..Field::with_type(name.clone(), ty) });
        }
        fields
    }
}
