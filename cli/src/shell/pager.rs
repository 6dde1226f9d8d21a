//! Sends results to a pager, if the user enables one.

use std::io::{Error, ErrorKind, Write};
use std::process::{Child, Command, Stdio};

use stevedore_types::Result;

/// The pager to use if PAGER is not set.
const DEFAULT: &str = "less";
/// Options for less if LESS is not set: do not wrap lines, and exit if the output fits on one screen.
const LESS: &str = "FS";
/// The shell's exit code for "command not found".
const NOT_FOUND: i32 = 127;

/// A pager process, which starts at the first write and ends when the user quits it.
#[derive(Debug)]
pub(super) struct Pager {
    command: String,
    child: Option<Child>,
    is_closed: bool,
}

impl Pager {
    /// Uses the command in PAGER.
    pub(super) fn new() -> Self {
        let command = std::env::var("PAGER").ok().filter(|command| !command.trim().is_empty());
        Self::running(&command.unwrap_or_else(|| DEFAULT.to_owned()))
    }

    fn running(command: &str) -> Self {
        Self { command: command.to_owned(), child: None, is_closed: false }
    }

    fn input(&mut self) -> std::io::Result<&mut dyn Write> {
        if self.child.is_none() {
            let mut command = Command::new("sh");
            command.args(["-c", &self.command]).stdin(Stdio::piped());
            if std::env::var_os("LESS").is_none() {
                command.env("LESS", LESS);
            }
            self.child = Some(command.spawn()?);
        }
        match self.child.as_mut().and_then(|child| child.stdin.as_mut()) {
            Some(input) => Ok(input),
            None => Err(Error::from(ErrorKind::BrokenPipe)),
        }
    }

    fn noted<T>(&mut self, result: std::io::Result<T>) -> std::io::Result<T> {
        self.is_closed |= matches!(&result, Err(error) if error.kind() == ErrorKind::BrokenPipe);
        result
    }

    /// Waits for the user to quit the pager. Returns whether they quit before the last row.
    ///
    /// # Errors
    /// Not found, if the program does not exist.
    pub(super) fn wait(mut self) -> Result<bool> {
        let code = self.leave();
        if code == Some(NOT_FOUND) {
            return Err(stevedore_types::Error::not_found(format!("pager '{}' not found", self.command))
                .hint("set PAGER to another program, or turn paging off with \\pager off"));
        }
        Ok(self.is_closed)
    }

    fn leave(&mut self) -> Option<i32> {
        let mut child = self.child.take()?;
        // The pager keeps reading until its input is closed.
        drop(child.stdin.take());
        child.wait().ok()?.code()
    }
}

impl Write for Pager {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let written = self.input().and_then(|input| input.write(bytes));
        self.noted(written)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Drop for Pager {
    /// The pager owns the terminal until the user quits it, whatever the statement's outcome.
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_pager_gets_all_or_says_that_it_was_left() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("seen");
        let mut pager = Pager::running(&format!("cat > '{}'", file.display()));
        pager.write_all(b"one\ntwo\n").unwrap();
        assert!(!pager.wait().unwrap());
        assert_eq!(std::fs::read_to_string(file).unwrap(), "one\ntwo\n");

        let mut left = Pager::running("head -n 1 > /dev/null");
        let written = (0..100_000).try_for_each(|_| left.write_all(b"row\n"));
        assert_eq!(written.unwrap_err().kind(), ErrorKind::BrokenPipe);
        assert!(left.wait().unwrap());
    }

    #[test]
    fn a_program_that_is_not_there_is_told() {
        let mut pager = Pager::running("no-such-pager 2> /dev/null");
        let _ = pager.write_all(b"row\n");
        assert!(pager.wait().unwrap_err().to_string().contains("no-such-pager"));
    }
}
