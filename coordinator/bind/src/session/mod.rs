//! A statement's session context: the handle that identifies one run of it, settings and variables.

pub mod handle;
pub mod identity;
pub mod settings;
pub mod tuning;
pub mod variables;
