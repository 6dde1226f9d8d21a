//! Recovers facts from the text of older releases: the description of a table up to 0.6.0, and the codes and fields of `infer_format`
//! up to 0.3.0.

use std::sync::LazyLock;

use regex::Regex;
use stevedore_parser::Statement;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::schema::Column;

use crate::plan::{Rows, read_column};
use crate::table::{TableDescription, TableKey};

static OPTION: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"\b[A-Z_]{4,} = (?:'(?:[^'\\]|\\.|'')*'|\(.*?\)|\w+)").ok());

/// Takes the results of DESC TABLE and SHOW CREATE TABLE.
pub fn table_from_rows(described: &Rows, shown: &Rows) -> Result<TableDescription> {
    let mut columns = Vec::new();
    for row in described {
        let mut column = read_column(row)?;
        if let [_, _, nullable, default, ..] = row.as_slice() {
            column.nullable = nullable != "NO";
            column.default = Some(default.clone()).filter(|default| default != "NULL");
        }
        columns.push(column);
    }
    Ok(read_table(columns, &shown.concat().pop().unwrap_or_default()))
}

/// A view, or a definition that cannot be parsed, has no options.
pub(crate) fn read_table(columns: Vec<Column>, definition: &str) -> TableDescription {
    let mut table = TableDescription { columns, ..TableDescription::default() };
    match stevedore_parser::parse(definition) {
        Ok(Statement::CreateTable(create)) => table.options = create.table_options().into_iter().collect(),
        Ok(statement) => table.key = TableKey::from_statement(statement),
        Err(_) => {}
    }
    table
}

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
