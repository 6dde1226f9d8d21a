//! The one list of open problems, from which `system.problems`, `stevedore status`, the console, metrics and webhooks derive.
//!
//! A *survey* applies the `rules` to the state and to the running processes, and returns findings. Any coordinator can make one,
//! so the list never lags behind its causes. The leader's `watcher` repeats the survey, records when problems open and close, and
//! queues their announcements. It sends nothing itself, and a survey never changes anything.

mod finding;
mod inspector;
mod list;
mod problem;
mod recipients;
mod rules;
mod scope;
mod survey;
mod target;
mod tracker;
mod warning_summaries;
mod watcher;

pub use self::inspector::{Inspector, StreamBacklog};
pub use self::problem::{DEFAULT_WARNING_HOURS, ObjectType, Problem, ProblemFilter, ProblemKind, Severity};
pub use self::rules::processes::process_problems;
pub use self::scope::ProblemObject;
pub use self::survey::Surveyor;
pub use self::watcher::watch;
