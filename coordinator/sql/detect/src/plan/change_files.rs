//! Recognizes the files of change data capture tools by their fields.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{ChangeFormat, FormatKind};
use stevedore_types::flattening::is_within;
use stevedore_types::schema::Column;
use stevedore_types::{Result, remedy};

use super::Planner;
use crate::{FormatOptions, Messages, join_options};

const OPTION: &str = "CHANGE_FORMAT";
fn has_field(fields: &[String], name: &str) -> bool {
    fields.iter().any(|field| field.eq_ignore_ascii_case(name))
}

/// The CHANGE_FORMAT whose envelope has these fields.
pub fn recognize_envelope(fields: &[String]) -> Option<ChangeFormat> {
    let has_part = |name: &&str| has_field(fields, name) || fields.iter().any(|field| is_within(field, name));
    let has = |names: &[&str]| names.iter().all(has_part);
    if has(&["dms_timestamp"]) || has(&["op", "change_seq"]) {
        Some(ChangeFormat::Dms)
    } else if has(&["source_metadata", "payload"]) {
        Some(ChangeFormat::Datastream)
    } else if has(&["op", "source", "after"]) || has(&["schema", "payload"]) {
        Some(ChangeFormat::Debezium)
    } else {
        None
    }
}

/// Whether the fields are those in which Aiven's sinks put a record of Kafka. Other files can have them too.
pub fn may_wrap_events(fields: &[String]) -> bool {
    const NAMES: [&str; 5] = ["key", "value", "offset", "timestamp", "headers"];
    has_field(fields, "value") && fields.iter().all(|field| NAMES.contains(&field.as_str()))
}

/// The CHANGE_FORMAT whose envelope a table with these columns stores without unwrapping it.
pub fn stored_envelope(columns: &[Column]) -> Option<ChangeFormat> {
    let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
    recognize_envelope(&names)
}

impl Planner<'_> {
    /// Adds the files' CHANGE_FORMAT to `options`, if the table has the columns that only this option can fill.
    pub(super) async fn with_change_format(&self, options: String, known: &[Column]) -> Result<String> {
        let has_column = |name: &str| known.iter().any(|column| column.has_name(name));
        if !has_column(ChangeFormat::SEQUENCE)
            || !(has_column(ChangeFormat::DELETED) || has_column(ChangeFormat::IS_DELETED))
        {
            return Ok(options);
        }
        let stated = FormatOptions::parse(&options, Some(FormatKind::Csv))?;
        if stated.is_some_and(|stated| stated.has_option(OPTION)) {
            return Ok(options);
        }
        let fields = self.first_fields().await?;
        // A full load of DMS may have no other field of the envelope.
        let producer =
            recognize_envelope(&fields).or(has_field(&fields, "change_seq").then_some(ChangeFormat::Dms));
        let producer = producer.or(may_wrap_events(&fields).then_some(ChangeFormat::Debezium));
        let Some(producer) = producer else { return Ok(options) };
        if has_field(&fields, ChangeFormat::SEQUENCE) || stored_envelope(known) == Some(producer) {
            return Ok(options);
        }
        Ok(join_options(&format!("{OPTION} = {producer}"), &options))
    }

    /// Empty if the files cannot be read, which detection reports.
    async fn first_fields(&self) -> Result<Vec<String>> {
        let groups = self.request.files.groups();
        let Some(files) = groups.first() else { return Ok(Vec::new()) };
        let sql = format!(
            "SELECT column_name FROM infer_schema({}, max_records_per_file => 10, max_file_count => 4)",
            files.in_function()
        );
        match self.server.query(sql).await {
            Err(error) if error.is_transient() => Err(error),
            rows => Ok(rows.unwrap_or_default().concat()),
        }
    }

    /// A new table gets only a note, because the user may want the records as they are.
    pub(super) fn suggest_change_format(&self, format: &FormatOptions, columns: &[Column]) {
        if !format.has_option(OPTION)
            && let Some(producer) = stored_envelope(columns)
        {
            let option = format!("{OPTION} = {producer}");
            let text = remedy!(
                "the files look like {} change files; to read their order and deletes, load them into a new table with `{}`",
                producer,
                option
            );
            self.warn(Note::suggesting(Code::FORMAT_GUESS, text));
        }
    }
}
