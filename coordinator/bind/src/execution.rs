//! The result of a statement: its rows, and what it changes in the session.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_cluster::worker_directory::result_parts::{self, ResultPart, ResultParts};
use stevedore_types::Result;

use crate::results::{Columns, Value, batch_of, schema_of};

/// A change that a statement makes to the client's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionChange {
    /// USE.
    Database(String),
    /// SET, or UNSET.
    Settings(Vec<(String, Option<String>)>),
    /// SET VARIABLE, or UNSET VARIABLE.
    Variables(Vec<(String, Option<String>)>),
    /// SET ROLE.
    Role(String),
    /// SET SECONDARY ROLES: all, or none.
    SecondaryRoles(bool),
    /// An anonymous caller created the first user, and continues as that user.
    SignedIn(String),
}

/// Applies a statement's SET and UNSET changes to a session's values.
pub fn change_values(values: &mut BTreeMap<String, String>, changes: &[(String, Option<String>)]) {
    for (name, value) in changes {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
}

/// A running statement.
pub struct Execution {
    /// The schema of its rows; empty for DDL.
    pub schema: SchemaRef,
    /// Its rows.
    pub batches: BoxStream<'static, Result<RecordBatch>>,
    /// The number of rows inserted or loaded, for statements that change rows.
    pub affected: Option<i64>,
    /// What it changes in the session.
    pub session_change: Option<SessionChange>,
}

impl Execution {
    /// No rows.
    pub fn nothing() -> Self {
        Self {
            schema: Arc::new(Schema::empty()),
            batches: futures::stream::empty().boxed(),
            affected: None,
            session_change: None,
        }
    }

    /// A result with rows that are already computed.
    pub fn rows(columns: Columns, rows: &[Vec<Value>]) -> Result<Self> {
        let batch = batch_of(columns, rows)?;
        Ok(Self {
            schema: schema_of(columns),
            batches: futures::stream::iter([Ok(batch)]).boxed(),
            affected: None,
            session_change: None,
        })
    }

    /// A result with no rows and a session change.
    pub fn changing(change: SessionChange) -> Self {
        Self { session_change: Some(change), ..Self::nothing() }
    }

    pub fn with_affected(mut self, affected: i64) -> Self {
        self.affected = Some(affected);
        self
    }
}

/// An [`Execution`] whose rows may still be encoded.
pub struct Reply {
    pub schema: SchemaRef,
    pub parts: ResultParts,
    pub affected: Option<i64>,
    pub session_change: Option<SessionChange>,
}

impl From<Execution> for Reply {
    fn from(Execution { schema, batches, affected, session_change }: Execution) -> Self {
        Self { schema, parts: batches.map_ok(ResultPart::Rows).boxed(), affected, session_change }
    }
}

impl From<Reply> for Execution {
    fn from(Reply { schema, parts, affected, session_change }: Reply) -> Self {
        Self { batches: result_parts::decode(Arc::clone(&schema), parts), schema, affected, session_change }
    }
}
