//! Decides how files are loaded when the user writes no COPY: for `plan_load`, `stevedore load`, `init` and the web console.
//!
//! Does no I/O: the caller's [`plan::Server`] runs the queries.

mod ambiguous;
mod columns;
mod compare;
mod detector;
pub mod dialect;
pub mod feed;
mod format;
mod notes;
pub mod plan;
pub mod remembered;
mod report;
mod source;
mod table;
mod table_evidence;
pub mod typing;

pub use detector::{Detected, FIRST_FILES, Request};
pub use format::{FormatOptions, Header, join_options, options};
pub(crate) use report::member_pattern;
pub use report::{FileReport, name_patterns};
pub use source::{Messages, Source};
