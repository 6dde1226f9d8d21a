//! The Raft state machine: passes envelopes to `stevedore_state::apply`, and returns results and events.

use stevedore_raft::{Applied, StateMachine};
use stevedore_state::command::Envelope;
use stevedore_state::level::require_known_level;
use stevedore_state::view::ReadView;
use stevedore_types::Result;

use crate::read_set::Written;

/// Applies commands to the replicated state.
#[derive(Debug, Clone, Copy, Default)]
pub struct CommandMachine;

impl StateMachine for CommandMachine {
    fn check(&self, view: &dyn ReadView) -> Result<()> {
        require_known_level(view)
    }

    fn apply(&mut self, view: &dyn ReadView, index: u64, command: &[u8]) -> Result<Applied> {
        let envelope = Envelope::decode(command)?;
        let applied = stevedore_state::apply(view, index, &envelope)?;
        let events = vec![Written::encode_event(&applied.batch)];
        Ok(Applied { batch: applied.batch, result: applied.result.encode()?.into(), events })
    }
}
