//! When the headers of several CSV or TSV files are merged, prevents the first line of a README, a checksum file or a
//! headerless part from becoming columns.

use std::collections::HashSet;

use stevedore_decode::errors::some_names;
use stevedore_types::{Error, Result};

/// A field with more words is a sentence.
const MAX_NAME_WORDS: usize = 3;

/// The headers of the files so far.
#[derive(Debug, Default)]
pub(super) struct Headers {
    /// The first file whose header is not doubtful.
    example: Option<String>,
    /// The names in all such headers, in lower case.
    names: HashSet<String>,
    /// The other files, with their first lines.
    doubtful: Vec<(String, Vec<String>)>,
}

impl Headers {
    /// Adds the header of a file. It is doubtful if it has one field, a number or a sentence.
    pub(super) fn add<'a>(&mut self, file: &str, names: impl Iterator<Item = &'a str>) {
        let names: Vec<String> = names.map(str::to_lowercase).collect();
        if names.is_empty() {
            return;
        }
        let is_value = |name: &String| {
            !name.contains(char::is_alphabetic) || name.split_whitespace().count() > MAX_NAME_WORDS
        };
        if names.len() > 1 && !names.iter().any(is_value) {
            self.example.get_or_insert_with(|| file.to_owned());
            self.names.extend(names);
        } else if !self.shares(&names) {
            self.doubtful.push((file.to_owned(), names));
        }
    }

    /// Adds the columns of the table. A single one may be a placeholder, which says nothing about the files.
    pub(super) fn add_table(&mut self, names: &HashSet<String>) {
        self.names.extend(names.iter().cloned());
        self.example = (names.len() > 1).then(String::new);
    }

    /// The files for which [`Self::check`] fails.
    pub(super) fn unrelated(&self) -> HashSet<&str> {
        let odd = self.doubtful.iter().filter(|(_, names)| self.example.is_some() && !self.shares(names));
        odd.map(|(file, _)| file.as_str()).collect()
    }

    fn shares(&self, names: &[String]) -> bool {
        names.iter().any(|name| self.names.contains(name))
    }

    /// Fails for a file with a doubtful header that shares no name with the others.
    pub(super) fn check(&self) -> Result<()> {
        let odd = self.doubtful.iter().find(|(_, names)| !self.shares(names));
        let (Some(example), Some((file, names))) = (&self.example, odd) else { return Ok(()) };
        let option =
            if file.contains(super::MEMBER_SEPARATOR) { "MEMBER_PATTERN" } else { "PATTERN or FILES" };
        Err(Error::bad_data(format!(
            "file '{file}' shares no column with '{example}', and its first line ({}) does not look like a header",
            some_names(names.iter().map(String::as_str))
        ))
        .with_file(file.split(super::MEMBER_SEPARATOR).next().unwrap_or(file))
        .hint(format!("select the data files with {option}, and load a file without a header separately")))
    }
}
