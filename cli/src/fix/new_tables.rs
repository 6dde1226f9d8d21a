//! The questions about files that no pipe loads: a new table gets its script, and other files can be acknowledged.

use std::path::Path;

use serde_json::json;
use stevedore_parser::Statement;
use stevedore_types::checksum::Checksum;
use stevedore_types::drift::{Answer, Fix, Question};
use stevedore_types::error::ResultExt;
use stevedore_types::quote::{identifier, shell_word};
use stevedore_types::{Error, Result};

use super::{Prompt, Request};
use crate::apply::{self, Step, print_line};
use crate::client::Client;
use crate::init::{self, Init, MissingTable};
use crate::json_output;
use crate::load::{counted, print_note, rows_of};

const CODE: &str = "unselected_files";
/// More new tables than this are more likely stray directories. `stevedore init` writes any number of scripts.
const MAX_TABLES: usize = 20;
const IGNORE: &str = "no: acknowledge the problem, which returns if other files appear";

/// A stage that has the problem.
pub(super) struct StageQuestions {
    stage: String,
    /// The arguments of `stevedore init` for its export, if a script has recorded them.
    arguments: Vec<String>,
    ignore_pattern: Option<String>,
    /// One for each new table, or one for all other files.
    pub(super) prompts: Vec<(Prompt, Option<MissingTable>)>,
}

pub(super) async fn find(
    client: &Client,
    request: &Request<'_>,
    steps: &[Step],
) -> Result<Vec<StageQuestions>> {
    let sql =
        format!("SELECT name, cause FROM system.problems WHERE object_type = 'stage' AND code = '{CODE}'");
    let mut all = Vec::new();
    for row in rows_of(&client.query(&sql).await?)? {
        let [stage, cause] = row.as_slice() else { continue };
        let arguments = recorded_arguments(stage, steps)?;
        let mut tables = Vec::new();
        let mut ignore_pattern = None;
        if !arguments.is_empty() {
            ignore_pattern = ignore_pattern_of(client, stage).await?;
            let init = Init { ignore_pattern: ignore_pattern.clone(), ..(request.parse_init)(&arguments)? };
            match init::find_missing_tables(client, &init).await {
                Ok(missing) => tables = missing,
                Err(error) => print_note(&format!(
                    "stage {stage} was not searched for new tables: {}; exclude other files with IGNORE_PATTERN in \
                     its script, or run: {}",
                    error.message_with_context(),
                    command(&arguments)
                )),
            }
        }
        if tables.len() > MAX_TABLES {
            print_note(&format!(
                "stage {stage} has {} new tables; if they are meant, run: {}",
                tables.len(),
                command(&arguments)
            ));
            tables.clear();
        }
        let mut prompts: Vec<_> =
            tables.into_iter().map(|table| (table_prompt(stage, &table), Some(table))).collect();
        if prompts.is_empty() {
            prompts.push((other_files_prompt(stage, cause), None));
        }
        all.push(StageQuestions { stage: stage.clone(), arguments, ignore_pattern, prompts });
    }
    Ok(all)
}

async fn ignore_pattern_of(client: &Client, stage: &str) -> Result<Option<String>> {
    let rows = client.query(&format!("SHOW CREATE STAGE {}", identifier(stage))).await;
    let definition = rows_of(&rows.map_err(Error::without_position)?)?.concat().pop().unwrap_or_default();
    Ok(match stevedore_parser::parse(&definition) {
        Ok(Statement::CreateStage(create)) => create.copy_options.monitoring.ignore_pattern,
        _ => None,
    })
}

/// Empty unless one of the scripts defines the stage, and `init` has written it.
fn recorded_arguments(stage: &str, steps: &[Step]) -> Result<Vec<String>> {
    let defines_stage = |step: &&Step| matches!(step.statement.without_or_alter(), Statement::CreateStage(create) if create.name == stage);
    let Some(Step { file, .. }) = steps.iter().find(defines_stage) else { return Ok(Vec::new()) };
    let in_file = || format!("file '{file}'");
    let Some(flags) = init::recorded_flags(&std::fs::read_to_string(file).context(in_file)?) else {
        return Ok(Vec::new());
    };
    // The script is OUTPUT/database/stages/name.sql.
    let path = std::path::absolute(file).context(in_file)?;
    let output = path.ancestors().nth(3).unwrap_or(Path::new("/"));
    let output = output.strip_prefix(std::env::current_dir()?).unwrap_or(output);
    let output = if output.as_os_str().is_empty() { Path::new(".") } else { output };
    let mut arguments = vec![format!("@{}/", identifier(stage)), format!("--output={}", output.display())];
    arguments.extend(flags.context(in_file)?);
    Ok(arguments)
}

fn command(arguments: &[String]) -> String {
    let words: Vec<String> = arguments.iter().map(|word| shell_word(word)).collect();
    format!("stevedore init {}", words.join(" "))
}

fn prompt(stage: &str, key: &str, question: Question, likeliest: String) -> Prompt {
    Prompt {
        id: format!("{:08x}", Checksum::of(json!([stage, key]).to_string().as_bytes()) as u32),
        subject: format!("stage {stage} has files that no pipe loads"),
        fix: Fix::asking(question),
        likeliest,
    }
}

fn table_prompt(stage: &str, table: &MissingTable) -> Prompt {
    let verb = if table.script.exists() { "apply" } else { "write and apply" };
    let action = format!("{verb} {}", table.script.display());
    let question = Question {
        text: format!(
            "{}, such as '{}', would form the new table {}. Should it be loaded?",
            counted(table.files.len() as u64, "file"),
            table.files[0],
            table.name
        ),
        answers: vec![Answer::new(format!("yes: {action}"), Vec::new()), Answer::new(IGNORE, Vec::new())],
        ..Question::default()
    };
    prompt(stage, &table.name, question, action)
}

fn other_files_prompt(stage: &str, cause: &str) -> Prompt {
    let question = Question {
        text: format!("{cause}. Do these files matter?"),
        answers: vec![Answer::new(IGNORE, Vec::new())],
        ..Question::default()
    };
    prompt(stage, cause, question, acknowledgement(stage))
}

fn acknowledgement(stage: &str) -> String {
    format!("ACKNOWLEDGE {CODE} ON STAGE {}", identifier(stage))
}

impl StageQuestions {
    /// A table that fails does not stop the others. The problem stays open unless every question is settled.
    pub(super) async fn resolve(&self, client: &Client, request: &Request<'_>) -> Result<()> {
        let mut failure = None;
        let mut is_settled = true;
        let mut ignores_files = false;
        for (prompt, table) in &self.prompts {
            let answers = prompt.choose(request).await?;
            let mut is_applied = answers.is_some();
            match (answers.as_deref(), table) {
                (None, _) => {}
                (Some([0]), Some(table)) => {
                    let result = self.add_table(client, request, table).await;
                    is_applied = result.is_ok();
                    failure = failure.or(result.err());
                }
                (Some(_), _) => ignores_files = true,
            }
            is_settled &= is_applied;
            let mut entry = prompt.to_json(is_applied);
            entry["stage"] = json!(self.stage);
            entry["table"] = json!(table.as_ref().map(|table| &table.name));
            json_output::push("fixes", entry);
        }
        if is_settled && ignores_files {
            let sql = acknowledgement(&self.stage);
            print_line(&format!("  {sql};"));
            client.query(&sql).await.map_err(Error::without_position)?;
        }
        failure.map_or(Ok(()), Err)
    }

    async fn add_table(&self, client: &Client, request: &Request<'_>, table: &MissingTable) -> Result<()> {
        let init = Init {
            only_table: Some(table.name.clone()),
            ignore_pattern: self.ignore_pattern.clone(),
            ..(request.parse_init)(&self.arguments)?
        };
        Box::pin(init::run(client, &init)).await.map_err(|error| {
            error.hint(format!(
                "add the missing flags to this command, and apply its script: {}",
                command(&self.arguments)
            ))
        })?;
        let mut variables = request.variables.clone();
        let mut steps = apply::read(std::slice::from_ref(&table.script), &mut variables)?;
        Box::pin(apply::run(client, &mut steps, &variables, false)).await
    }
}
