//! The results of a load with `--tables`: a line and a JSON object for each table, and their totals.

use std::collections::BTreeMap;
use std::io::Write;

use serde_json::{Value, json};
use stevedore_types::printable::printable;
use stevedore_types::{Error, ErrorKind, Result};

use crate::json_output;
use crate::load::counted;
use crate::load::remedies::client_text;

const COUNTS: [&str; 5] = ["rows", "files", "rejected_rows", "rejected_files", "replaced_rows"];

#[derive(Default)]
pub(super) struct Summary {
    tables: u64,
    totals: BTreeMap<&'static str, u64>,
    skipped_files: BTreeMap<String, u64>,
    failures: Vec<(String, Error)>,
}

impl Summary {
    /// Prints a table's report or error. `fields` has what its load has recorded for `--json`.
    pub(super) fn add(
        &mut self,
        table: &str,
        result: Result<String>,
        mut fields: Value,
        out: &mut dyn Write,
    ) {
        let report = match &result {
            Ok(report) => report.clone(),
            // A question has several lines. The indent keeps a name with a line break from forging a report.
            Err(error) => printable(&format!("failed {table}: {error}"), &['\n']).replace('\n', "\n  "),
        };
        // A closed pipe must not stop the other tables.
        let _ = writeln!(out, "{report}");
        self.add_to_totals(table, &fields);
        fields["table"] = table.into();
        fields["report"] = report.into();
        json_output::set_outcome(&mut fields, result.as_ref().err());
        json_output::push("tables", fields);
        self.tables += 1;
        if let Err(error) = result {
            self.failures.push((table.to_owned(), error));
        }
    }

    fn add_to_totals(&mut self, table: &str, fields: &Value) {
        for name in COUNTS {
            let total = self.totals.entry(name).or_default();
            *total += fields[name].as_u64().unwrap_or_default();
            json_output::set(name, *total);
        }
        for (reason, count) in fields["skipped_files"].as_object().into_iter().flatten() {
            *self.skipped_files.entry(reason.clone()).or_default() += count.as_u64().unwrap_or_default();
        }
        json_output::set("skipped_files", json!(self.skipped_files));
        for list in ["warnings", "warning_codes", "file_errors"] {
            for mut item in fields[list].as_array().cloned().unwrap_or_default() {
                if let Some(Value::String(message)) = item.get_mut("message") {
                    *message = format!("{table}: {message}");
                }
                json_output::push(list, item);
            }
        }
    }

    /// The error has the kind of the first failure, unless an outcome is unknown.
    pub(super) fn into_result(self, is_forced: bool) -> Result<()> {
        let errors = || self.failures.iter().map(|(_, error)| error);
        let unknown = errors().find(|error| error.kind() == ErrorKind::OutcomeUnknown);
        let Some(cause) = unknown.or(errors().next()) else { return Ok(()) };
        let names: Vec<&str> = self.failures.iter().map(|(table, _)| table.as_str()).collect();
        let message =
            format!("{} of {} failed: {}", names.len(), counted(self.tables, "table"), names.join(", "));
        let hint = match is_forced {
            true => {
                client_text!("load each of them alone, because `--force` would load the other tables again")
            }
            false => {
                "fix the cause and load again, or load such a table alone with its own options".to_owned()
            }
        };
        Err(Error::new(cause.kind(), message).retryable(errors().all(Error::is_retryable)).hint(hint))
    }
}
