//! The guesses of detection that stop a load until the user confirms or corrects them.

use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Result, remedy};

use super::{Files, Plan};

/// In the order in which they are asked about. A wrong value of one makes the guesses about the later ones meaningless.
const LAYOUT_OPTIONS: [&str; 7] = [
    "FIELD_DELIMITER",
    "QUOTE",
    "RECORD_DELIMITER",
    "ESCAPE",
    "SKIP_HEADER",
    "PARSE_HEADER",
    "FOOTER_PATTERN",
];

/// The option whose detected value a note doubts.
fn doubted_option(note: &Note) -> Option<&str> {
    match &note.diagnostic.option {
        _ if note.diagnostic.code == Code::HEADER_GUESS => Some("PARSE_HEADER"),
        Some(suggested) => suggested.split(' ').next(),
        None => (note.diagnostic.code == Code::AMBIGUOUS_NUMBERS).then_some("DECIMAL_SEPARATOR"),
    }
}

fn layout_rank(note: &Note) -> Option<usize> {
    LAYOUT_OPTIONS.iter().position(|option| doubted_option(note) == Some(option))
}

/// A note that stops a load.
#[derive(Debug)]
pub struct Question<'a> {
    pub note: &'a Note,
    /// The option that confirms the guess.
    pub confirmation: Option<String>,
}

impl Question<'_> {
    /// Whether the first rows help to answer it.
    pub fn is_about_layout(&self) -> bool {
        layout_rank(self.note).is_some()
    }
}

impl Plan {
    /// The first of the notes that ON_WARNING applies to. They are about the format of all files, so SKIP_FILE also stops the load.
    pub fn question(&self) -> Option<Question<'_>> {
        let on_warning = &self.on_warning.as_ref()?.rule;
        let notes = self.notes.iter().filter(|note| on_warning.applies_to(&note.diagnostic.code));
        let note = notes.min_by_key(|note| layout_rank(note).unwrap_or(usize::MAX))?;
        let confirmation = doubted_option(note).map(|option| {
            let default = FileFormat::defaults(self.format.kind).option_text(option);
            format!("{option} = {}", self.format.get(option).unwrap_or(&default))
        });
        Some(Question { note, confirmation })
    }

    /// # Errors
    /// There is a [question](Self::question).
    pub(crate) fn check_warnings(&self) -> Result<()> {
        let Some((on_warning, question)) = self.on_warning.as_ref().zip(self.question()) else {
            return Ok(());
        };
        let error = on_warning.rule.abort_error(question.note);
        Err(match question.confirmation.filter(|_| on_warning.is_default) {
            Some(option) => error.suggest(remedy!(
                "nothing was loaded, because this is a guess; to confirm it, use `{}`",
                option
            )),
            None => error.hint(
                "nothing was loaded; state the format, or list only the codes that matter in ON_WARNING",
            ),
        })
    }

    /// Adds the notes of [`Settled::apply`](crate::dialect::Settled::apply), and then acts like [`Self::check_warnings`]. A header
    /// that the export has settled is no question.
    pub fn check_with(&mut self, settled: &[Note]) -> Result<()> {
        let (of_header, others): (Vec<_>, Vec<_>) =
            settled.iter().cloned().partition(|note| note.diagnostic.code == Code::HEADER_GUESS);
        self.notes.extend(others);
        self.check_warnings()?;
        self.notes.extend(of_header);
        Ok(())
    }

    /// Selects the first `fields` of the first `rows` of some of the files, as text.
    pub fn first_rows_query(&self, files: &Files, fields: usize, rows: usize) -> String {
        let (location, pattern) = files.location_and_pattern();
        let pattern =
            pattern.map(|pattern| format!(", PATTERN => {}", literal(&pattern))).unwrap_or_default();
        let fields: Vec<String> = (1..=fields).map(|position| format!("${position}")).collect();
        let format = self.format.in_sql();
        format!(
            "SELECT {} FROM {} (FILE_FORMAT => ({format}){pattern}) LIMIT {rows}",
            fields.join(", "),
            literal(&location)
        )
    }
}
