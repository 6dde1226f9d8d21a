//! Recognizes a damaged snapshot that no longer matters, because a newer one has loaded.

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::CopyInto;
use stevedore_parser::script::token_ranges;
use stevedore_state::keyed::{KeyedDefinition, ranking_tables_of};
use stevedore_types::{Result, quote};

use super::super::bind::BoundCopy;
use super::{other_statement, table_in_sql};
use crate::core::Engine;

const FILE_NAME: &str = "metadata$filename";

impl Engine {
    /// Whether the named file would change no keyed table if it loaded now. False unless its name alone shows that.
    pub(in crate::statements::copy) async fn is_superseded(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        bound: &BoundCopy,
        file: &str,
    ) -> Result<bool> {
        let followers = ranking_tables_of(&*self.replica.local(), bound.table.id)?;
        let [keyed] = followers.as_slice() else { return Ok(false) };
        let KeyedDefinition { key, sequence, with_ties, .. } = &keyed.definition;
        if !with_ties || !key.is_empty() {
            return Ok(false);
        }
        let (column, value) = match sequence.as_slice() {
            [] => ("source$file".to_owned(), quote::literal(file)),
            [id] => {
                let metadata = self.tables.metadata_of(&bound.table).await?;
                let position = bound.plan.field_ids.iter().position(|target| target == id);
                let item = position.and_then(|position| select_item_for_file(&handle.sql, position, file));
                let (Some(name), Some(item)) = (metadata.current_schema().name_by_field_id(*id), item) else {
                    return Ok(false);
                };
                (quote::name(name), item)
            }
            _ => return Ok(false),
        };
        // An item that reads a field fails here. In a subquery, it would read the table's column instead.
        let sql = format!(
            "WITH held AS (SELECT {value}) SELECT 1 FROM {} WHERE {column} > (SELECT * FROM held) LIMIT 1",
            table_in_sql(handle, copy)
        );
        let batches: Vec<RecordBatch> =
            self.execute(&other_statement(handle, sql)).await?.batches.try_collect().await?;
        Ok(batches.iter().any(|batch| batch.num_rows() > 0))
    }
}

/// The expression with which a COPY fills its target at `position`, with the file's name as a literal. `None` unless it reads that name.
pub(super) fn select_item_for_file(copy: &str, position: usize, file: &str) -> Option<String> {
    let tokens = token_ranges(copy).ok()?;
    let start = tokens.iter().position(|token| copy[token.clone()].eq_ignore_ascii_case("SELECT"))?;
    let mut item = String::new();
    let (mut number, mut depth, mut reads_name) = (0, 0, false);
    for pair in tokens[start..].windows(2) {
        let (gap, token) = (&copy[pair[0].end..pair[1].start], &copy[pair[1].clone()]);
        if depth == 0 && (token == "," || token.eq_ignore_ascii_case("FROM")) {
            if number == position {
                return reads_name.then_some(item);
            }
            if token != "," || item.ends_with('*') {
                return None;
            }
            (number, reads_name) = (number + 1, false);
            item.clear();
            continue;
        }
        depth += i32::from(matches!(token, "(" | "[")) - i32::from(matches!(token, ")" | "]"));
        item += gap;
        if token.eq_ignore_ascii_case(FILE_NAME) {
            reads_name = true;
            item += &quote::literal(file);
        } else {
            item += token;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_item_of_known_position_that_reads_the_name_is_found() {
        let copy = "COPY INTO t FROM (SELECT now(), left(metadata$filename, 10)::DATE AS day, *, metadata$filename FROM @s)";
        let items = [0, 1, 2, 3].map(|position| select_item_for_file(copy, position, "it's"));
        assert_eq!(items, [None, Some(" left('it''s', 10)::DATE AS day".to_owned()), None, None]);
    }
}
