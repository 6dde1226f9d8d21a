//! Asks the server for the fix of a file that has failed a load.

use std::io::Write;
use std::sync::atomic::Ordering;

use stevedore_api::flight_sql::FixRequest;
use stevedore_detect::plan::{Files, Layout, Plan};
use stevedore_types::diagnostic::{Code, Diagnostic, Remedy};
use stevedore_types::drift::LoadFix;
use stevedore_types::{ErrorKind, Result};

use super::{Work, stored_notes};
use crate::load::remedies::client_text;
use crate::load::upload::Ready;
use crate::load::{print_diagnosed, remedies};

/// Each round widens columns for one file.
const MAX_ROUNDS: usize = 10;

impl Work<'_> {
    /// Loads again whenever schema evolution has changed the table, and otherwise adds the fix to the error.
    pub(super) async fn fix_and_load_again(
        &self,
        mut ended: Result<()>,
        plan: &Plan,
        files: &Files,
        ready: &Ready,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let mut changes = Vec::new();
        for _ in 0..MAX_ROUNDS {
            let Err(error) = &ended else { break };
            let Some(file) = error.file().filter(|_| error.kind() == ErrorKind::BadData) else { break };
            // The key would return the failed job, and the transaction would not see the new columns.
            if self.load.idempotency_key.is_some() || self.load.transaction.is_some() {
                break;
            }
            let search = async {
                let files = self.scratch.reopen(files).await?;
                let request = FixRequest::FixCopy {
                    sql: plan.copy(&files, Layout::OneLine),
                    file: file.to_owned(),
                    reads_all_answers: true,
                };
                Ok((self.client.fix_request::<LoadFix>(&request).await?, files))
            };
            // If the search fails, the load still has its own error.
            let Ok((outcome, files)) = self.unless_interrupted(search).await else { break };
            // The failed load drops the table that it has created, so no statement can change it.
            let lacks_table = self.created.load(Ordering::Relaxed) && outcome.needs_table();
            if lacks_table
                && let Some(Diagnostic { code, column: Some(column), .. }) = error.diagnostic()
                && *code == Code::INVALID_VALUE
            {
                let hint = client_text!(
                    "to keep such values as written, use `--types {}`; to set their rows aside, use \
                     `ON_ERROR = CONTINUE with REJECTS`",
                    remedies::types_word([(column.as_str(), "VARCHAR")])
                );
                return ended.map_err(|error| error.hint(hint));
            }
            let LoadFix::Applied { change, warnings } = outcome else {
                let first = if lacks_table {
                    "; before that, create the table by loading the other files"
                } else {
                    ""
                };
                let advice = |hint: Remedy| format!("{}{first}", hint.render(remedies::spell)).into();
                return ended.map_err(|error| outcome.advise(error, advice));
            };
            for note in [change].into_iter().chain(warnings) {
                print_diagnosed(note.diagnostic.code.clone(), &note.text);
                changes.push(note);
            }
            ended = self.run_job(plan, &files, ready, out).await;
        }
        if let Some(job) = self.committed.get() {
            stored_notes::send_more(self.client, &job.job_id, &changes).await;
        }
        ended
    }
}
