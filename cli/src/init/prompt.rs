//! Questions on a terminal. Elsewhere, nothing is asked and nothing is confirmed.

use bytesize::ByteSize;
use stevedore_types::{Error, Result};

use super::flags::Kind;
use crate::load::counted;
use crate::load::tables::grouping::TableFiles;
use crate::shell::print_message;
use crate::terminal::{is_interactive, read_answer};

const KINDS: &str = "  append     each file adds rows
  changes    each file inserts, updates or deletes rows by key
  snapshots  each delivery has all rows, and replaces the one before";

pub(super) fn describe_table(table: &TableFiles, producer: Option<&str>) -> String {
    let size = ByteSize(table.files.iter().map(|file| file.size).sum());
    let mut text = format!("{}: {}, {size}", table.name, counted(table.files.len() as u64, "file"));
    match table.files.as_slice() {
        [first, .., last] => text += &format!(", from '{}' to '{}'", first.path, last.path),
        [only] => text += &format!(", '{}'", only.path),
        [] => {}
    }
    if let Some(producer) = producer {
        text += &format!("; looks like changes from {producer}");
    }
    text
}

pub(super) async fn ask_kind() -> Result<Kind> {
    if !is_interactive() {
        return Err(Error::invalid(format!("--kind must state what these files are:\n{KINDS}")));
    }
    loop {
        match read_answer(&format!("What are these files?\n{KINDS}")).await?.as_str() {
            "a" | "append" => return Ok(Kind::Append),
            "c" | "changes" => return Ok(Kind::Changes),
            "s" | "snapshots" => return Ok(Kind::Snapshots),
            _ => {}
        }
    }
}

#[derive(Default)]
pub(super) struct Confirmation {
    accepts_all: bool,
}

impl Confirmation {
    pub(super) async fn ask(&mut self, question: &str) -> Result<bool> {
        if !is_interactive() {
            return Ok(false);
        }
        if self.accepts_all {
            print_message(&format!("{question} yes"));
            return Ok(true);
        }
        let answer = read_answer(&format!("{question} [yes, No, all]")).await?;
        self.accepts_all = matches!(answer.as_str(), "a" | "all");
        Ok(self.accepts_all || matches!(answer.as_str(), "y" | "yes"))
    }
}
