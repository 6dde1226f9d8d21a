//! Commands that change streams.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::TableId;

use super::{StreamMove, define};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

/// A change to streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamCommand {
    /// CREATE STREAM.
    Create {
        stream: NewStream,
        if_not_exists: bool,
        /// Drops an existing stream of the same name first.
        or_replace: bool,
    },
    /// DROP STREAM.
    Drop { database: String, name: String, if_exists: bool },
    /// Atomically advances the offsets of streams that were read.
    Consume { moves: Vec<StreamMove> },
}

/// A stream to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewStream {
    pub database: String,
    pub name: String,
    pub table: TableId,
    /// APPEND_ONLY.
    pub append_only: bool,
    /// The initial offset.
    pub offset: Option<i64>,
    pub comment: String,
    /// The user who creates the stream.
    pub owner: String,
}

impl StreamCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_stream",
            Self::Drop { .. } => "drop_stream",
            Self::Consume { .. } => "consume_streams",
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &StreamCommand) -> Outcome<CommandResult> {
    match command {
        StreamCommand::Create { stream, if_not_exists, or_replace } => {
            define::create(writes, stream, *if_not_exists, *or_replace)
        }
        StreamCommand::Drop { database, name, if_exists } => define::drop(writes, database, name, *if_exists),
        StreamCommand::Consume { moves } => define::consume(writes, moves),
    }
}
