//! The keys of pipes, under the tags `I` and `i`.

use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;

use super::{FileState, PipeId};
use crate::keys::Key;

pub(super) fn last_id() -> Key {
    Key::new(b"In")
}

pub(super) fn definitions_revision() -> Key {
    Key::new(b"Ir")
}

pub fn pipes() -> Key {
    Key::new(b"Ip")
}

pub(super) fn pipe(name: &str) -> Key {
    pipes().text(name)
}

pub(super) fn earlier_targets(name: &str) -> Key {
    Key::new(b"Ie").text(name)
}
/// Dropped pipes whose details are still being deleted.
pub(super) fn dropped() -> Key {
    Key::new(b"Ix")
}

/// Everything else about a pipe is under this prefix.
pub(super) fn details(pipe: PipeId) -> Key {
    Key::new(b"i").u64(pipe.0)
}

pub(crate) fn alerts(pipe: PipeId) -> Key {
    details(pipe).u8(b'a')
}

pub(super) fn batches(pipe: PipeId) -> Key {
    details(pipe).u8(b'b')
}

pub(super) fn batch(pipe: PipeId, job: JobId) -> Key {
    batches(pipe).job(job)
}

pub(super) fn accepted_files(pipe: PipeId) -> Key {
    details(pipe).u8(b'c')
}

pub(super) fn days(pipe: PipeId) -> Key {
    details(pipe).u8(b'd')
}

pub(super) fn baseline(pipe: PipeId) -> Key {
    details(pipe).u8(b'e')
}

pub(super) fn file(pipe: PipeId, path: &str) -> Key {
    details(pipe).u8(b'f').text(path)
}

pub(super) fn format_answers(pipe: PipeId) -> Key {
    details(pipe).u8(b'g')
}

pub(super) fn fix(pipe: PipeId, path: &str) -> Key {
    details(pipe).u8(b'h').text(path)
}

/// Ended jobs that have not expired, oldest first.
pub(super) fn jobs(pipe: PipeId) -> Key {
    details(pipe).u8(b'j')
}

pub(super) fn listing_pace(pipe: PipeId) -> Key {
    details(pipe).u8(b'l')
}

pub(super) fn empty_file(pipe: PipeId, path: &str) -> Key {
    details(pipe).u8(b'n').text(path)
}

pub(super) fn strict_digest(pipe: PipeId) -> Key {
    details(pipe).u8(b's')
}

pub(super) fn upload(pipe: PipeId, path: &str) -> Key {
    details(pipe).u8(b'u').text(path)
}

pub(super) fn dismissal(pipe: PipeId, path: &str) -> Key {
    details(pipe).u8(b'x').text(path)
}

pub(super) fn warnings(pipe: PipeId) -> Key {
    details(pipe).u8(b'w')
}
pub(super) fn progress(pipe: PipeId) -> Key {
    details(pipe).u8(b'p')
}

/// The paths of the files in a state, in the order in which they are due.
pub(super) fn queue(pipe: PipeId, state: FileState) -> Key {
    details(pipe).u8(b'q').u8(state as u8)
}

/// Like [`queue`], for dismissed files.
pub(super) fn dismissed_queue(pipe: PipeId) -> Key {
    details(pipe).u8(b'y')
}

pub(super) fn queued(queue: Key, due_ms: UnixMillis, path: &str) -> Key {
    queue.u64(due_ms.max(0).unsigned_abs()).text(path)
}
