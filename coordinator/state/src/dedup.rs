//! Proposal deduplication. Keeps a window of results per proposer, so that a retried proposal returns its original result.
//!
//! A proposer numbers its commands. Several may be in flight, be lost, or arrive out of order. The results of the last
//! [`WINDOW`] numbers are kept. A number below the window is refused as *outcome unknown*, and the proposer then has to check
//! the state. If there are too many proposers, the least recently active one is evicted. Natural keys in the commands (job ids,
//! attempts, expected locations) keep even its late retries harmless. The results of statements that clients retry are kept in
//! [`crate::statements`].

use serde::{Deserialize, Serialize};
use stevedore_types::{Error, Result};

use crate::command::Envelope;
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// Results kept per proposer.
pub(crate) const WINDOW: u64 = 256;

/// Maximum number of proposers tracked.
pub(crate) const PROPOSERS: usize = 32;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Proposer {
    max_sequence: u64,
    last_index: u64,
}

/// Returns the result of a command if it has already been applied.
pub(crate) fn known_result(view: &dyn ReadView, envelope: &Envelope) -> Result<Option<CommandResult>> {
    let key = keys::proposal_result(&envelope.proposer, envelope.sequence);
    if let Some(result) = keys::read(view, &key)? {
        return Ok(Some(result));
    }
    let proposer: Option<Proposer> = keys::read(view, &keys::proposer(&envelope.proposer))?;
    Ok(proposer.filter(|p| envelope.sequence.saturating_add(WINDOW) <= p.max_sequence).map(|p| {
        CommandResult::Refused(
            Error::outcome_unknown(format!(
                "command {} of proposer {} is too old to know whether it was applied (the newest is {})",
                envelope.sequence, envelope.proposer, p.max_sequence
            ))
            .hint("ask the state"),
        )
    }))
}

/// Stores the result of a command.
pub(crate) fn remember(
    writes: &mut WriteSet<'_>,
    index: u64,
    envelope: &Envelope,
    result: &CommandResult,
) -> Result<()> {
    let key = keys::proposer(&envelope.proposer);
    let known: Option<Proposer> = writes.read(&key)?;
    if known.is_none() {
        forget_the_quietest(writes)?;
    }
    let mut proposer = known.unwrap_or_default();
    if envelope.sequence > proposer.max_sequence {
        // Stored results exist only between the old bounds of the window.
        let old_start = (proposer.max_sequence.saturating_add(1)).saturating_sub(WINDOW);
        let new_start = envelope.sequence.saturating_add(1).saturating_sub(WINDOW);
        for sequence in old_start..new_start.min(proposer.max_sequence.saturating_add(1)) {
            writes.delete(keys::proposal_result(&envelope.proposer, sequence));
        }
        proposer.max_sequence = envelope.sequence;
    }
    proposer.last_index = index;
    writes.put(key, &proposer)?;
    writes.put(keys::proposal_result(&envelope.proposer, envelope.sequence), result)
}

fn forget_the_quietest(writes: &mut WriteSet<'_>) -> Result<()> {
    let proposers = keys::scan_all(writes.view(), &keys::proposers())?;
    if proposers.len() < PROPOSERS {
        return Ok(());
    }
    let mut quietest: Option<(u64, &[u8])> = None;
    for (key, value) in &proposers {
        let proposer: Proposer = keys::decode(key, value)?;
        if quietest.is_none_or(|(index, _)| proposer.last_index < index) {
            quietest = Some((proposer.last_index, key));
        }
    }
    let Some((_, key)) = quietest else { return Ok(()) };
    let name = String::from_utf8_lossy(&key[keys::proposers().len()..]).into_owned();
    for (stored, _) in keys::scan_all(writes.view(), &keys::proposal_results(&name))? {
        writes.delete(stored);
    }
    writes.delete(key.to_vec());
    Ok(())
}
