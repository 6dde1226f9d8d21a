//! The interface to the state machine, whose commands are opaque to this crate.

use bytes::Bytes;
use stevedore_state::view::{ReadView, WriteBatch};
use stevedore_types::Result;

/// The result of applying one command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// The command's effects on the state.
    pub batch: WriteBatch,
    /// Returned to the proposer, if it is waiting on this node.
    pub result: Bytes,
    /// Sent to the subscribers of this node.
    pub events: Vec<Bytes>,
}

/// Applies commands in log order. Must be deterministic: every member computes the same output from the same input.
pub trait StateMachine: Send + 'static {
    /// Applies the command at a log index to the state in `view`. A rejected command is a result, not an error.
    ///
    /// # Errors
    /// Only if the node must stop: the store cannot be read, or an invariant is broken.
    fn apply(&mut self, view: &dyn ReadView, index: u64, command: &[u8]) -> Result<Applied>;

    /// Checks that this binary can continue from a state. Called when a store is opened and when a snapshot has replaced the
    /// state, before anything is applied to it.
    ///
    /// # Errors
    /// The reason why the node must stop.
    fn check(&self, _view: &dyn ReadView) -> Result<()> {
        Ok(())
    }

    /// Called after a snapshot has replaced the state. Discard anything cached from the old state.
    fn state_replaced(&mut self, _view: &dyn ReadView) {}
}
