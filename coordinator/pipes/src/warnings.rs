//! Records what a pipe's user should know, since nobody reads the notes of its jobs.

use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::{Pipe, PipeStep};
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;

use crate::transitions::clipped;

pub(crate) async fn warn(
    replica: &Replica,
    pipe: &Pipe,
    notes: impl IntoIterator<Item = Note>,
) -> Result<()> {
    let notes: Vec<Note> = notes.into_iter().map(|note| Note { text: clipped(&note.text), ..note }).collect();
    for note in &notes {
        let labels = [("pipe", pipe.name.clone()), ("code", note.diagnostic.code.as_str().to_owned())];
        metrics::counter!("stevedore_pipe_warnings_total", &labels).increment(1);
    }
    if !notes.is_empty() && replica.level()? >= 3 {
        replica.propose(pipe.step(PipeStep::Warn(notes))).await?;
    }
    Ok(())
}
