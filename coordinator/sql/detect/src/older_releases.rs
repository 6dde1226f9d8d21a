//! Recovers the codes and fields of `infer_format` from the text that workers up to 0.3.0 return.

use std::sync::LazyLock;

use regex::Regex;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};

static OPTION: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"\b[A-Z_]{4,} = (?:'(?:[^'\\]|\\.|'')*'|\(.*?\)|\w+)").ok());

pub(crate) fn diagnostics(reasons: &str, notes: &str, problem: &str) -> Vec<Note> {
    let required = reasons.split("the values require ").skip(1).filter_map(|rest| rest.split(';').next());
    let mut all: Vec<Note> = required.map(|text| note(Code::REQUIRED_OPTION, text, None)).collect();
    all.extend((!problem.is_empty()).then(|| note(Code::NOT_TABULAR, problem, problem.split("; ").next())));
    all.extend(notes.lines().map(|text| note(code_of(text), text, text.split('\'').nth(1))));
    all
}

fn code_of(text: &str) -> Code {
    let phrases = [
        ("only sheet ", Code::OTHER_SHEETS),
        ("if it is a total, use ", Code::POSSIBLE_TOTAL),
        ("as text because of", Code::TEXT_BECAUSE_OF_VALUE),
        ("' is read as NULL", Code::NULL_MARKER),
        ("stay text; DATE_ORDER", Code::AMBIGUOUS_DATES),
        ("stay text; DECIMAL_SEPARATOR", Code::AMBIGUOUS_NUMBERS),
        ("RECORD_PATH", Code::RECORD_PATH),
        ("ROW_TAG", Code::RECORD_PATH),
    ];
    phrases.into_iter().find(|(phrase, _)| text.contains(phrase)).map_or(Code::FORMAT_GUESS, |(_, code)| code)
}

fn note(code: Code, text: &str, value: Option<&str>) -> Note {
    let options: Vec<&str> =
        OPTION.iter().flat_map(|option| option.find_iter(text)).map(|found| found.as_str()).collect();
    let option = (!options.is_empty()).then(|| options.join("\n"));
    Note::new(Diagnostic { value: value.map(str::to_owned), option, ..code.into() }, text)
}
