//! The legacy encoding of an export. A few words do not show it: `Manhã` in windows-1252 is `Manhă` in windows-1250.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::remedy;

use super::{Evidence, FormatOptions, MAJORITY, Notation, Settled, majority};

const OPTION: &str = "ENCODING";
const UTF_8: &str = "'UTF-8'";

/// The values are SQL.
#[derive(Debug)]
pub(super) struct SharedEncoding {
    /// For the tables that are not UTF-8.
    legacy: Option<String>,
    /// Whether some table has enough text to prove it.
    is_proven: bool,
    /// Whether it also applies to tables that are ASCII so far.
    is_for_ascii: bool,
}

impl SharedEncoding {
    pub(super) fn of(tables: &[Evidence<'_>], notation: Notation) -> Self {
        let proven = || tables.iter().filter_map(|table| table.proven(OPTION));
        let by_proof = majority(proven().filter(|encoding| *encoding != UTF_8), 2);
        let by_guess = || majority(tables.iter().filter_map(|table| table.detected(OPTION)), 2);
        let is_usual = by_proof.is_some() && majority(proven(), MAJORITY) == by_proof;
        Self {
            legacy: by_proof
                .or_else(by_guess)
                .filter(|encoding| !encoding.contains("UTF"))
                .map(str::to_owned),
            is_proven: by_proof.is_some(),
            is_for_ascii: is_usual && notation == Notation::OfExport,
        }
    }

    pub(super) fn add_to(&self, settled: &mut Settled, own: &Evidence<'_>, stated: Option<&FormatOptions>) {
        let Some(shared) = self.legacy.as_deref() else { return };
        if own.proven(OPTION).is_some()
            || own.is_sheet()
            || stated.is_some_and(|stated| stated.has_option(OPTION))
        {
            return;
        }
        match own.detected(OPTION) {
            None if !self.is_for_ascii => return,
            Some(guess) if guess == shared && !self.is_proven => return,
            Some(guess) if guess != shared => {
                let text = remedy!(
                    "the encoding is assumed to be {}, as in the other tables; if letters are wrong, use `ENCODING = {}`",
                    shared,
                    guess
                );
                let code = if self.is_proven { Code::FORMAT_GUESS } else { Code::LAYOUT_GUESS };
                settled.notes.push(Note::suggesting(code, text));
            }
            _ => {}
        }
        let kind = stated.map_or(own.kind(), |stated| stated.kind);
        let format = settled.format.take().unwrap_or(FormatOptions::of_kind(kind));
        settled.format = Some(format.or(OPTION, shared));
    }
}
