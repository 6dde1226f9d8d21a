//! Records what a pipe's user should know, since nobody reads the notes of its jobs.

use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::{self, Pipe, PipeStep};
use stevedore_state::warnings::Findings;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};

use crate::bound::BoundPipe;
use crate::transitions::clipped;

/// Reports what a pipe has found outside its jobs.
pub(crate) async fn warn(
    replica: &Replica,
    pipe: &Pipe,
    bound: &BoundPipe,
    notes: impl IntoIterator<Item = Note>,
) -> Result<()> {
    let notes = Vec::from_iter(notes);
    store(replica, pipe, bound, &notes).await?;
    show_in_status(replica, pipe, notes).await
}

/// Every listing has the same notes, so they count only if it has queued files, or if they tell of another lost file.
pub(crate) async fn warn_of_listing(
    replica: &Replica,
    pipe: &Pipe,
    bound: &BoundPipe,
    mut notes: Vec<Note>,
    has_queued: bool,
) -> Result<()> {
    let known = pipes::warnings(&*replica.local(), pipe.id)?;
    notes.retain(|Note { diagnostic, text, .. }| {
        if diagnostic.code == Code::UNREADABLE_NAME {
            return known.iter().all(|(_, known)| known.text != clipped(text));
        }
        // A pipe sees temporary names whenever it lists during an upload.
        has_queued && diagnostic.code != Code::TEMPORARY_NAME
    });
    store(replica, pipe, bound, &notes).await?;
    notes.retain(|note| note.diagnostic.code.is_warning());
    show_in_status(replica, pipe, notes).await
}

async fn store(replica: &Replica, pipe: &Pipe, bound: &BoundPipe, notes: &[Note]) -> Result<()> {
    if !notes.is_empty() {
        let step = PipeStep::StoreWarnings { table: bound.table.id, findings: Findings::of_notes(notes) };
        replica.propose(pipe.step(step)).await?;
    }
    Ok(())
}

pub(crate) async fn show_in_status(
    replica: &Replica,
    pipe: &Pipe,
    notes: impl IntoIterator<Item = Note>,
) -> Result<()> {
    let notes: Vec<Note> = notes.into_iter().map(|note| Note { text: clipped(&note.text), ..note }).collect();
    if !notes.is_empty() {
        replica.propose(pipe.step(PipeStep::Warn(notes))).await?;
    }
    Ok(())
}
