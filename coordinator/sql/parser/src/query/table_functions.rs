//! Validates the arguments of table functions.
//!
//! Takes a call with constant arguments and returns an error if they are invalid. The code that evaluates the call can then
//! rely on them.

use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use crate::ast::FunctionArg;

type Arguments = [(Option<String>, FunctionArg)];

/// The type of an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holds {
    Text,
    /// `[database.]table`.
    Table,
    /// `[database.]stream`.
    Stream,
    Pipe,
    /// `@stage/path`.
    Stage,
    /// `@stage/path` or a URL.
    Location,
    Pattern,
    /// A positive integer.
    Count,
    /// TRUE or FALSE.
    Bool,
}

struct Signature {
    /// Argument names and types. The first is required.
    arguments: &'static [(&'static str, Holds)],
    /// Whether the first argument may be positional.
    allows_positional: bool,
    /// An example call.
    example: &'static str,
}

fn signature(function: &str) -> Signature {
    match function {
        "infer_schema" => Signature {
            arguments: &[
                ("location", Holds::Location),
                ("pattern", Holds::Pattern),
                ("file_format", Holds::Text),
                ("connection", Holds::Text),
                ("max_records_per_file", Holds::Count),
                ("max_file_count", Holds::Count),
                ("hive_partitioning", Holds::Bool),
            ],
            allows_positional: false,
            example: "infer_schema(location => '@stage/path', pattern => '…', file_format => '…', \
                      max_records_per_file => 1000, max_file_count => 10)",
        },
        "infer_format" => Signature {
            arguments: &[
                ("location", Holds::Location),
                ("pattern", Holds::Pattern),
                ("file_format", Holds::Text),
                ("connection", Holds::Text),
                ("max_file_count", Holds::Count),
            ],
            allows_positional: false,
            example: "infer_format(location => '@stage/path', pattern => '…', file_format => '…', max_file_count => 4)",
        },
        "plan_load" => Signature {
            arguments: &[
                ("location", Holds::Stage),
                ("table_name", Holds::Table),
                ("pattern", Holds::Pattern),
                ("files", Holds::Text),
                ("file_type", Holds::Text),
                ("file_format", Holds::Text),
                ("has_header", Holds::Bool),
                ("columns", Holds::Text),
                ("types", Holds::Text),
                ("partition_by", Holds::Text),
                ("on_error", Holds::Text),
                ("on_change", Holds::Text),
                ("rejects", Holds::Table),
                ("force", Holds::Bool),
                ("new_table", Holds::Bool),
                ("strict", Holds::Bool),
                ("evolve", Holds::Bool),
                ("flatten", Holds::Bool),
                ("edition", Holds::Count),
                ("all_records", Holds::Bool),
                ("max_file_count", Holds::Count),
                ("client", Holds::Text),
            ],
            allows_positional: false,
            example: "plan_load(location => '@stage/path', table_name => 't', pattern => '…', file_format => '…')",
        },
        "inspect_parquet" => Signature {
            arguments: &[("location", Holds::Location), ("connection", Holds::Text)],
            allows_positional: true,
            example: "inspect_parquet('@stage/file.parquet')",
        },
        "copy_history" => Signature {
            arguments: &[("table_name", Holds::Table), ("result_limit", Holds::Count)],
            allows_positional: true,
            example: "copy_history('t') or copy_history('database.t', result_limit => 1000)",
        },
        "system.snapshots" => Signature {
            arguments: &[("table_name", Holds::Table), ("result_limit", Holds::Count)],
            allows_positional: true,
            example: "system.snapshots('t') or system.snapshots('database.t', result_limit => 1000)",
        },
        "stream_status" => Signature {
            arguments: &[("stream_name", Holds::Stream)],
            allows_positional: true,
            example: "stream_status('s') or stream_status('database.s')",
        },
        "system$pipe_status" => Signature {
            arguments: &[("pipe_name", Holds::Pipe)],
            allows_positional: true,
            example: "SYSTEM$PIPE_STATUS('p')",
        },
        _ => Signature {
            arguments: &[("location", Holds::Stage), ("pattern", Holds::Pattern)],
            allows_positional: false,
            example: "list_stage(location => '@stage/path', pattern => '…')",
        },
    }
}

/// Checks the arguments of a call.
///
/// # Errors
/// Invalid input that names the function, the argument and what is allowed.
pub(super) fn check(function: &str, arguments: &Arguments) -> Result<()> {
    if function == "task_history" {
        return check_task_history(arguments);
    }
    let signature = signature(function);
    let first = signature.arguments.first().map_or("location", |(name, _)| *name);
    let mut has_first = false;
    for (index, (name, value)) in arguments.iter().enumerate() {
        let name = match name.as_deref() {
            Some(name) => name,
            None if signature.allows_positional && index == 0 => first,
            None if signature.allows_positional => {
                let what = match first {
                    "location" => "file",
                    "stream_name" => "stream",
                    "pipe_name" => "pipe",
                    _ => "table",
                };
                return Err(Error::invalid(format!("{function} takes one {what}"))
                    .hint(format!("write {}", signature.example)));
            }
            None => {
                return Err(Error::invalid(format!("{function} takes its arguments by name"))
                    .hint(format!("write {}", signature.example)));
            }
        };
        let Some((_, holds)) = signature.arguments.iter().find(|(known, _)| *known == name) else {
            return Err(Error::invalid(format!("{function} has no argument {name}"))
                .hint(format!("allowed: {}", signature.example)));
        };
        if name == first && std::mem::replace(&mut has_first, true) {
            return Err(Error::invalid(format!("argument {name} of {function} is given twice")));
        }
        check_value(function, name, value, *holds, &signature)?;
    }
    if has_first {
        return Ok(());
    }
    let needed = match first {
        "location" => "location => '@stage/path'",
        "stream_name" => "the name of a stream",
        "pipe_name" => "the name of a pipe",
        _ => "the name of a table",
    };
    Err(Error::invalid(format!("{function} needs {needed}")).hint(format!("write {}", signature.example)))
}

/// All arguments of `task_history` are optional, and two may be positional.
fn check_task_history(arguments: &Arguments) -> Result<()> {
    const EXAMPLE: &str = "task_history(scheduled_time_range_start => '…', scheduled_time_range_end => '…', \
                           result_limit => 100, task_name => '…', error_only => true, root_task_id => '…') or \
                           task_history('name', 100)";
    for (index, (name, value)) in arguments.iter().enumerate() {
        let name = match (name.as_deref(), index) {
            (Some(name), _) => name,
            (None, 0) => "task_name",
            (None, 1) => "result_limit",
            (None, _) => {
                return Err(Error::invalid("task_history takes at most two positional arguments")
                    .hint(format!("write {EXAMPLE}")));
            }
        };
        let wrong = |what: &str| Err(Error::invalid(format!("{name} of task_history must be {what}")));
        match name {
            "scheduled_time_range_start" | "scheduled_time_range_end" => {
                if !matches!(value, FunctionArg::Text(_) | FunctionArg::Time(_)) {
                    return wrong("a time, as a string or an expression");
                }
            }
            "task_name" => {
                if value.text().is_none() {
                    return wrong("a string");
                }
            }
            "root_task_id" => {
                if !matches!(value, FunctionArg::Text(_) | FunctionArg::Number(_)) {
                    return wrong("the id of a task");
                }
            }
            "result_limit" => {
                if !matches!(value.count(), Some(1..=10_000)) {
                    return wrong("an integer from 1 to 10000");
                }
            }
            "error_only" => {
                if !matches!(value, FunctionArg::Bool(_)) {
                    return wrong("TRUE or FALSE");
                }
            }
            _ => {
                return Err(Error::invalid(format!("task_history has no argument {name}"))
                    .hint(format!("allowed: {EXAMPLE}")));
            }
        }
    }
    Ok(())
}

/// Double-quotes a part of a name, unless it is already quoted.
fn in_quotes(part: &str) -> String {
    match part.starts_with('"') && part.ends_with('"') {
        true => part.to_owned(),
        false => crate::quote::name(part),
    }
}

fn check_value(
    function: &str,
    name: &str,
    value: &FunctionArg,
    holds: Holds,
    signature: &Signature,
) -> Result<()> {
    if holds == Holds::Count {
        return match value.count() {
            Some(1..) => Ok(()),
            _ => Err(Error::invalid(format!("{name} of {function} must be a positive integer"))),
        };
    }
    if holds == Holds::Bool {
        return match value {
            FunctionArg::Bool(_) => Ok(()),
            _ => Err(Error::invalid(format!("{name} of {function} must be TRUE or FALSE"))),
        };
    }
    let text =
        value.text().ok_or_else(|| Error::invalid(format!("{name} of {function} must be a string")))?;
    match holds {
        Holds::Table | Holds::Stream => {
            let what = if holds == Holds::Table { "table" } else { "stream" };
            crate::parse_table_name(text).map(|_| ()).map_err(|e| {
                let parts: Vec<String> = text.splitn(2, '.').map(in_quotes).collect();
                Error::invalid(format!("{name} of {function} is not a valid {what} name: {}", e.message()))
                    .hint(format!(
                        "put names with special characters in double quotes, as in {}",
                        crate::quote::literal(&parts.join("."))
                    ))
            })
        }
        Holds::Pipe if crate::parse_table_name(text).is_ok_and(|name| name.database.is_none()) => Ok(()),
        Holds::Pipe => Err(Error::invalid(format!("{name} of {function} is not a valid pipe name"))
            .hint("a pipe has no database; put a name with special characters in double quotes")),
        Holds::Pattern => crate::pattern::check(text),
        Holds::Stage | Holds::Location if crate::lexer::at_of_string(text).is_some() => Ok(()),
        Holds::Location if text.contains("://") => StoreKind::of_uri(text).map(|_| ()),
        Holds::Stage | Holds::Location => {
            Err(Error::invalid(format!("{function} needs location => '@stage/path', not '{text}'"))
                .hint(format!("write {}", signature.example)))
        }
        Holds::Text | Holds::Count | Holds::Bool => Ok(()),
    }
}
