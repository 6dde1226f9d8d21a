//! Reads the answers of a person at a terminal.

use std::io::IsTerminal;

use stevedore_types::{Error, Result};

use crate::shell::print_message;

pub(crate) fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Returns the line in lower case.
pub(crate) async fn read_answer(question: &str) -> Result<String> {
    print_message(question);
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // After Ctrl-C, the runtime would wait for one of its own blocking threads.
    std::thread::spawn(move || drop(sender.send(std::io::stdin().lines().next())));
    let line =
        receiver.await.ok().flatten().ok_or_else(|| Error::cancelled("the question was not answered"))?;
    Ok(line?.trim().to_lowercase())
}
