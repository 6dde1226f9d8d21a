//! Decides how files are loaded when the user writes no COPY: for `plan_load`, `stevedore load`, `init` and the web console.
//!
//! Does no I/O: the caller's [`plan::Server`] runs the queries.

#![doc(hidden)]

mod ambiguous;
mod columns;
mod compare;
mod compat;
mod detector;
#[doc(hidden)]
pub mod dialect;
#[doc(hidden)]
pub mod feed;
mod format;
mod notes;
mod older_releases;
#[doc(hidden)]
pub mod plan;
#[doc(hidden)]
pub mod remembered;
mod report;
mod source;
mod table;
mod table_evidence;
#[doc(hidden)]
pub mod typing;

pub use compat::{Column, Detector, check_new_columns};
pub use detector::{Detected, FIRST_FILES, Request};
pub use format::{FormatOptions, Header, join_options, options};
pub use report::{FileReport, member_pattern, name_patterns};
pub use source::{Messages, Source};
