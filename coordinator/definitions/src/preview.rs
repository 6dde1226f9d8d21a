//! Applies commands to a private copy of the state, so that a dry run makes the same checks as the log.

use stevedore_state::{Command, Envelope, Overlay, ReadView, apply};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

/// # Errors
/// The first refusal.
pub fn after(view: &dyn ReadView, time_ms: UnixMillis, commands: Vec<Command>) -> Result<Overlay<'_>> {
    let mut state = Overlay::new(view);
    for (sequence, command) in (1..).zip(commands) {
        let envelope = Envelope { proposer: "preview".to_owned(), sequence, time_ms, command };
        // Checks the size.
        envelope.encode()?;
        let applied = apply(&state, 0, &envelope)?;
        applied.result.into_result()?;
        state.extend(applied.batch);
    }
    Ok(state)
}
