//! Gives other names to the columns whose names Iceberg reserves, because Spark cannot read those. An alias keeps their fields.

use stevedore_sql::quote::identifier;
use stevedore_types::schema::checks::Piece;
use stevedore_types::schema::special_names::{is_reserved, replacement};
use stevedore_types::{Error, Result};

use super::feed::Feed;
use crate::load::KeyOptions;

fn rename(name: &mut String) {
    if is_reserved(name) {
        *name = replacement(name);
    }
}

pub(super) fn rename_columns(feed: &mut Feed) -> Result<()> {
    let names = feed.columns.iter().map(|column| column.name.clone());
    for old in names.filter(|name| is_reserved(name)).collect::<Vec<_>>() {
        let new = replacement(&old);
        if feed.columns.iter().any(|column| column.has_name(&new)) {
            return Err(Error::invalid(format!(
                "the files have a column '{new}', but the script needs that name"
            )));
        }
        let attributes = &mut feed.attributes;
        let aliases = [std::slice::from_ref(&old), attributes.aliases.of_column(&old)].concat();
        attributes.aliases.set(&new, aliases);
        let markers = attributes.null_markers.of_column(&old).to_vec();
        attributes.null_markers.set(&new, markers);
        if attributes.provisional.remove(&old) {
            attributes.provisional.insert(new);
        }
    }
    let names = feed.columns.iter_mut().map(|column| &mut column.name);
    names.chain(&mut feed.required).chain(&mut feed.optional).chain(&mut feed.checked_key).for_each(rename);
    Ok(())
}

pub(super) fn rename_in(mut options: KeyOptions) -> Result<KeyOptions> {
    options.key.iter_mut().chain(&mut options.sequence_by).for_each(rename);
    let Some(condition) = options.parsed_condition()? else { return Ok(options) };
    if condition.columns.iter().any(|column| is_reserved(&column.name)) {
        let text = |piece: &Piece| match piece {
            Piece::Column(index, _) if is_reserved(&condition.columns[*index].name) => {
                identifier(&replacement(&condition.columns[*index].name))
            }
            Piece::Text(text) | Piece::Column(_, text) => text.clone(),
        };
        options.delete_when = Some(condition.text.iter().map(text).collect());
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_columns_are_renamed_in_a_definition() {
        let options = KeyOptions {
            key: vec!["_row_id".to_owned(), "id".to_owned()],
            delete_when: Some("_deleted OR op = '_deleted'".to_owned()),
            ..KeyOptions::default()
        };
        let clauses = rename_in(options).unwrap().clauses(None);
        assert_eq!(clauses, r#"ON ("_row_id_", "id") DELETE WHEN "_is_deleted" OR op = '_deleted'"#);
    }
}
