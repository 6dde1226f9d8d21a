//! Recognizes the producers of change files, and knows what their files cannot show.

pub(super) mod encoded_values;
pub(super) mod settings;

use stevedore_detect::plan::{Files, may_wrap_events, recognize_envelope};
use stevedore_parser::quote::literal;
use stevedore_types::file_format::{ChangeFormat, FullLoadFile};

use super::choices::Choices;
use super::sample::query;
use crate::client::Client;

const DMS_TIME: &str = "dms_timestamp";

/// The names of the fields of the first records, with their envelope.
pub(super) struct Envelope(Vec<String>);

impl Envelope {
    /// Empty if the files cannot be read, which the planner reports.
    pub(super) async fn read(client: &Client, files: &Files) -> Self {
        let sql = format!(
            "SELECT column_name FROM infer_schema({}, max_records_per_file => 10, max_file_count => 4)",
            files.in_function()
        );
        Self(query(client, &sql).await.unwrap_or_default().concat())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|field| field.eq_ignore_ascii_case(name))
    }

    pub(super) fn producer(&self, paths: &[&str]) -> Option<ChangeFormat> {
        recognize(&self.0, paths)
    }

    /// The format options for `--kind changes`. `None` for files that do not state their own order.
    pub(super) fn format_options(&self, paths: &[&str], choices: &Choices) -> Option<String> {
        let has_stated_order = choices.file_order.is_some() || !choices.sequence_by.is_empty();
        let is_wrapped = !has_stated_order && may_wrap_events(&self.0);
        let producer = self.producer(paths).or(is_wrapped.then_some(ChangeFormat::Debezium))?;
        let mut options = format!("CHANGE_FORMAT = {producer}");
        if let (ChangeFormat::Dms, [time]) = (producer, choices.sequence_by.as_slice())
            && (!self.has(DMS_TIME) || time.eq_ignore_ascii_case(DMS_TIME))
            && !time.eq_ignore_ascii_case("change_seq")
        {
            options += &format!(" CHANGE_TIME_FIELD = {}", literal(time));
        }
        Some(options)
    }
}

pub(super) fn recognize(fields: &[String], paths: &[&str]) -> Option<ChangeFormat> {
    let has_full_load = paths.iter().copied().any(starts_full_load);
    recognize_envelope(fields).or(has_full_load.then_some(ChangeFormat::Dms))
}

/// Whether this is the first file of a full load of DMS, or of one of its segments.
pub(super) fn starts_full_load(path: &str) -> bool {
    FullLoadFile::from_path(path).is_some_and(|file| file.is_first)
}

/// The settings and habits on which correct rows depend, and that no file shows.
pub(super) fn checklist(producer: ChangeFormat) -> String {
    let items: &[&str] = match producer {
        ChangeFormat::Debezium => &[
            "skipped.operations=none on the connector, or a TRUNCATE keeps all rows",
            "replace.null.with.default=false on the JSON converter; in Avro and Parquet, the sinks write a column's \
             DEFAULT in place of NULL",
            "PostgreSQL: REPLICA IDENTITY FULL on tables that have large arrays, or whose keys change",
            "MySQL: binlog_transaction_compression=OFF; MariaDB from 11.4: binlog_legacy_event_pos=ON",
            "do not filter a blocking snapshot, because the keys that it lacks are removed",
            "after a failover of MySQL, or a restore into another cluster, start new tables",
        ],
        ChangeFormat::Dms => &[
            "HandleSourceTableTruncated=false and HandleSourceTableDropped=false in the task, or DMS deletes files, loaded or not",
            "DMS sends nothing for a TRUNCATE, or for the old value of a changed key; those rows stay until the next full load",
            "add the column change_seq with $AR_H_CHANGE_SEQ, because commit times can be equal or decrease",
            "for another full load, restart the task",
        ],
        ChangeFormat::Datastream => &[
            "write Avro, because JSON has no types, and has a TIME of MySQL as microseconds",
            "a backfill removes no rows, and a TRUNCATE is not sent; those rows stay",
        ],
    };
    format!("check what the files of {producer} cannot show:\n  - {}", items.join("\n  - "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_is_recognized_by_its_fields_or_names() {
        for (fields, path, sequence, expected) in [
            ("before after source op", "1.json", "", "DEBEZIUM"),
            ("schema payload", "1.json", "", "DEBEZIUM"),
            ("key value", "1.json", "", "DEBEZIUM"),
            ("key value offset", "1.json", "offset", ""),
            ("uuid source_metadata payload", "1.avro", "", "DATASTREAM"),
            ("Op DMS_TIMESTAMP id", "1.csv", "id", "DMS"),
            ("id", "a/SEGMENT1_LOAD00000001.csv", "", "DMS"),
            ("Op at id", "LOAD00000001.csv", "at", "DMS CHANGE_TIME_FIELD = 'at'"),
            ("id op source payload", "LOADS/1.csv", "", ""),
        ] {
            let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
            let choices = Choices { sequence_by: words(sequence), ..Choices::default() };
            let options = Envelope(words(fields)).format_options(&[path], &choices).unwrap_or_default();
            assert_eq!(options.replace("CHANGE_FORMAT = ", ""), expected, "{fields}");
        }
    }
}
