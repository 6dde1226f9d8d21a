//! `--json`: the result of a command as one JSON object on standard output, printed when the command ends, even if it fails.
//!
//! A process runs one command, so the object is global. Without `begin`, the other functions record and print nothing.

use std::cell::RefCell;
use std::io::Write;

use parking_lot::Mutex;
use serde_json::{Value, json};
use stevedore_types::Error;
use stevedore_types::diagnostic::{Diagnostic, Note};

static RESULT: Mutex<Option<Value>> = Mutex::new(None);

tokio::task_local! {
    static PART: RefCell<Value>;
}

/// `fields` is an object with the initial value of each of the command's own fields.
pub(crate) fn begin(mut fields: Value) {
    fields["warnings"] = json!([]);
    *RESULT.lock() = Some(fields);
}

/// Runs a part of the command with an object of its own, and returns that object. Several parts may run at the same time.
pub(crate) async fn capture<T>(mut fields: Value, part: impl Future<Output = T>) -> (T, Value) {
    if !is_enabled() {
        return (part.await, Value::Null);
    }
    fields["warnings"] = json!([]);
    PART.scope(RefCell::new(fields), async { (part.await, PART.with(RefCell::take)) }).await
}

pub(crate) fn is_enabled() -> bool {
    RESULT.lock().is_some()
}

/// Changes the object of the current part, or else that of the command.
fn edit(change: impl FnOnce(&mut Value)) {
    if PART.try_with(|_| ()).is_ok() {
        PART.with(|part| change(&mut part.borrow_mut()));
    } else if let Some(result) = RESULT.lock().as_mut() {
        change(result);
    }
}

pub(crate) fn set(field: &str, value: impl Into<Value>) {
    edit(|result| result[field] = value.into());
}

/// Appends to an array that was passed to [`begin`].
pub(crate) fn push(field: &str, item: Value) {
    edit(|result| {
        if let Some(items) = result[field].as_array_mut() {
            items.push(item);
        }
    });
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
