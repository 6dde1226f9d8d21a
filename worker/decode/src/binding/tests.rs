#![allow(clippy::unwrap_used)]

use std::collections::HashMap;
use std::sync::Arc;

use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::load_rules::{LoadRules, WarningAction};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;

use super::mismatch::Mismatch;
use super::*;
use crate::spec::OutputColumn;

/// A load into `(id NOT NULL, net ALIASES ('Net EUR'), unit DEFAULT 1, seen DEFAULT now())` that adds the `new` columns.
fn spec(kind: FormatKind, new: &[&str]) -> DecodeSpec {
    let declared = [("id", None), ("net", None), ("unit", Some("1")), ("seen", Some("now()"))];
    let column = |(name, default): (&str, Option<&str>)| Column {
        id: 0,
        name: name.to_owned(),
        ty: SqlType::Int64,
        nullable: name != "id",
        default: default.map(str::to_owned),
        comment: None,
    };
    let table = TableSchema {
        columns: declared.into_iter().chain(new.iter().map(|name| (*name, None))).map(column).collect(),
    };
    let outputs = table.columns.iter().map(|column| OutputColumn {
        name: column.name.clone(),
        ty: None,
        source: ColumnSource::Name(column.name.clone()),
        nullable: column.nullable,
        has_default: column.default.is_some(),
    });
    let mut rules = LoadRules { only_declared_defaults: true, ..LoadRules::default() };
    rules.aliases.set("net", vec!["Net EUR".to_owned()]);
    let new: Vec<String> = new.iter().map(|name| (*name).to_owned()).collect();
    let contract =
        Arc::new(Contract::new("db.t", &table, &HashMap::new(), &new, rules, &|sql| sql == "now()"));
    let mut format = FileFormat::defaults(kind);
    if kind.is_json() {
        // As in a table that evolves.
        format.missing_field_as = stevedore_types::file_format::MissingFieldAs::FieldDefault;
    }
    DecodeSpec { contract, of_table: true, ..DecodeSpec::new(format, outputs.collect()) }
}

fn mismatches(header: &str, spec: &DecodeSpec) -> Result<Vec<Mismatch>> {
    let fields: Vec<&str> = header.split(',').collect();
    let binding = Binding::new(&fields, &NameIndex::new(fields.iter().copied()), spec)?;
    Ok(binding.unbound(&fields, spec).mismatches(spec))
}

#[test]
fn only_doubtful_files_have_a_mismatch() {
    use FormatKind::{Csv, Ndjson};
    for (kind, new, header, expected) in [
        (Csv, &[][..], "NET,Id", ""),
        (Csv, &[], "id,net eur", ""),
        (Csv, &[], "id", "missing_columns"),
        (Ndjson, &[], "id", ""),
        (Csv, &[], "id,net,unit,x", "unmatched_fields"),
        (Csv, &[], "id,net,unit,Net EUR", "unmatched_fields"),
        (Csv, &[], "id,net,units", "probable_rename"),
        (Ndjson, &["x"], "id,unit,x", "probable_rename"),
        (Csv, &["x", "y"], "id,net,unit,x", ""),
        (Csv, &["x", "y"], "id,net,unit,y", "probable_rename"),
    ] {
        let spec = spec(kind, new);
        let first = mismatches(header, &spec).unwrap().first().map(|found| found.note(&spec).diagnostic.code);
        assert_eq!(first.unwrap_or_default().as_str(), expected, "{kind} {header}");
    }
}

#[test]
fn the_remedy_pairs_similar_names_and_keeps_earlier_aliases() {
    let spec = spec(FormatKind::Csv, &[]);
    let text = mismatches("id,colour,Netto", &spec).unwrap()[0].note(&spec).text;
    assert!(text.contains("run ALTER TABLE db.t MODIFY COLUMN net ALIASES ('Net EUR', 'Netto');"), "{text}");
    let error = mismatches("Order ID,net", &spec).unwrap_err().to_string();
    assert!(error.contains("MODIFY COLUMN id ALIASES ('Order ID')"), "{error}");
}

#[test]
fn a_field_is_misplaced_only_if_its_column_takes_another() {
    let selection = Selection { positions: vec![("net".to_owned(), 0)], ..Selection::default() };
    let headers = [["Net", "tax"], ["a", "b"], ["tax", "NET"]];
    assert_eq!(headers.map(|fields| selection.misplaced_field(&fields).is_some()), [false, false, true]);
}

#[test]
fn an_accepted_unknown_field_does_not_rename_a_column_with_a_default() {
    let mut spec = spec(FormatKind::Csv, &[]);
    let except = &mut Arc::make_mut(&mut spec.contract).rules.on_warning.except;
    except.push(stevedore_types::diagnostic::Code::UNMATCHED_FIELDS);
    assert_eq!(mismatches("id,net,junk", &spec).unwrap(), [Mismatch::UnknownFields(vec!["junk".to_owned()])]);
    assert!(matches!(mismatches("id,junk", &spec).unwrap()[0], Mismatch::ProbableRename { .. }));
}

#[test]
fn no_alias_is_proposed_for_a_misread_name() {
    let spec = spec(FormatKind::Csv, &[]);
    for (header, remedy) in [("id,n\u{fffd}t", "ENCODING"), ("id,<HTML>", "error page")] {
        let text = mismatches(header, &spec).unwrap()[0].note(&spec).text;
        assert!(text.contains(remedy) && !text.contains("ALTER TABLE"), "{text}");
    }
}

#[test]
fn a_preview_agrees_with_the_binding_of_a_load() {
    use Source::{Default, Field, Held, Missing, Null};
    for (kind, header, expected, cause) in [
        (FormatKind::Csv, "Net EUR,ID", [Field(1), Field(0), Default, Default], ""),
        (FormatKind::Csv, "id", [Field(0), Held, Default, Default], "held for missing_columns"),
        (FormatKind::Ndjson, "id", [Field(0), Null, Default, Default], ""),
        (FormatKind::Ndjson, "id,ID,net,unit", [Field(0), Field(2), Field(3), Default], ""),
        (FormatKind::Csv, "net", [Missing, Field(0), Default, Default], "column 'id'"),
        (
            FormatKind::Csv,
            "id,net,unit,x",
            [Field(0), Field(1), Field(2), Default],
            "held for unmatched_fields",
        ),
        (FormatKind::Parquet, "Id,ID,net", [Field(0), Field(2), Default, Default], "is ambiguous"),
    ] {
        let mut spec = spec(kind, &[]);
        spec.format.parse_header = kind == FormatKind::Csv;
        Arc::make_mut(&mut spec.contract).rules.on_warning.action = WarningAction::SkipFile;
        let fields: Vec<&str> = header.split(',').collect();
        assert_eq!(Preview::new(&fields, &spec).sources, expected, "{kind} {header}");
        let error = check_file(&fields, &spec).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(error.contains(cause) && error.is_empty() == cause.is_empty(), "{kind} {header}: {error}");
    }
}
