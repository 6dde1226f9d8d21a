//! What the files of one table show: the planner's format and columns, the producer, and the columns that some files lack.

use std::collections::{HashMap, HashSet};

use stevedore_sql::load::plan::{Files, LoadRequest, MAX_FILES, recognize_envelope};
use stevedore_sql::load::{Column, FormatOptions, join_options};
use stevedore_sql::quote::{literal, name};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::ChangeFormat;
use stevedore_types::location::split_directory;
use stevedore_types::{Error, Result};

use super::flags::{Init, Kind};
use super::source::data_paths;
use crate::client::Client;
use crate::load::hints::{error_with_flags, with_flags};
use crate::load::rows_of;
use crate::load::tables::empty::lacks_rows;
use crate::load::tables::export::Export;
use crate::load::tables::grouping::TableFiles;

/// The fields that CHANGE_FORMAT adds.
pub(super) const CHANGE_FIELDS: [&str; 3] = ["_sequence", "_deleted", "_resync"];

const FILES_FOR_EMPTY_COLUMNS: usize = 8;
const ROWS_FOR_EMPTY_COLUMNS: usize = 10_000;

pub(super) struct Sample {
    /// In the stage that exists while the command runs.
    files: Files,
    pub(super) format: FormatOptions,
    pub(super) columns: Vec<Column>,
    /// The names of the columns that some files lack.
    pub(super) optional: Vec<String>,
    /// The CHANGE_FORMAT, in upper case.
    pub(super) producer: Option<String>,
    pub(super) notes: Vec<String>,
}

impl Sample {
    /// `None` if the files have no rows from which to infer types.
    pub(super) async fn read(
        client: &Client,
        export: &Export<'_>,
        init: &Init,
        table: &TableFiles,
        kind: Kind,
    ) -> Result<Option<Self>> {
        let paths = data_paths(table);
        if paths.is_empty() {
            return Ok(None);
        }
        let files = export.files(&table.selection).await?;
        let mut format_options = init.format_options.clone();
        if kind == Kind::Changes
            && let Some(producer) = find_producer(client, &files, table).await
        {
            // Of two values for an option, the later one counts.
            format_options = join_options(&format!("CHANGE_FORMAT = {producer}"), &format_options);
        }
        let mut request = LoadRequest {
            format: init.format,
            format_options,
            header: init.header,
            types: (!init.types.is_empty()).then(|| init.types.join(",")),
            strict: true,
            new_table: true,
            ..LoadRequest::new(files.clone(), "sampled".to_owned())
        };
        let plan = match export.plan(&request).await {
            Ok(plan) => plan,
            Err(error) => {
                // A header without rows is a guess, which a strict table refuses.
                request.strict = false;
                if let Ok(plan) = export.plan(&request).await
                    && lacks_rows(client, &files, &plan).await
                {
                    return Ok(None);
                }
                let shown = format!("{}/{}", init.source.trim_end_matches('/'), table.selection.directory);
                return Err(error_with_flags(error).reworded(|text| text.replace(&files.location, &shown)));
            }
        };
        if lacks_rows(client, &files, &plan).await {
            return Ok(None);
        }
        let producer = plan.format.get("CHANGE_FORMAT").map(|name| name.trim_matches('\'').to_uppercase());
        let notes = plan.notes.iter().map(|note| match note.diagnostic.code == Code::LOAD_PLAN {
            true => note.text.clone(),
            false => with_flags(&note.text),
        });
        let mut sample = Self {
            files,
            notes: notes.collect(),
            producer: producer.filter(|name| name != "NONE"),
            format: plan.format,
            columns: plan.new_columns.unwrap_or_default(),
            optional: Vec::new(),
        };
        // Plain JSON may omit any field.
        if paths.len() > 1 && (sample.producer.is_some() || !sample.format.kind.is_json()) {
            sample.find_optional_columns(client).await?;
        }
        sample.note_empty_columns(client, &paths).await;
        let fields: Vec<String> = sample.columns.iter().map(|column| column.name.clone()).collect();
        if kind != Kind::Changes
            && let Some(producer) = recognize_producer(&fields, &paths)
        {
            sample.notes.push(format!(
                "the files look like changes from {producer}, which only --kind changes applies"
            ));
        }
        Ok(Some(sample))
    }

    /// Inference makes them VARCHAR, in which later numbers would load without a warning, and sort as text.
    async fn note_empty_columns(&mut self, client: &Client, paths: &[&str]) {
        let is_text = |column: &&Column| column.ty == "VARCHAR" && !self.optional.contains(&column.name);
        let names: Vec<&str> =
            self.columns.iter().filter(is_text).map(|column| column.name.as_str()).collect();
        if names.is_empty() || self.producer.is_some() || !self.format.kind.is_text() {
            return;
        }
        let selected: Vec<String> = names.iter().map(|column| name(column)).collect();
        let counts: Vec<String> = selected.iter().map(|column| format!("count({column})")).collect();
        let sql = format!(
            "SELECT {} FROM (SELECT {} FROM {} LIMIT {ROWS_FOR_EMPTY_COLUMNS})",
            counts.join(", "),
            selected.join(", "),
            self.relation(&paths[..paths.len().min(FILES_FOR_EMPTY_COLUMNS)])
        );
        // The pipe reports files that cannot be read.
        let counts = query(client, &sql).await.unwrap_or_default().concat();
        let empty: Vec<&str> =
            names.iter().zip(&counts).filter(|(_, count)| *count == "0").map(|(name, _)| *name).collect();
        if !empty.is_empty() {
            let empty = empty.join("', '");
            self.notes.push(format!(
                "the first rows have no value for '{empty}'; replace VARCHAR if numbers or dates will arrive"
            ));
        }
    }

    /// A strict table would hold the files from before a column was added.
    async fn find_optional_columns(&mut self, client: &Client) -> Result<()> {
        let sql = format!(
            "SELECT column_name, filenames FROM infer_schema({}, file_format => {}, max_records_per_file => 100, max_file_count => {MAX_FILES})",
            self.files.in_function(),
            literal(&self.format.in_sql())
        );
        let mut lists = HashMap::new();
        for row in query(client, &sql).await? {
            if let [name, files] = row.as_slice()
                && !CHANGE_FIELDS.contains(&name.as_str())
            {
                lists.insert(name.to_lowercase(), files.clone());
            }
        }
        let all_files = lists.values().max_by_key(|list| file_list_size(list));
        let mut partial_lists = HashSet::new();
        for column in self.columns.iter().filter(|column| !CHANGE_FIELDS.contains(&column.name.as_str())) {
            let list = lists.get(&column.name.to_lowercase());
            if list != all_files {
                partial_lists.insert(list);
                self.optional.push(column.name.clone());
            }
        }
        if !self.optional.is_empty() {
            let mut note = format!("some files lack '{}', and load NULL there", self.optional.join("', '"));
            if partial_lists.len() > 1 {
                note += "; if a column was renamed, declare it once, with ALIASES for its other name";
            }
            self.notes.push(note);
        }
        Ok(())
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.has_name(name))
    }

    /// What follows FROM in a query of some files. Their paths are relative to the table's directory.
    pub(super) fn relation(&self, paths: &[&str]) -> String {
        let names: Vec<String> = paths.iter().map(|path| literal(path)).collect();
        format!(
            "{} (FILE_FORMAT => ({}), FILES => ({}))",
            literal(&self.files.location),
            self.format.in_sql(),
            names.join(", ")
        )
    }
}

pub(super) async fn query(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    rows_of(&client.query(sql).await.map_err(Error::without_position)?)
}

/// Orders the `filenames` of `infer_schema`, which ends with the number of files if it omits some.
fn file_list_size(list: &str) -> (usize, usize) {
    let count = list.strip_suffix(" files)").and_then(|rest| rest.rsplit_once('(')?.1.parse().ok());
    (count.unwrap_or(0), list.len())
}

/// The CHANGE_FORMAT that the first records call for. The planner reports files that cannot be read.
pub(super) async fn find_producer(
    client: &Client,
    files: &Files,
    table: &TableFiles,
) -> Option<&'static str> {
    let sql = format!(
        "SELECT column_name FROM infer_schema({}, max_records_per_file => 10, max_file_count => 4)",
        files.in_function()
    );
    recognize_producer(&query(client, &sql).await.unwrap_or_default().concat(), &data_paths(table))
}

fn recognize_producer(fields: &[String], paths: &[&str]) -> Option<&'static str> {
    let has_full_load = paths.iter().copied().any(is_dms_full_load);
    recognize_envelope(fields).or(has_full_load.then_some(ChangeFormat::Dms)).map(ChangeFormat::as_str)
}

/// Whether this is the first file of a full load.
pub(super) fn is_dms_full_load(path: &str) -> bool {
    split_directory(path).1.starts_with("LOAD00000001.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_is_recognized_by_its_fields_or_names() {
        for (fields, path, expected) in [
            ("before after source op", "1.json", Some("DEBEZIUM")),
            ("schema payload", "1.json", Some("DEBEZIUM")),
            ("uuid source_metadata payload", "1.avro", Some("DATASTREAM")),
            ("Op DMS_TIMESTAMP id", "1.csv", Some("DMS")),
            ("id", "a/LOAD00000001.csv", Some("DMS")),
            ("id op source payload", "LOADS/1.csv", None),
        ] {
            let fields: Vec<String> = fields.split(' ').map(str::to_owned).collect();
            assert_eq!(recognize_producer(&fields, &[path]), expected, "{fields:?}");
        }
    }

    #[test]
    fn a_list_of_more_files_is_greater() {
        assert!(["b", "a, b", "long, … (21 files)", "a, … (100 files)"].map(file_list_size).is_sorted());
    }
}
