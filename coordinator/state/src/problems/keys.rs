//! The keys of problems, under the tag `Q`.

use stevedore_types::ids::{StageId, TableId};

use super::{ProblemKey, Subject};
use crate::keys::Key;

fn append(prefix: Key, key: &ProblemKey) -> Key {
    let with_subject = match &key.subject {
        Subject::Coordinator(id) => prefix.u8(b'c').u64(*id),
        Subject::Worker(id) => prefix.u8(b'o').text(id).end(),
        Subject::Warehouse(name) => prefix.u8(b'w').text(name).end(),
        Subject::Integration(name) => prefix.u8(b'i').text(name).end(),
        Subject::Pipe(id) => prefix.u8(b'p').u64(id.0),
        Subject::Task(name) => prefix.u8(b'k').text(name).end(),
        Subject::Stream(id) => prefix.u8(b's').u64(id.0),
        Subject::Table(id) => prefix.u8(b't').u64(id.0),
        Subject::Stage(id) => prefix.u8(b'g').u64(id.0),
        Subject::View(id) => prefix.u8(b'v').u64(id.0),
    };
    with_subject.text(&key.code)
}

pub(super) fn last_number() -> Key {
    Key::new(b"Qn")
}

pub(super) fn problems() -> Key {
    Key::new(b"Qp")
}

pub(super) fn problem(key: &ProblemKey) -> Key {
    append(problems(), key)
}

pub(super) fn acknowledgements() -> Key {
    Key::new(b"Qk")
}

pub(super) fn acknowledgement(key: &ProblemKey) -> Key {
    append(acknowledgements(), key)
}

pub(super) fn announcements(integration: &str) -> Key {
    Key::new(b"Qa").text(integration).end()
}

pub(super) fn announcement(integration: &str, problem: u64) -> Key {
    announcements(integration).u64(problem)
}

/// An index of the announcements that have a message to send.
pub(super) fn all_unsent(integration: &str) -> Key {
    Key::new(b"Qu").text(integration).end()
}

pub(super) fn unsent(integration: &str, problem: u64) -> Key {
    all_unsent(integration).u64(problem)
}

pub(super) fn delivery_failure(integration: &str) -> Key {
    Key::new(b"Qf").text(integration)
}

pub(super) fn former_name(table: TableId) -> Key {
    Key::new(b"Qr").u64(table.0)
}

pub(super) fn stage_surveys() -> Key {
    Key::new(b"Qg")
}

pub(super) fn stage_survey(stage: StageId) -> Key {
    stage_surveys().u64(stage.0)
}
