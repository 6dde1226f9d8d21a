//! The labels of metrics, which are served without sign-in.

use std::sync::atomic::{AtomicBool, Ordering};

use stevedore_state::pipes::{Pipe, PipeId};
use stevedore_types::ids::TableId;

/// Like the recorder of metrics, it belongs to the process.
static HIDES_PIPE_NAMES: AtomicBool = AtomicBool::new(false);

/// Labels pipes and keyed tables with their ids from now on.
pub fn hide_pipe_names_in_metrics() {
    HIDES_PIPE_NAMES.store(true, Ordering::Relaxed);
}

pub(crate) fn of_pipe(pipe: &Pipe) -> String {
    of_id_or_name(pipe.id, &pipe.name)
}

pub(crate) fn of_id_or_name(id: PipeId, name: &str) -> String {
    unless_hidden(id.0, name)
}

pub(crate) fn of_table(id: TableId, name: &str) -> String {
    unless_hidden(id.0, name)
}

fn unless_hidden(id: u64, name: &str) -> String {
    if HIDES_PIPE_NAMES.load(Ordering::Relaxed) { id.to_string() } else { of_name(name) }
}

/// The exporter assumes that backslashes may be escapes already, which would give different names the same series.
pub(crate) fn of_name(name: &str) -> String {
    name.replace('\\', r"\\")
}
