//! The questions about a pipe's held files. The address has the chosen answers, and one button runs their statements.

mod drift_table;
mod progress;

use maud::{Html, html};
use stevedore_types::drift::PipeFix;
use stevedore_types::wording::and_more;
use stevedore_types::{Error, Result};

use self::drift_table::{answer_parameter, drift_table, loaded_examples};
use self::progress::Progress;
use super::{ActionResult, PageResult};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{card, empty};
use crate::user::User;

const FOLLOW_SECONDS: u32 = 2;

/// The index of an answer for each question. Only a recommended one is chosen at first.
fn chosen_answers(here: &Url, shared: &PipeFix) -> Result<Vec<Option<usize>>> {
    let has_choices = here.get("fix") == shared.id();
    let mut answers = Vec::new();
    for (number, question) in shared.fix.questions.iter().enumerate() {
        let text = if has_choices { here.get(&answer_parameter(number)) } else { "" };
        answers.push(match text {
            "" => (!question.lacks_recommendation).then_some(0),
            _ => Some(
                text.parse()
                    .map_err(|_| Error::invalid(format!("'{text}' is not the number of an answer")))?,
            ),
        });
    }
    Ok(answers)
}

/// `None` while a question is open, unless the file is dismissed anyway.
fn complete_answers(shared: &PipeFix, chosen: &[Option<usize>]) -> Result<Option<Vec<usize>>> {
    let answers: Vec<usize> = chosen.iter().map(|answer| answer.unwrap_or_default()).collect();
    shared.fix.changes_for(&answers)?;
    let mut questions = shared.fix.questions.iter().zip(chosen);
    let dismisses =
        questions.any(|(question, answer)| answer.is_some_and(|index| question.answers[index].dismisses()));
    Ok((dismisses || !chosen.contains(&None)).then_some(answers))
}

pub(super) async fn page(user: User, here: Url) -> PageResult {
    let pipe = here.get("pipe");
    let mut fixes = fixes_of_pipe(&user, pipe).await?;
    let progress = Progress::read(&user, &here, &fixes).await?;
    let is_following = progress.as_ref().is_some_and(|progress| progress.is_running);
    // Questions change while the files are tried again.
    if is_following {
        fixes.clear();
    }
    let mut cards = Vec::new();
    for shared in &fixes {
        cards.push(fix_card(&user, shared, &chosen_answers(&here, shared)?).await?);
    }
    let content = html! {
        @if let Some(progress) = &progress { (progress.render(pipe)) }
        @for card in &cards { (card) }
        @if cards.is_empty() && !is_following { (empty(format!("Pipe {pipe} has no file that waits for an answer."))) }
    };
    Ok(Page::of(Section::PROBLEMS).refresh(is_following.then_some(FOLLOW_SECONDS)).render(&user, content))
}

pub(super) async fn apply(user: User, here: Url) -> ActionResult {
    let fixes = fixes_of_pipe(&user, here.get("pipe")).await?;
    let shared = fixes.iter().find(|shared| shared.id() == here.get("fix")).ok_or_else(|| {
        Error::conflict("the held files have changed since this page was shown").hint("open it again")
    })?;
    let answers = complete_answers(shared, &chosen_answers(&here, shared)?)?;
    let answers =
        answers.ok_or_else(|| Error::invalid("a question has no answer").hint("choose one in each row"))?;
    let statements = shared.statements(&answers)?;
    for sql in &statements {
        user.run(sql.clone()).await?;
    }
    Ok(Progress::address(&user, page_of_pipe(&shared.pipe), shared, statements.len()).redirect())
}

async fn fixes_of_pipe(user: &User, pipe: &str) -> Result<Vec<PipeFix>> {
    let mut fixes = user.monitor().fixes(&user.who()).await?;
    fixes.retain(|shared| shared.pipe == pipe);
    Ok(fixes)
}

fn page_of_pipe(pipe: &str) -> Url {
    url(&["problems", "fixes"]).with("pipe", pipe)
}

fn address(shared: &PipeFix, answers: &[usize]) -> Url {
    let mut address = page_of_pipe(&shared.pipe).with("fix", &shared.id());
    for (number, answer) in answers.iter().enumerate() {
        address = address.with(&answer_parameter(number), &answer.to_string());
    }
    address
}

async fn fix_card(user: &User, shared: &PipeFix, chosen: &[Option<usize>]) -> Result<Html> {
    let more = and_more(" ", shared.files.len() as u64 - 1);
    let title = format!("{}: {}{more}", shared.pipe, shared.files[0]);
    let result_id = format!("result-{}", shared.id());
    let answers = complete_answers(shared, chosen)?;
    let examples = loaded_examples(user, shared).await;
    let content = html! {
        form.drift data-instant=(result_id) {
            input type="hidden" name="pipe" value=(shared.pipe);
            input type="hidden" name="fix" value=(shared.id());
            (drift_table(shared, chosen, &examples))
            noscript { button { "Show the statements" } }
        }
        div.fix id=(result_id) {
            @if shared.fix.questions.is_empty() { p { (shared.fix.summary()) } }
            @match &answers {
                Some(answers) => {
                    pre { (shared.statements(answers)?.join(";\n")) }
                    form method="post" action=(address(shared, answers)) data-confirm="Run these statements?" {
                        button.primary { "Apply" }
                    }
                }
                None => p.muted { "The values do not show the answer to every question. Choose the missing ones." },
            }
        }
    };
    Ok(card(&title, content))
}
