//! Confirms an applied fix, and follows its files until the pipe has tried them again.

use maud::{Html, html};
use stevedore_engine::monitor::files::{FileFilter, SourceFile};
use stevedore_types::Result;
use stevedore_types::drift::PipeFix;
use stevedore_types::file_fate::FileFate;

use crate::html::format::counted;
use crate::html::url::{Url, url};
use crate::html::widgets::card_with;
use crate::pages::files::file_table;
use crate::user::User;

const MAX_FOLLOWED_FILES: usize = 5;
/// Other tables may have files with the same name.
const MAX_NAMESAKES: usize = 50;
/// A file that is held without a question for this long gets none soon.
const TIMEOUT_MS: i64 = 120_000;

pub(super) struct Progress {
    statements: u64,
    files: Vec<SourceFile>,
    pub(super) is_running: bool,
}

fn file_parameter(index: usize) -> String {
    format!("file{index}")
}

impl Progress {
    /// Adds to the page's address what it needs to follow the files of a fix whose statements have just run.
    pub(super) fn address(user: &User, page: Url, shared: &PipeFix, statements: usize) -> Url {
        let now_ms = user.engine().replica().now_ms();
        let mut address = page
            .with("applied", &shared.id())
            .with("statements", &statements.to_string())
            .with("on", &now_ms.to_string());
        for (index, file) in shared.files.iter().take(MAX_FOLLOWED_FILES).enumerate() {
            address = address.with(&file_parameter(index), file);
        }
        address
    }

    /// `None` unless a fix was just applied. `fixes` are those of the pipe.
    pub(super) async fn read(user: &User, here: &Url, fixes: &[PipeFix]) -> Result<Option<Self>> {
        let (Ok(statements), Ok(applied_ms)) =
            (here.get("statements").parse(), here.get("on").parse::<i64>())
        else {
            return Ok(None);
        };
        let mut files = Vec::new();
        let mut is_running = false;
        for index in 0..MAX_FOLLOWED_FILES {
            let name = here.get(&file_parameter(index));
            let Some(file) = find_file(user, here.get("pipe"), name).await? else { continue };
            let has_next_question = fixes.iter().any(|shared| {
                shared.id() != here.get("applied") && shared.files.iter().any(|held| held == name)
            });
            is_running |= file.file_state == FileFate::Pending
                || file.file_state == FileFate::Held && !has_next_question;
            files.push(file);
        }
        is_running &= user.engine().replica().now_ms().saturating_sub(applied_ms) < TIMEOUT_MS;
        Ok(Some(Self { statements, files, is_running }))
    }

    pub(super) fn render(&self, pipe: &str) -> Html {
        let all_are = |state: FileFate| {
            !self.files.is_empty() && self.files.iter().all(|file| file.file_state == state)
        };
        let (tone, outcome) = if self.is_running {
            ("active", "The pipe is trying the files again.")
        } else if all_are(FileFate::Loaded) {
            ("good", "The files have loaded.")
        } else if all_are(FileFate::Dismissed) {
            ("good", "The files are dismissed.")
        } else {
            ("warning", "Not all files have loaded.")
        };
        let pipe_link = html! { a href=(url(&["pipes", pipe])) { "Open the pipe" } };
        html! {
            div.message.(tone) role="status" { p { "Applied " (counted(self.statements, "statement")) ". " (outcome) } }
            (card_with("Answered files", pipe_link, file_table(&self.files, "The files no longer exist.", |_| html! {})))
        }
    }
}

async fn find_file(user: &User, pipe: &str, name: &str) -> Result<Option<SourceFile>> {
    if name.is_empty() {
        return Ok(None);
    }
    let by_name = FileFilter { name: name.to_owned(), limit: Some(MAX_NAMESAKES), ..FileFilter::default() };
    let not_loaded = FileFilter { pipe: Some(pipe.to_owned()), ..by_name.clone() };
    for filter in [not_loaded, by_name] {
        let mut files = user.monitor().find_files(&user.who(), &filter).await?.files;
        // A correction is loaded by its statement, and not by the pipe.
        files.retain(|file| {
            file.name == name && file.is_latest && file.pipe.as_deref().is_none_or(|own| own == pipe)
        });
        if let Some(file) = files.into_iter().max_by_key(|file| (file.pipe.is_some(), file.occurred_on)) {
            return Ok(Some(file));
        }
    }
    Ok(None)
}
