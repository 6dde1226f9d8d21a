//! Profiles the files from which `stevedore init` defines a table, as a held file is profiled for its fix.

use arrow::array::{AsArray, RecordBatch};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::fixes::find_renames;
use stevedore_detect::FormatOptions;
use stevedore_detect::plan::{Choice, Files, MAX_FILES};
use stevedore_types::drift::{self, SampleProfile};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::quote::literal;
use stevedore_types::{Error, Result};

use super::other_statement;
use crate::core::Engine;

impl Engine {
    /// Needs the privileges of `infer_schema`.
    #[doc(hidden)]
    pub fn profile_sample<'a>(
        &'a self,
        handle: &'a StatementHandle,
        location: String,
        pattern: Option<String>,
        format: &'a str,
        records_per_file: u64,
    ) -> BoxFuture<'a, Result<SampleProfile>> {
        Box::pin(async move {
            self.replica.require_level(drift::LEVEL, "stevedore init")?;
            let format = FormatOptions::parse(format, None)?
                .ok_or_else(|| Error::invalid("the format has no TYPE"))?;
            let files = Files { location, choice: pattern.map_or(Choice::All, Choice::Pattern) };
            let sql = format!(
                "SELECT column_name FROM infer_schema({}, file_format => {}, max_records_per_file => {records_per_file}, \
                 max_file_count => {MAX_FILES})",
                files.in_function(),
                literal(&format.in_sql())
            );
            let mut query = other_statement(handle, sql);
            PlanOptions { wants_profile: true, ..PlanOptions::default() }.add_to(&mut query.settings);
            let batches: Vec<RecordBatch> = self.execute(&query).await?.batches.try_collect().await?;
            let json = batches
                .iter()
                .find_map(|batch| batch.columns().first()?.as_string_opt::<i32>()?.iter().next()?);
            let mut profile: SampleProfile = serde_json::from_str(json.unwrap_or_default())
                .map_err(|error| Error::internal(format!("a worker returned an invalid profile: {error}")))?;
            profile.renames = find_renames(&profile, format.kind);
            Ok(profile)
        })
    }
}
