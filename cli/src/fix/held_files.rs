//! Asks about the held files of pipes. In a terminal, it follows the files that are tried again, until no question is left.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use serde_json::json;
use stevedore_api::flight_sql::FixRequest;
use stevedore_types::drift::{Change, PipeFix};
use stevedore_types::quote::{identifier, literal};
use stevedore_types::{Error, ErrorKind, Result};

use super::{Prompt, Request};
use crate::apply::print_line;
use crate::client::Client;
use crate::json_output;
use crate::load::{counted, rows_of};

const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// A pipe that makes no progress for this long may be paused, lack workers, or have a long MAX_DELAY.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) async fn list(client: &Client, pipe: Option<&str>) -> Result<Vec<PipeFix>> {
    let mut fixes: Vec<PipeFix> = client.fix_request(&FixRequest::ListAll).await?;
    fixes.retain(|shared| pipe.is_none_or(|pipe| shared.pipe.eq_ignore_ascii_case(pipe)));
    Ok(fixes)
}

/// Returns whether an answer has changed a table or a pipe.
pub(super) async fn resolve(client: &Client, request: &Request<'_>, mut fixes: Vec<PipeFix>) -> Result<bool> {
    let mut skipped = HashSet::new();
    let mut has_changes = false;
    let mut has_waited = false;
    let mut unused: BTreeSet<String> =
        fixes.iter().map(PipeFix::id).filter(|id| request.has_answer_for(id)).collect();
    loop {
        let round = Round::ask(client, request, &fixes, &mut skipped).await?;
        has_changes |= !round.changed_pipes.is_empty();
        unused.retain(|id| !round.answered.contains(id));
        if round.answered.is_empty() || !request.may_ask() && unused.is_empty() {
            break;
        }
        let Some(next) = round.wait_for_retries(client, request.pipe).await? else { break };
        // An answer is given once, even if its files are held again.
        skipped.extend(round.answered.into_iter().filter(|id| request.has_answer_for(id)));
        fixes = next;
        has_waited = true;
    }
    for id in unused {
        print_line(&format!(
            "the answer to fix {id} was not used, because an earlier answer has changed its table; run stevedore fix again"
        ));
    }
    if has_waited && fixes.is_empty() {
        print_line(&describe_absence(client, request.pipe).await?);
    }
    Ok(has_changes)
}

/// One pass over the fixes. After an answer, the other fixes of its pipe are outdated.
#[derive(Default)]
struct Round {
    /// The ids of fixes.
    answered: HashSet<String>,
    changed_pipes: BTreeSet<String>,
}

impl Round {
    /// Passes over the fixes that the user has `skipped` in earlier rounds.
    async fn ask(
        client: &Client,
        request: &Request<'_>,
        fixes: &[PipeFix],
        skipped: &mut HashSet<String>,
    ) -> Result<Self> {
        let mut round = Self::default();
        for shared in fixes {
            let prompt = Prompt::for_held_files(shared)?;
            let is_outdated = round.changed_pipes.contains(&shared.pipe);
            if is_outdated && !request.may_ask() && !request.has_answer_for(&prompt.id) {
                print_line(&format!(
                    "{}: '{}' is being tried again; if it stays held, run stevedore fix again",
                    shared.pipe, shared.files[0]
                ));
            }
            if is_outdated || skipped.contains(&prompt.id) {
                continue;
            }
            let answers = prompt.choose(request).await?;
            match &answers {
                Some(answers) => round.apply(client, shared, answers).await?,
                None => drop(skipped.insert(prompt.id.clone())),
            }
            let mut entry = prompt.to_json(answers.is_some());
            entry["pipe"] = json!(shared.pipe);
            entry["table"] = json!(shared.table);
            entry["files"] = json!(shared.files);
            entry["likeliest_statements"] = json!(shared.recommended_statements()?.unwrap_or_default());
            json_output::push("fixes", entry);
        }
        Ok(round)
    }

    async fn apply(&mut self, client: &Client, shared: &PipeFix, answers: &[usize]) -> Result<()> {
        for (earlier, sql) in shared.statements(answers)?.iter().enumerate() {
            print_line(&format!("  {sql};"));
            client.query(sql).await.map_err(|error| explain_failure(error, shared, earlier))?;
        }
        if shared.fix.changes_for(answers)? != [Change::Dismiss] {
            self.changed_pipes.insert(shared.pipe.clone());
        }
        self.answered.insert(shared.id());
        Ok(())
    }

    /// Returns the fixes once the pipes have tried their files again, or `None` if they make no progress.
    async fn wait_for_retries(&self, client: &Client, pipe: Option<&str>) -> Result<Option<Vec<PipeFix>>> {
        if !self.changed_pipes.is_empty() {
            print_line("waiting for the held files to be tried again");
        }
        let mut has_begun = false;
        let mut previous = None;
        let mut progressed = Instant::now();
        loop {
            let retried = self.count_retried_files(client).await?;
            let fixes = list(client, pipe).await?;
            has_begun |= retried > 0 || !fixes.iter().any(|shared| self.answered.contains(&shared.id()));
            // A pipe finds a few fixes at a time, so the list is complete only when it stays the same.
            let current = Some((retried, fixes.clone()));
            if current != previous {
                previous = current;
                progressed = Instant::now();
            } else if has_begun && retried == 0 {
                return Ok(Some(fixes));
            } else if progressed.elapsed() > PROGRESS_TIMEOUT {
                let files = if has_begun { counted(retried, "file") } else { "the files".to_owned() };
                print_line(&format!(
                    "no longer waiting for {files}; SHOW PIPES has the state of each pipe; run stevedore fix again later"
                ));
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn count_retried_files(&self, client: &Client) -> Result<u64> {
        if self.changed_pipes.is_empty() {
            return Ok(0);
        }
        let pipes: Vec<String> = self.changed_pipes.iter().map(|pipe| literal(pipe)).collect();
        let sql = format!(
            "SELECT count(*) FROM system.pipe_files WHERE pipe IN ({}) AND source = 'request' \
             AND state IN ('pending', 'settling', 'loading', 'retrying')",
            pipes.join(", ")
        );
        let count = rows_of(&client.query(&sql).await?)?.concat().concat();
        count.parse().map_err(|_| Error::internal(format!("'{count}' is not a valid number of files")))
    }
}

/// `earlier` statements of the answer have succeeded.
fn explain_failure(error: Error, shared: &PipeFix, earlier: usize) -> Error {
    let mut error = error.without_position();
    // A user without privileges on a database cannot see it.
    if error.kind() == ErrorKind::NotFound {
        error = error.hint(format!("if it exists, you lack ALTER on the table {}", shared.table));
    }
    if earlier == 0 {
        return error;
    }
    error.context("the answer is applied only in part, and stevedore fix offers the rest")
}

/// Fails for a pipe that does not exist, or that the user may not see.
pub(super) async fn describe_absence(client: &Client, pipe: Option<&str>) -> Result<String> {
    let mut sql = "SELECT count(nullif(reason, '')), count(*) FROM system.pipe_files \
                   WHERE state IN ('failed', 'retrying', 'pending', 'loading')"
        .to_owned();
    if let Some(pipe) = pipe {
        let found = client
            .query(&format!("DESC PIPE {}", identifier(pipe)))
            .await
            .map_err(Error::without_position)?;
        sql += &format!(
            " AND pipe = {}",
            literal(&rows_of(&found)?.concat().into_iter().next().unwrap_or_default())
        );
    }
    Ok(match rows_of(&client.query(&sql).await?)?.concat().as_slice() {
        [count, _] if count != "0" => format!(
            "files that have failed, but have no fix yet: {count}; run this again shortly, or see their reasons in system.pipe_files"
        ),
        // After its table has changed, a pipe tries its held files again.
        [_, count] if count != "0" => {
            format!("no file waits for an answer now; files that are being loaded or tried again: {count}")
        }
        _ => "no file waits for an answer in the pipes on which you have MONITOR".to_owned(),
    })
}
