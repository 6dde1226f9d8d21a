//! Reads statements from the terminal.
//!
//! The line editor runs on its own thread, because reading a terminal blocks. A statement may span lines, and each continuation
//! prompt shows any open quote or bracket. The history is stored in the user's state directory, with secrets masked.

use std::path::PathBuf;
use std::sync::mpsc;

use rustyline::config::{CompletionType, Config};
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Editor, Helper};
use stevedore_parser::mask_secrets;
use stevedore_parser::script::{Completeness, completeness, open_mark};
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;

use super::commands;
use super::completion::Completion;

const PROMPT: &str = "stevedore> ";
const HISTORY_ENTRIES: usize = 2_000;

/// Input from the terminal.
#[derive(Debug)]
pub(super) enum Input {
    /// Statements, or a command.
    Text(String),
    /// Ctrl-C.
    Cleared,
    /// Ctrl-D.
    End,
    /// The terminal cannot be read.
    Failed(String),
}

/// A request for the next input.
struct Request {
    /// Whether the session is in a transaction, where completion must not query the server.
    in_transaction: bool,
    answer: oneshot::Sender<Input>,
}

/// A handle to the editor thread, which reads one input per request until the handle is dropped.
pub(super) struct Reader(mpsc::Sender<Request>);

impl Reader {
    /// Starts the thread.
    ///
    /// # Errors
    /// Internal, if it cannot be spawned.
    pub(super) fn start(completion: Completion) -> Result<Self> {
        let (requests, inbox) = mpsc::channel();
        std::thread::Builder::new()
            .name("prompt".to_owned())
            .spawn(move || edit(&inbox, completion))
            .map_err(|e| Error::internal(format!("starting the prompt: {e}")))?;
        Ok(Self(requests))
    }

    pub(super) async fn next(&self, in_transaction: bool) -> Input {
        let (answer, answered) = oneshot::channel();
        if self.0.send(Request { in_transaction, answer }).is_err() {
            return Input::End;
        }
        answered.await.unwrap_or(Input::End)
    }
}

fn is_ready(text: &str) -> bool {
    commands::command(text).is_some()
        || commands::expanded(text).is_some()
        || completeness(text) != Completeness::Incomplete
}

/// The prompt for a continuation line. It is as wide as the first prompt and shows any open quote or bracket.
fn continuation(text: &str) -> String {
    let mark = open_mark(text).unwrap_or('-');
    format!("{mark:>width$}> ", width = PROMPT.len() - 2)
}

fn history_file() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(|| std::env::home_dir().map(|home| home.join(".local").join("state")))?;
    Some(state.join("stevedore").join("history"))
}

fn edit(requests: &mpsc::Receiver<Request>, completion: Completion) {
    let config = Config::builder().completion_type(CompletionType::List).build();
    let mut editor = match Editor::<Completion, DefaultHistory>::with_config(config) {
        Ok(editor) => editor,
        Err(error) => {
            if let Ok(request) = requests.recv() {
                let _ = request.answer.send(Input::Failed(error.to_string()));
            }
            return;
        }
    };
    editor.set_helper(Some(completion));
    let _ = rustyline::config::Configurer::set_max_history_size(&mut editor, HISTORY_ENTRIES);
    // Errors in reading or writing the history are ignored.
    let history =
        history_file().filter(|file| file.parent().is_some_and(|dir| std::fs::create_dir_all(dir).is_ok()));
    if let Some(file) = &history {
        let _ = editor.load_history(file);
    }
    while let Ok(request) = requests.recv() {
        if let Some(completion) = editor.helper_mut() {
            completion.begin(request.in_transaction);
        }
        let input = read(&mut editor);
        if let Input::Text(text) = &input
            && !text.trim().is_empty()
        {
            let _ = editor.add_history_entry(mask_secrets(text.trim()));
            if let Some(file) = &history {
                let _ = editor.append_history(file);
            }
        }
        let _ = request.answer.send(input);
    }
}

/// Reads lines until they form a complete input.
fn read(editor: &mut Editor<Completion, DefaultHistory>) -> Input {
    let mut text = String::new();
    loop {
        let prompt = if text.is_empty() { PROMPT.to_owned() } else { continuation(&text) };
        match editor.readline(&prompt) {
            Ok(line) => text.push_str(&line),
            Err(ReadlineError::Interrupted) => return Input::Cleared,
            Err(ReadlineError::Eof) => return Input::End,
            Err(error) => return Input::Failed(error.to_string()),
        }
        if is_ready(&text) {
            return Input::Text(text);
        }
        text.push('\n');
        if let Some(completion) = editor.helper_mut() {
            completion.continue_after(&text);
        }
    }
}

impl Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enter_runs_what_is_complete() {
        for (text, ready) in [
            ("", true),
            ("exit", true),
            ("\\d t", true),
            ("SELECT 1\\G", true),
            ("SELECT 1;", true),
            ("SELECT 1", false),
            ("SELECT ';", false),
        ] {
            assert_eq!(is_ready(text), ready, "{text}");
        }
    }

    #[test]
    fn the_prompt_shows_what_is_open() {
        for (text, prompt) in [
            ("SELECT 1\n", "        -> "),
            ("SELECT 'a\n", "        '> "),
            ("SELECT (1,\n", "        (> "),
            ("SELECT \"a\n", "        \"> "),
            ("/* a\n", "        *> "),
        ] {
            assert_eq!(continuation(text), prompt, "{text}");
            assert_eq!(prompt.len(), PROMPT.len());
        }
    }
}
