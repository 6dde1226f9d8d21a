//! `--json`: the result of a command as one JSON object on standard output, printed when the command ends, even if it fails.
//!
//! A process runs one command, so the object is global. Without `begin`, the other functions record and print nothing.

use std::io::Write;

use parking_lot::Mutex;
use serde_json::{Value, json};
use stevedore_types::Error;
use stevedore_types::diagnostic::{Diagnostic, Note};

static RESULT: Mutex<Option<Value>> = Mutex::new(None);

/// `fields` is an object with the initial value of each of the command's own fields.
pub(crate) fn begin(mut fields: Value) {
    fields["warnings"] = json!([]);
    *RESULT.lock() = Some(fields);
}

/// Runs a part of the command with an object of its own, and returns that object.
pub(crate) async fn capture<T>(fields: Value, part: impl Future<Output = T>) -> (T, Value) {
    let outer = RESULT.lock().take();
    if outer.is_some() {
        begin(fields);
    }
    let output = part.await;
    let captured = std::mem::replace(&mut *RESULT.lock(), outer);
    (output, captured.unwrap_or_default())
}

pub(crate) fn is_enabled() -> bool {
    RESULT.lock().is_some()
}

pub(crate) fn set(field: &str, value: impl Into<Value>) {
    if let Some(result) = RESULT.lock().as_mut() {
        result[field] = value.into();
    }
}

/// Appends to an array that was passed to [`begin`].
pub(crate) fn push(field: &str, item: Value) {
    if let Some(items) = RESULT.lock().as_mut().and_then(|result| result[field].as_array_mut()) {
        items.push(item);
    }
}

pub(crate) fn warn(note: &Note) {
    push("warnings", diagnosed(&note.text, &note.diagnostic));
    if is_warning(note) {
        push("warning_codes", note.diagnostic.code.as_str().into());
    }
}

fn is_warning(note: &Note) -> bool {
    let code = &note.diagnostic.code;
    !code.as_str().is_empty() && code.is_warning()
}

/// What precedes a note on standard error.
pub(crate) fn label(note: &Note) -> String {
    if is_warning(note) { format!("warning[{}]", note.diagnostic.code.as_str()) } else { "note".to_owned() }
}

pub(crate) fn set_outcome(result: &mut Value, error: Option<&Error>) {
    result["ok"] = error.is_none().into();
    result["error"] = error.map(error_object).into();
}

pub fn finish(error: Option<&Error>) {
    let Some(mut result) = RESULT.lock().take() else { return };
    set_outcome(&mut result, error);
    // A closed pipe must not change the exit code.
    let _ = writeln!(std::io::stdout(), "{result}");
}

pub(crate) fn error_object(error: &Error) -> Value {
    let mut object =
        diagnosed(&error.message_with_context(), &error.diagnostic().cloned().unwrap_or_default());
    object["kind"] = error.kind().as_str().into();
    object["hint"] = error.hint_text().into();
    object["retryable"] = error.is_retryable().into();
    object
}

fn diagnosed(message: &str, diagnostic: &Diagnostic) -> Value {
    let Diagnostic { code, file, line, column, value, .. } = diagnostic;
    let code = Some(code.as_str()).filter(|code| !code.is_empty());
    json!({ "code": code, "message": message, "file": file, "line": line, "column": column, "value": value })
}
