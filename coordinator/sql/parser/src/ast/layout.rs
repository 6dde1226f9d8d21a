//! Changes of a table's partitioning and cluster key.

use stevedore_types::{Error, Result};

use super::{CreateTable, PartitionField};
use crate::lexer::{Tok, Token, tokenize};

/// `None` keeps a part as it is, and an empty list removes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LayoutChange {
    pub partition_by: Option<Vec<PartitionField>>,
    /// Column names.
    pub cluster_by: Option<Vec<String>>,
}

impl LayoutChange {
    pub fn is_empty(&self) -> bool {
        self.partition_by.is_none() && self.cluster_by.is_none()
    }

    pub(crate) fn statement_name(&self) -> &'static str {
        match self.cluster_by.as_deref() {
            None => "ALTER TABLE SET PARTITION BY",
            Some([]) => "ALTER TABLE DROP CLUSTER KEY",
            Some(_) => "ALTER TABLE CLUSTER BY",
        }
    }
}

impl CreateTable {
    /// The columns of CLUSTER BY.
    ///
    /// # Errors
    /// Unsupported for any other expression.
    pub fn cluster_key(&self) -> Result<Vec<String>> {
        cluster_columns(&self.cluster_by)
    }
}

pub(crate) fn cluster_columns(expressions: &[String]) -> Result<Vec<String>> {
    expressions.iter().map(String::as_str).map(cluster_column).collect()
}

fn cluster_column(expression: &str) -> Result<String> {
    let tokens = tokenize(expression).unwrap_or_default();
    match tokens.as_slice() {
        [Token { tok: Tok::Word(name) | Tok::Quoted(name), .. }] => Ok(name.clone()),
        _ => Err(Error::not_supported(format!("the expression '{expression}' in CLUSTER BY"))
            .hint("list only columns; they are sorted in ascending order")),
    }
}
