//! The questions about a pipe's held files. The address has the chosen answers, and one button runs their statements.

use maud::{Markup, html};
use serde::Deserialize;
use stevedore_types::drift::PipeFix;
use stevedore_types::wording::and_more;
use stevedore_types::{Error, Result};

use super::{ActionResult, PageResult};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{card, confirmed_button, empty};
use crate::request::Query;
use crate::user::User;

#[derive(Debug, Deserialize)]
pub(super) struct Choice {
    pipe: String,
    /// The id of the fix that `answers` belong to.
    #[serde(default)]
    fix: String,
    /// Their indexes, separated by commas.
    #[serde(default)]
    answers: String,
}

impl Choice {
    /// One for each question.
    fn answers_to(&self, shared: &PipeFix) -> Result<Vec<usize>> {
        let mut answers = Vec::new();
        if self.fix == shared.id() {
            for text in self.answers.split_terminator(',') {
                answers.push(
                    text.parse()
                        .map_err(|_| Error::invalid(format!("'{text}' is not the number of an answer")))?,
                );
            }
        }
        answers.resize(shared.fix.questions.len().max(answers.len()), 0);
        Ok(answers)
    }
}

pub(super) async fn page(user: User, Query(choice): Query<Choice>) -> PageResult {
    let mut cards = Vec::new();
    for shared in fixes_of_pipe(&user, &choice.pipe).await? {
        cards.push(fix_card(&shared, &choice.answers_to(&shared)?)?);
    }
    let content = html! {
        @for card in &cards { (card) }
        @if cards.is_empty() { (empty(format!("Pipe {} has no file that waits for an answer.", choice.pipe))) }
    };
    Ok(Page::of(Section::PROBLEMS).render(&user, content))
}

pub(super) async fn apply(user: User, Query(choice): Query<Choice>) -> ActionResult {
    let fixes = fixes_of_pipe(&user, &choice.pipe).await?;
    let shared = fixes.iter().find(|shared| shared.id() == choice.fix).ok_or_else(|| {
        Error::conflict("the held files have changed since this page was shown").hint("open it again")
    })?;
    for sql in shared.statements(&choice.answers_to(shared)?)? {
        user.run(sql).await?;
    }
    Ok(url(&["pipes", &choice.pipe]).redirect())
}

async fn fixes_of_pipe(user: &User, pipe: &str) -> Result<Vec<PipeFix>> {
    let mut fixes = user.monitor().fixes(&user.who()).await?;
    fixes.retain(|shared| shared.pipe == pipe);
    Ok(fixes)
}

fn address(shared: &PipeFix, answers: &[usize]) -> Url {
    let answers: Vec<String> = answers.iter().map(usize::to_string).collect();
    url(&["problems", "fixes"])
        .with("pipe", &shared.pipe)
        .with("fix", &shared.id())
        .with("answers", &answers.join(","))
}

fn with_answer(answers: &[usize], question: usize, answer: usize) -> Vec<usize> {
    let mut changed = answers.to_vec();
    changed[question] = answer;
    changed
}

fn fix_card(shared: &PipeFix, answers: &[usize]) -> Result<Markup> {
    let statements = shared.statements(answers)?.join(";\n");
    let more = and_more(" ", shared.files.len() as u64 - 1);
    let title = format!("{}: {}{more}", shared.pipe, shared.files[0]);
    let content = html! {
        div.fix {
            @if shared.fix.questions.is_empty() { p { (shared.fix.summary()) } }
            @for (number, question) in shared.fix.questions.iter().enumerate() {
                p { (question.text) }
                nav aria-label="Answers" {
                    @for (index, answer) in question.answers.iter().enumerate() {
                        a.button
                            href=(address(shared, &with_answer(answers, number, index)))
                            aria-current=[(index == answers[number]).then_some("true")] { (answer.text) }
                    }
                }
            }
            pre { (statements) }
            (confirmed_button(address(shared, answers), "Apply", "Run these statements?"))
        }
    };
    Ok(card(&title, content))
}
