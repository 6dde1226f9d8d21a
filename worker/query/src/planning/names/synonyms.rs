//! Snowflake's names for the change columns of a stream. A column or alias of the same name takes precedence.

use datafusion::sql::sqlparser::ast::{ExcludeSelectItem, Ident, ObjectName, SelectItem};
use stevedore_types::schema::CHANGE_COLUMNS;

use crate::planning::relational::syntax::{column_name, excluded, quoted};

/// In the order of [`CHANGE_COLUMNS`].
const SYNONYMS: [&str; 3] = ["metadata$action", "metadata$isupdate", "metadata$row_id"];

pub(super) fn change_column(synonym: &str) -> Option<&'static str> {
    Some(CHANGE_COLUMNS[SYNONYMS.iter().position(|known| *known == synonym)?])
}

/// Keeps a selected synonym as the name of the output, and replaces those in EXCLUDE.
pub(super) fn prepare_item(item: &mut SelectItem, is_column: &dyn Fn(&str) -> bool) {
    let meaning = |name: &str| change_column(name).filter(|column| is_column(column) && !is_column(name));
    match item {
        SelectItem::UnnamedExpr(expr) => {
            if let Some(name) = column_name(expr).filter(|name| meaning(name).is_some()) {
                *item = SelectItem::ExprWithAlias { alias: quoted(name), expr: expr.clone() };
            }
        }
        SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)
            if options.opt_exclude.is_some() =>
        {
            let replace = |name: &Ident| quoted(meaning(&name.value).unwrap_or(&name.value));
            options.opt_exclude = Some(ExcludeSelectItem::Multiple(
                excluded(options).map(replace).map(ObjectName::from).collect(),
            ));
        }
        _ => {}
    }
}
