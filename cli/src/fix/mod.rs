//! Shows the questions about held files and new tables, runs the statements of the answers, and brings the scripts up to date.

mod held_files;
mod new_tables;

pub(crate) use held_files::list;
use serde_json::{Value, json};
use stevedore_types::drift::{Fix, PipeFix, Question};
use stevedore_types::wording::and_more;
use stevedore_types::{Error, Result};

use crate::apply::{KEEP_DIRECTIVE, ScriptUpdate, Step, Variables, find_updates, print_line};
use crate::client::Client;
use crate::init::Init;
use crate::json_output;
use crate::terminal::read_answer;

const MAX_SEPARATE_PROMPTS: usize = 3;

pub(crate) struct Request<'a> {
    pub(crate) pipe: Option<&'a str>,
    /// The id of a fix, and the indexes of its answers.
    pub(crate) answers: &'a [(String, Vec<usize>)],
    /// Whether somebody can answer questions.
    pub(crate) is_interactive: bool,
    pub(crate) copies_changes: bool,
    pub(crate) keeps_server_changes: bool,
    pub(crate) variables: &'a Variables,
    /// Reads the arguments of `stevedore init`.
    pub(crate) parse_init: fn(&[String]) -> Result<Init>,
}

/// The questions of one fix.
struct Prompt {
    id: String,
    subject: String,
    fix: Fix,
    /// What the likeliest answers do.
    likeliest: String,
}

impl Request<'_> {
    fn may_ask(&self) -> bool {
        self.answers.is_empty() && self.is_interactive && !json_output::is_enabled()
    }

    fn has_answer_for(&self, id: &str) -> bool {
        self.answers.iter().any(|(answered, _)| answered == id)
    }

    /// Checks all answers before any is applied.
    fn check(&self, prompts: &[&Prompt]) -> Result<()> {
        for (id, answers) in self.answers {
            let shared = prompts.iter().find(|prompt| prompt.id == *id).ok_or_else(|| {
                Error::not_found(format!("fix '{id}' does not exist"))
                    .hint("its files or its questions have changed, or you lack MONITOR on its pipe; stevedore fix lists the current ones")
            })?;
            let questions = shared.fix.questions.len();
            if answers.len() != questions.max(1) {
                return Err(Error::invalid(format!(
                    "fix '{id}' needs {} answers, one for each question",
                    questions.max(1)
                )));
            }
            shared
                .fix
                .changes_for(&answers[..questions])
                .map_err(|error| error.context(format!("fix '{id}'")))?;
        }
        Ok(())
    }
}

pub(crate) async fn run(client: &Client, request: &Request<'_>, steps: &[Step]) -> Result<()> {
    let fixes = held_files::list(client, request.pipe).await?;
    let prompts = fixes.iter().map(Prompt::for_held_files).collect::<Result<Vec<_>>>()?;
    let stages =
        if request.pipe.is_none() { new_tables::find(client, request, steps).await? } else { Vec::new() };
    let of_stages = stages.iter().flat_map(|stage| &stage.prompts).map(|(prompt, _)| prompt);
    request.check(&prompts.iter().chain(of_stages).collect::<Vec<_>>())?;
    if fixes.is_empty() && stages.is_empty() {
        print_line(&held_files::describe_absence(client, request.pipe).await?);
    }
    let has_changes = held_files::resolve(client, request, fixes).await?;
    for update in find_updates(client, steps).await? {
        update_script(client, &update, request, has_changes).await?;
    }
    let mut result = Ok(());
    for stage in &stages {
        result = result.and(stage.resolve(client, request).await);
    }
    result
}

impl Prompt {
    fn for_held_files(shared: &PipeFix) -> Result<Self> {
        let more = and_more(" ", shared.files.len() as u64 - 1);
        Ok(Self {
            id: shared.id(),
            subject: format!("pipe {} holds '{}'{more}", shared.pipe, shared.files[0]),
            fix: shared.fix.clone(),
            likeliest: shared.statements(&[])?.join("; "),
        })
    }

    fn to_json(&self, is_applied: bool) -> Value {
        let mut questions = Vec::new();
        for question in &self.fix.questions {
            let answers: Vec<&str> = question.answers.iter().map(|answer| answer.text.as_str()).collect();
            questions.push(json!({ "question": question.text, "answers": answers, "has_recommendation": !question.lacks_recommendation }));
        }
        json!({ "id": self.id, "questions": questions, "applied": is_applied })
    }

    /// Prints the questions. Returns `None` unless all of them are answered.
    async fn choose(&self, request: &Request<'_>) -> Result<Option<Vec<usize>>> {
        let Self { id, subject, fix, .. } = self;
        let questions = &fix.questions;
        print_line(&format!("fix {id}: {subject}"));
        if let Some((_, answers)) = request.answers.iter().find(|(answered, _)| answered == id) {
            return Ok(Some(answers[..questions.len()].to_vec()));
        }
        if questions.is_empty() {
            print_line(&format!("  {}", fix.summary()));
        }
        let takes_recommended = request.may_ask() && confirm_recommended(questions).await?;
        let mut answers = Vec::new();
        for question in questions {
            if takes_recommended && !question.lacks_recommendation {
                answers.push(0);
                continue;
            }
            print_line(&format!("  {}", question.text));
            for (number, answer) in (1..).zip(&question.answers) {
                let mark = if number == 1 && !question.lacks_recommendation { " (recommended)" } else { "" };
                print_line(&format!("    {number}. {}{mark}", answer.text));
            }
            if request.may_ask() {
                let Some(index) = ask(question).await? else { return Ok(None) };
                answers.push(index);
                if question.answers[index].dismisses() {
                    break;
                }
            }
        }
        if !request.may_ask() && !fix.has_recommendation() {
            let numbers = vec!["N"; questions.len()].join(",");
            print_line(&format!(
                "  no answer is recommended; correct the file, or choose with --answer {id}={numbers}"
            ));
            return Ok(None);
        }
        if !request.may_ask() {
            let likeliest = vec!["1"; questions.len().max(1)].join(",");
            print_line(&format!("  --answer {id}={likeliest} runs: {}", self.likeliest));
            return Ok(None);
        }
        if questions.is_empty() && !confirm(&format!("Run {}?", self.likeliest)).await? {
            return Ok(None);
        }
        Ok(Some(answers))
    }
}

/// Offers to take the recommended answers at once, if there are many.
async fn confirm_recommended(questions: &[Question]) -> Result<bool> {
    let recommended: Vec<&Question> =
        questions.iter().filter(|question| !question.lacks_recommendation).collect();
    if recommended.len() <= MAX_SEPARATE_PROMPTS {
        return Ok(false);
    }
    for question in &recommended {
        print_line(&format!("  {}", question.text));
        print_line(&format!("    {}", question.answers[0].text));
    }
    confirm(&format!("Take these {} recommended answers?", recommended.len())).await
}

async fn ask(question: &Question) -> Result<Option<usize>> {
    loop {
        let line = read_answer(&format!(
            "Your answer [1 to {}, or nothing to skip this file]",
            question.answers.len()
        ))
        .await?;
        match line.parse::<usize>() {
            _ if line.is_empty() => return Ok(None),
            Ok(number) if (1..=question.answers.len()).contains(&number) => return Ok(Some(number - 1)),
            _ => {}
        }
    }
}

async fn confirm(question: &str) -> Result<bool> {
    Ok(matches!(read_answer(&format!("{question} [yes, No]")).await?.as_str(), "y" | "yes"))
}

async fn update_script(
    client: &Client,
    update: &ScriptUpdate,
    request: &Request<'_>,
    has_applied: bool,
) -> Result<()> {
    let file = &update.file;
    let changes = update.changes();
    let mut is_copied = false;
    if !changes.is_empty() {
        print_line(&format!("{file} lacks changes that were made on the server:"));
        changes.iter().for_each(|change| print_line(&format!("  {change}")));
        is_copied = has_applied
            || request.copies_changes
            || (request.may_ask() && confirm("Copy them into the script?").await?);
        if is_copied {
            update.copy_changes(client).await?;
        }
        print_line(if is_copied {
            "  copied them into the script"
        } else {
            "  --copy-changes copies them into the script"
        });
    }
    let mut keeps = update.keeps_server_changes;
    if !keeps && (request.keeps_server_changes || !changes.is_empty()) {
        let question = format!("Should {file} keep such changes when it is applied?");
        keeps = request.keeps_server_changes || (request.may_ask() && confirm(&question).await?);
        if keeps {
            update.add_keep_directive()?;
            print_line(&format!("{file}: added the line '{KEEP_DIRECTIVE}'"));
        } else {
            print_line("  apply undoes such changes; --keep-server-changes makes the script keep them");
        }
    }
    json_output::push(
        "scripts",
        json!({ "file": file, "changes": changes, "copied": is_copied, "keeps_server_changes": keeps }),
    );
    Ok(())
}
