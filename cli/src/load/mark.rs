//! The SQL comment that distinguishes different requests with the same idempotency key. The statement cannot, because stage names
//! differ on every run.
//!
//! Keys outlive upgrades, so the hashed text is frozen. A new option may only append to it, and only if it is set.

use sha2::{Digest, Sha256};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::OnWarning;

use super::{KeyOptions, Load};

pub(super) fn of_load(load: &Load) -> String {
    with_on_change(load, load.on_change)
}

/// Whether the statement of a job is that of this load.
pub(super) fn matches(statement: &str, load: &Load, is_keyed: bool) -> bool {
    let mut modes = vec![load.on_change];
    // Up to 0.7.0, a load without the flag recorded no mode, or SKIP for a keyed table.
    if load.on_change == Some(OnChange::Error) {
        modes.extend([None, is_keyed.then_some(OnChange::Skip)]);
    }
    modes.into_iter().any(|mode| statement.starts_with(with_on_change(load, mode).trim_end()))
}

fn with_on_change(load: &Load, on_change: Option<OnChange>) -> String {
    let digest = hex::encode(&Sha256::digest(hashed_text(load, on_change))[..8]);
    format!("/* stevedore load {digest} */ ")
}

fn hashed_text(load: &Load, on_change: Option<OnChange>) -> String {
    // Lists every field, so that a new one must be considered here.
    let Load {
        sources,
        name,
        table,
        database,
        format,
        format_options,
        header,
        create,
        partition_by,
        on_error,
        connection,
        idempotency_key,
        dry_run: _,
        on_change: _,
        force,
        rejects,
        types,
        exclude,
        content_ids,
        on_warning,
        rescued_data_column,
        allow_unrelated_files,
        key,
        transaction,
        shorthands,
        evolve,
        replace,
        sorts_last,
        flatten,
        columns,
    } = load;
    let mut parts = vec![format!(
        "sources: {sources:?}, name: {name:?}, table: {table:?}, database: {database:?}, format: {format:?}, \
         format_options: {format_options:?}, header: {header:?}, create: {create}, partition_by: {partition_by:?}, \
         on_error: {on_error:?}, connection: {connection:?}, idempotency_key: {idempotency_key:?}, dry_run: false"
    )];
    if on_change.is_some() || *force || rejects.is_some() {
        parts.push(format!("on_change: {on_change:?}, force: {force}, rejects: {rejects:?}"));
    }
    if !types.is_empty() || !exclude.is_empty() {
        parts.push(format!("types: {types:?}, exclude: {exclude:?}"));
    }
    if !content_ids.is_empty() {
        parts.push(format!("content_ids: {content_ids:?}"));
    }
    if on_warning.is_some() || rescued_data_column.is_some() || *allow_unrelated_files {
        let on_warning = on_warning.as_ref().map_or("None".to_owned(), on_warning_text);
        parts.push(format!(
            "on_warning: {on_warning}, rescued_data_column: {rescued_data_column:?}, \
             allow_unrelated_files: {allow_unrelated_files}"
        ));
    }
    if let Some(KeyOptions { key, sequence_by, delete_when, with_ties }) = key {
        parts.push(format!(
            "key: Some(KeyOptions {{ key: {key:?}, sequence_by: {sequence_by:?}, delete_when: {delete_when:?}, \
             with_ties: {with_ties} }})"
        ));
    }
    if transaction.is_some() {
        parts.push(format!("transaction: {transaction:?}"));
    }
    if shorthands.strict || *evolve {
        parts.push(format!("strict: {}, evolve: {evolve}", shorthands.strict));
    }
    if *replace || *sorts_last {
        parts.push(format!("replace: {replace}, sorts_last: {sorts_last}"));
    }
    if shorthands.edition.is_some() {
        parts.push("edition: Some(Second)".to_owned());
    }
    if *flatten {
        parts.push("flatten: true".to_owned());
    }
    if !columns.is_empty() {
        parts.push(format!("columns: {columns:?}"));
    }
    format!("Load {{ {} }}", parts.join(", "))
}

fn on_warning_text(rule: &OnWarning) -> String {
    let mut text = format!("action: {:?}, codes: {}", rule.action, codes_text(&rule.codes));
    if !rule.except.is_empty() {
        text += &format!(", except: {}, is_strict: false, harmless: []", codes_text(&rule.except));
    }
    format!("Some(OnWarning {{ {text} }})")
}

fn codes_text(codes: &[Code]) -> String {
    let codes: Vec<String> = codes.iter().map(|code| format!("Code({:?})", code.as_str())).collect();
    format!("[{}]", codes.join(", "))
}

#[cfg(test)]
mod tests {
    use stevedore_detect::plan::Shorthands;
    use stevedore_types::file_format::FormatKind;
    use stevedore_types::load_rules::WarningAction;

    use super::*;
    use stevedore_detect::Header;

    fn plain() -> Load {
        Load { table: "t".to_owned(), ..Load::default() }
    }

    #[test]
    fn an_idempotency_key_of_a_released_version_still_matches() {
        let released = "/* stevedore load 31b488a266b080e3 */ COPY INTO t";
        assert!(matches(released, &plain(), false));
        assert!(matches(released, &Load { on_change: Some(OnChange::Error), ..plain() }, false));
        assert!(!matches(released, &Load { on_change: Some(OnChange::Append), ..plain() }, false));
        assert!(!matches(released, &Load { force: true, ..plain() }, false));
    }

    #[test]
    fn the_hashed_text_is_frozen() {
        let load = Load {
            format: Some(FormatKind::Csv),
            header: Header::Yes,
            on_warning: Some(OnWarning {
                action: WarningAction::Abort,
                except: vec![Code::EMPTY_FILE],
                ..OnWarning::default()
            }),
            key: Some(KeyOptions { key: vec!["id".to_owned()], ..KeyOptions::default() }),
            shorthands: Shorthands { strict: true, edition: Some(2) },
            ..plain()
        };
        let expected = "Load { sources: [], name: None, table: \"t\", database: None, format: Some(Csv), format_options: None, \
            header: Yes, create: false, partition_by: None, on_error: None, connection: None, idempotency_key: None, \
            dry_run: false, on_change: Some(Error), force: false, rejects: None, on_warning: Some(OnWarning { action: Abort, \
            codes: [], except: [Code(\"empty_file\")], is_strict: false, harmless: [] }), rescued_data_column: None, \
            allow_unrelated_files: false, key: Some(KeyOptions { key: [\"id\"], sequence_by: [], delete_when: None, \
            with_ties: false }), strict: true, evolve: false, edition: Some(Second) }";
        assert_eq!(hashed_text(&load, Some(OnChange::Error)), expected);
    }
}
