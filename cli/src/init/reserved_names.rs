//! Makes the definition of a keyed table follow the columns that are renamed because Iceberg reserves their names.

use stevedore_detect::feed::rename_reserved;
use stevedore_parser::quote::identifier;
use stevedore_types::Result;
use stevedore_types::schema::checks::Piece;
use stevedore_types::schema::special_names::{is_reserved, replacement};

use crate::load::KeyOptions;

pub(super) fn rename_in(mut options: KeyOptions) -> Result<KeyOptions> {
    options.key.iter_mut().chain(&mut options.sequence_by).for_each(rename_reserved);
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
