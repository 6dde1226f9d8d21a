//! Records what a pipe's user should know, since nobody reads the notes of its jobs.

use stevedore_cluster::replica::Replica;
use stevedore_state::pipes::{Pipe, PipeStep};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};

use crate::labels;
use crate::transitions::clipped;

/// Starts the counters of the warnings that are worth an alert at 0, because `increase()` misses the first value of a series.
pub(crate) fn register_counters(pipe: &Pipe) {
    for code in [
        Code::ABANDONED_FILE,
        Code::OVERWRITTEN_FILE,
        Code::POSSIBLE_DUPLICATE,
        Code::PURGE_REFUSED,
        Code::RELOADED_FILE,
    ] {
        counter(pipe, &code).increment(0);
    }
}

fn counter(pipe: &Pipe, code: &Code) -> metrics::Counter {
    metrics::counter!("stevedore_pipe_warnings_total", "pipe" => labels::of_pipe(pipe), "code" => code.as_str().to_owned())
}

pub(crate) async fn warn(
    replica: &Replica,
    pipe: &Pipe,
    notes: impl IntoIterator<Item = Note>,
) -> Result<()> {
    let notes: Vec<Note> = notes.into_iter().map(|note| Note { text: clipped(&note.text), ..note }).collect();
    for note in &notes {
        counter(pipe, &note.diagnostic.code).increment(1);
    }
    if !notes.is_empty() && replica.level()? >= 3 {
        replica.propose(pipe.step(PipeStep::Warn(notes))).await?;
    }
    Ok(())
}
