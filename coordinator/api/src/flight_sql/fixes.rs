//! The action with which the command line asks for fixes, and keeps track of what its scripts have defined.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_engine::monitor::Monitor;
use stevedore_engine::{DefinitionRecord, Engine};
use stevedore_types::Result;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FixRequest {
    /// Returns the `PipeFix` of each group of held files.
    ListAll,
    /// Returns the `LoadFix` for the file that has failed a COPY.
    FixCopy {
        sql: String,
        file: String,
        /// Always true. Coordinators of 0.7.0 omit some answers without it.
        #[serde(default)]
        reads_all_answers: bool,
    },
    /// Returns the `Remedies` in the error and the notes of a job, and in the errors of its files.
    GetRemedies {
        job_id: String,
    },
    /// Returns the `SampleProfile` of files. `format` is a list of options with a TYPE.
    Profile {
        location: String,
        pattern: Option<String>,
        format: String,
        records_per_file: u64,
    },
    /// Returns the statement that was last recorded for the object of this CREATE OR ALTER, or null.
    GetDefinition {
        sql: String,
        database: String,
    },
    RecordDefinition {
        sql: String,
        database: String,
    },
    /// The same for the applied statement with the changes that were copied into its script since.
    GetCopiedDefinition {
        sql: String,
        database: String,
    },
    RecordCopiedDefinition {
        sql: String,
        database: String,
    },
}

impl FixRequest {
    /// `handle` has the caller's session, and no statement.
    pub(super) async fn run(self, engine: &Engine, handle: StatementHandle) -> Result<Value> {
        Ok(match self {
            Self::ListAll => json!(Monitor::new(engine).fixes(&handle.who).await?),
            Self::FixCopy { sql, file, .. } => {
                json!(engine.fix_failed_copy(&StatementHandle { sql, ..handle }, &file).await?)
            }
            Self::GetRemedies { job_id } => {
                json!(crate::job_service::remedies(
                    &engine.access.rights(&handle.who).await?,
                    job_id.parse()?
                )?)
            }
            Self::Profile { location, pattern, format, records_per_file } => {
                json!(engine.profile_sample(&handle, location, pattern, &format, records_per_file).await?)
            }
            Self::GetDefinition { sql, database } => {
                let handle = StatementHandle { sql, database, ..handle };
                json!(engine.applied_definition(&handle, DefinitionRecord::Applied).await?)
            }
            Self::RecordDefinition { sql, database } => {
                let handle = StatementHandle { sql, database, ..handle };
                json!(engine.record_definition(&handle, DefinitionRecord::Applied).await?)
            }
            Self::GetCopiedDefinition { sql, database } => {
                let handle = StatementHandle { sql, database, ..handle };
                json!(engine.applied_definition(&handle, DefinitionRecord::Copied).await?)
            }
            Self::RecordCopiedDefinition { sql, database } => {
                let handle = StatementHandle { sql, database, ..handle };
                json!(engine.record_definition(&handle, DefinitionRecord::Copied).await?)
            }
        })
    }
}
