//! What a survey needs of the engine.

use std::collections::BTreeSet;

use async_trait::async_trait;
use stevedore_state::keyed::KeyedTable;
use stevedore_state::streams::Stream;
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;

#[derive(Debug, Clone, Default)]
pub struct StreamBacklog {
    /// When the oldest change that the stream shows was committed.
    pub oldest_change_ms: Option<UnixMillis>,
    /// Why the stream cannot be read, now or soon.
    pub invalid_reason: Option<String>,
    pub is_readable: bool,
}

#[async_trait]
pub trait Inspector: Send + Sync {
    /// Is ready at once, unless the stream or its table has changed since the last call and the stream is behind.
    async fn stream_backlog(&self, view: &dyn ReadView, stream: Stream) -> Result<StreamBacklog>;

    /// The CREATE OR REPLACE that keeps the definition of a keyed table, but makes it follow `changes`.
    async fn keyed_replacement(
        &self,
        context: &Context,
        keyed: &KeyedTable,
        changes: TableId,
    ) -> Result<String>;

    /// The databases of the tables that statements change, whether or not these exist. If they change none, of those that they read.
    fn databases_of(
        &self,
        view: &dyn ReadView,
        current: &str,
        statements: &[String],
    ) -> Result<BTreeSet<String>>;
}
