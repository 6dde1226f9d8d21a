//! The keys of warnings, under the tag `Jw`, and of pending ones, among a job's details.

use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId};
use uuid::Uuid;

use crate::keys::{Key, job_details};

pub(super) fn last_number() -> Key {
    Key::new(b"Jwn")
}
pub(super) fn warnings() -> Key {
    Key::new(b"Jwr")
}
pub(super) fn warning(number: u64) -> Key {
    warnings().u64(number)
}
pub(super) fn of_table(table: TableId) -> Key {
    Key::new(b"Jwi").u64(table.0)
}
/// An index by number.
pub(super) fn of_code(table: TableId, code: &Code) -> Key {
    of_table(table).text(code.as_str()).end()
}
pub(super) fn tallies(table: TableId) -> Key {
    Key::new(b"Jwt").u64(table.0)
}
pub(super) fn tally(table: TableId, code: &Code) -> Key {
    tallies(table).text(code.as_str())
}
/// The number of the last warning with a digest.
pub(super) fn last_with(digest: Uuid) -> Key {
    Key::new(b"Jwd").uuid(digest)
}

/// The leader's findings. Those of slices follow, by slice.
pub(super) fn pending(job: JobId) -> Key {
    job_details(job).u8(b'W').u8(b'p')
}
/// How many findings of each code a job has kept.
pub(super) fn kept_counts(job: JobId) -> Key {
    job_details(job).u8(b'W').u8(b'c')
}
