//! Column types that replace the inferred ones.

use stevedore_types::flattening::is_within;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result, remedy};

use super::{Audience, FieldNames};
use crate::FormatOptions;

#[derive(Debug, PartialEq, Eq)]
pub struct ColumnTypes {
    columns: Vec<Column>,
    /// What the user calls the list.
    argument: &'static str,
}

impl ColumnTypes {
    /// Parses comma-separated lists of `column=TYPE`. The last type of a column counts.
    pub fn parse(lists: &[String], audience: Audience) -> Result<Self> {
        let argument = if audience == Audience::Cli { "--types" } else { "types" };
        let mut columns: Vec<Column> = Vec::new();
        for list in lists {
            let mut rest = list.as_str();
            loop {
                let quoted = rest.trim_start().strip_prefix('"').and_then(|rest| rest.split_once("\"="));
                let (name, after) = quoted.or_else(|| rest.split_once('=')).ok_or_else(|| {
                    Error::from_remedy(
                        ErrorKind::InvalidInput,
                        remedy!(
                            "invalid `{}` '{}': expected COLUMN=TYPE, such as zip=VARCHAR",
                            argument,
                            list
                        ),
                    )
                })?;
                let (ty, after) = after.split_at(type_end(after));
                let name = name.trim().trim_matches('"');
                let ty = SqlType::parse(ty.trim()).map_err(|error| {
                    let context = remedy!("`{}` for column '{}'", argument, name);
                    error.without_position().context(context.text()).with_remedy(&context)
                })?;
                columns.retain(|column| !column.has_name(name));
                columns.push(Column::new(name, ty));
                match after.strip_prefix(',') {
                    Some(next) => rest = next,
                    None => break,
                }
            }
        }
        Ok(Self { columns, argument })
    }

    /// The same types, under the names that inference gives to the fields.
    pub(super) fn for_inference(mut self, names: FieldNames<'_>) -> Self {
        self.columns.iter_mut().for_each(|column| column.name = names.inferred(&column.name));
        self
    }

    /// Replaces the types of the named columns.
    pub(super) fn apply(&self, mut columns: Vec<Column>) -> Result<Vec<Column>> {
        for stated in &self.columns {
            let Some(column) = columns.iter_mut().find(|column| column.has_name(&stated.name)) else {
                let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
                return Err(Error::from_remedy(
                    ErrorKind::InvalidInput,
                    remedy!("`{}` names the unknown column '{}'", self.argument, stated.name),
                )
                .hint(format!("the columns are: {}", names.join(", "))));
            };
            column.ty.clone_from(&stated.ty);
        }
        Ok(columns)
    }

    /// Under FLATTEN_OBJECTS, a stated object is one column in place of its fields, and a stated field of a whole object is added.
    pub(super) fn with_objects(&self, mut columns: Vec<Column>, format: &FormatOptions) -> Vec<Column> {
        if !format.flattens_objects() {
            return columns;
        }
        for stated in &self.columns {
            let is_field = |column: &Column| {
                is_within(&column.name, &stated.name)
                    && !self.columns.iter().any(|other| other.has_name(&column.name))
            };
            let is_known = columns.iter().any(|column| column.has_name(&stated.name));
            // An XML element has a column for its text beside those for its attributes.
            if is_known && stated.ty != SqlType::Variant {
                continue;
            }
            let first_field = columns.iter().position(|column| is_within(&column.name, &stated.name));
            let object = columns
                .iter()
                .position(|column| column.ty == SqlType::Variant && is_within(&stated.name, &column.name));
            columns.retain(|column| !is_field(column));
            if let Some(place) = first_field.or(object.map(|place| place + 1)).filter(|_| !is_known) {
                columns.insert(place, stated.clone());
            }
        }
        columns
    }

    pub fn into_columns(self) -> Vec<Column> {
        self.columns
    }

    pub fn names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    pub(super) fn are_all_in(&self, columns: &[Column]) -> bool {
        self.columns.iter().all(|stated| columns.iter().any(|column| column.has_name(&stated.name)))
    }

    /// A note for an existing table that has other types.
    pub(super) fn difference(&self, table: &str, known: &[Column]) -> Result<Option<String>> {
        let stated = self.apply(known.to_vec())?.into_iter().zip(known);
        let changed: Vec<Column> =
            stated.filter(|(new, old)| new != *old).map(|(new, _)| Column::new(new.name, new.ty)).collect();
        Ok((!changed.is_empty()).then(|| {
            format!(
                "{} applies only to a new table; to change this one, run: {}",
                self.argument,
                modify_statement(table, &changed)
            )
        }))
    }
}

/// The offset of the first comma outside parentheses, or the length.
fn type_end(text: &str) -> usize {
    let mut depth = 0;
    let end = text.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    end.unwrap_or(text.len())
}

fn modify_statement(table: &str, columns: &[Column]) -> String {
    format!("ALTER TABLE {table} MODIFY COLUMN {}", Column::in_sql(columns))
}
