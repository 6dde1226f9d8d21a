//! Recovers diagnostics from the texts of releases up to 0.3.0, which sent and stored none. Those texts are frozen.
//!
//! Call it only where such a text arrives: from state that was written below [`LEVEL`](super::LEVEL).

use super::{Code, Diagnostic, Note};
use crate::{Error, ErrorKind};

/// Adds the diagnostic that the text implies, unless the error has one.
pub fn error(error: Error) -> Error {
    if error.diagnostic().is_some() {
        return error;
    }
    let text = error.message_with_context();
    let place = file_and_rest(&text);
    let code = code_of(error.kind(), &text).or(place.map(|_| Code::FILE_ERROR));
    let Some(mut found) = code.map(Diagnostic::from) else { return error };
    if let Some((file, rest)) = place {
        let line = ["', line ", "', row "]
            .iter()
            .find_map(|unit| rest.strip_prefix(unit)?.split_once(':')?.0.parse().ok());
        found = Diagnostic { line, ..found.with_file(file) };
    }
    if found.code == Code::INVALID_VALUE {
        found.value = between(&text, "invalid value '", "' for ").map(str::to_owned);
        found.column = between(&text, "' for column ", "): ").and_then(column_name).map(str::to_owned);
        found.option = text.split_once("): ").and_then(|(_, reason)| first_option(reason));
    } else if error.is_retryable() {
        let bucket = ["bucket '", "container '"].iter().find_map(|start| between(&text, start, "' at "));
        found.value = between(&text, "writing data file '", "'").or(bucket).map(str::to_owned);
    }
    error.diagnosed(found)
}

/// The note of a job with this text.
pub fn note(text: &str) -> Note {
    let phrases = [
        ("no file matches '", Code::NO_MATCHING_FILE),
        (" not loaded yet because ", Code::NOT_READY),
        (" skipped, although changed ", Code::CHANGED_FILE),
        (" counted as new, although ", Code::POSSIBLE_DUPLICATE),
        ("PURGE could not delete ", Code::PURGE_REFUSED),
    ];
    let code = phrases.into_iter().find(|(phrase, _)| text.contains(phrase)).unwrap_or_default().1;
    Note::new(Diagnostic { option: first_option(text), ..code.into() }, text)
}

fn code_of(kind: ErrorKind, text: &str) -> Option<Code> {
    let is_about = |object: &str| text.starts_with(object);
    Some(match kind {
        ErrorKind::NotFound if is_about("table ") || is_about("view ") => Code::MISSING_TABLE,
        ErrorKind::NotFound if is_about("database ") => Code::MISSING_DATABASE,
        ErrorKind::NotFound if is_about("catalog ") => Code::MISSING_CATALOG,
        ErrorKind::NotFound if is_about("stage ") => Code::MISSING_STAGE,
        ErrorKind::NotFound if is_about("transaction ") => Code::MISSING_TRANSACTION,
        ErrorKind::NotFound if is_about("file format ") => Code::MISSING_FILE_FORMAT,
        ErrorKind::NotFound if is_about("bucket ") || is_about("container ") => Code::MISSING_BUCKET,
        ErrorKind::NotFound if is_about("no file") => Code::NO_MATCHING_FILE,
        ErrorKind::NotFound if text.contains("file '") => Code::MISSING_FILE,
        ErrorKind::AlreadyExists if is_about("table ") || is_about("view ") => Code::EXISTING_TABLE,
        ErrorKind::AlreadyExists if is_about("database ") => Code::EXISTING_DATABASE,
        ErrorKind::Unsupported if text.contains(" is new in Stevedore ") => Code::FEATURE_LEVEL,
        ErrorKind::InvalidInput if text.ends_with(", and ON_CHANGE is ERROR") => Code::CHANGED_FILE,
        ErrorKind::BadData if text.contains("invalid value '") => Code::INVALID_VALUE,
        _ if text.contains("writing data file '") => Code::UPLOAD_FAILURE,
        ErrorKind::Storage | ErrorKind::Unavailable if text.contains("' at ") => Code::STORE_FAILURE,
        _ => return None,
    })
}

/// The source file at the start of a message, and the text from its closing quote on.
fn file_and_rest(text: &str) -> Option<(&str, &str)> {
    const ENDINGS: [&str; 6] = ["': ", "', ", "' failed ", "' has ", "' does not ", "' shares "];
    let rest = text.trim_start_matches("loading ").strip_prefix("file '")?;
    ENDINGS.iter().filter_map(|ending| rest.find(ending)).min().map(|end| rest.split_at(end))
}

/// The name in `2 (unit price DECIMAL(5, 2)`.
fn column_name(target: &str) -> Option<&str> {
    let (_, column) = target.split_once(" (")?;
    let mut splits = column.match_indices(' ').map(|(at, _)| column.split_at(at));
    Some(splits.find(|(_, ty)| crate::sql_type::SqlType::parse(ty.trim_start()).is_ok())?.0)
}

fn first_option(text: &str) -> Option<String> {
    let (before, after) = text.split_once(" = ")?;
    let name = before.rsplit(|c: char| !c.is_ascii_uppercase() && c != '_').next()?;
    (!name.is_empty()).then(|| format!("{name} = {}", after.split(' ').next().unwrap_or_default()))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_error_yields_all_fields() {
        let text = "file 'users' ids.csv', line 2: invalid value '1,5' for column 2 (unit price DECIMAL(5, 2)): invalid digit; use DECIMAL_SEPARATOR = ','";
        let expected = Diagnostic::from(Code::INVALID_VALUE)
            .with_file("users' ids.csv")
            .with_line(2)
            .with_column("unit price")
            .with_value("1,5")
            .with_option("DECIMAL_SEPARATOR = ','");
        assert_eq!(error(Error::bad_data(text)).diagnostic(), Some(&expected));
    }

    #[test]
    fn only_a_source_file_at_the_start_counts() {
        assert_eq!(
            error(Error::storage("loading file 'a.csv' failed 5 times: file 'a.csv': timeout")).file(),
            Some("a.csv")
        );
        assert_eq!(error(Error::storage("writing data file 'x.parquet': disk full")).file(), None);
    }
}
