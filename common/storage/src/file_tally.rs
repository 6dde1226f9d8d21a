//! A count of files with the first few as examples, for the notes of a load.

/// Names that a note gives as examples.
const EXAMPLES: usize = 3;
/// Characters of such a name.
const EXAMPLE_CHARS: usize = 40;

/// What a note says of skipped files that were loaded with errors.
pub const SKIPPED_PARTIAL: &str =
    "skipped, although only partially loaded before (copy_history shows the errors)";
/// What a note says of skipped files that have other content than was loaded.
pub const SKIPPED_CHANGED: &str =
    "skipped, although changed since the last load (COPY with FORCE = TRUE adds all rows again)";

/// How many files there are, and the paths of the first.
#[derive(Debug, Default)]
pub struct FileTally {
    files: usize,
    first: Vec<String>,
}

impl FileTally {
    /// Counts a file.
    pub fn add(&mut self, path: &str) {
        self.files += 1;
        if self.first.len() < EXAMPLES {
            self.first.push(path.to_owned());
        }
    }

    /// The number of files.
    pub fn count(&self) -> usize {
        self.files
    }

    /// `file` or `files`, to follow the count.
    pub fn noun(&self) -> &'static str {
        if self.files == 1 { "file" } else { "files" }
    }

    /// `2 files <what>: 'a', 'b'`; `None` if there are none.
    pub fn note(&self, what: &str, name_of: impl Fn(&str) -> String) -> Option<String> {
        (self.files > 0).then(|| format!("{} {} {what}: {}", self.files, self.noun(), self.examples(name_of)))
    }

    /// `'a', 'b', 'c', …`, with the names that `name_of` gives the paths.
    pub fn examples(&self, name_of: impl Fn(&str) -> String) -> String {
        let quoted = |path: &String| {
            let name = name_of(path);
            let cut = if name.chars().nth(EXAMPLE_CHARS).is_some() { "…" } else { "" };
            format!("'{}{cut}'", name.chars().take(EXAMPLE_CHARS).collect::<String>())
        };
        let mut examples: Vec<String> = self.first.iter().map(quoted).collect();
        examples.extend((self.files > self.first.len()).then(|| "…".to_owned()));
        examples.join(", ")
    }
}
