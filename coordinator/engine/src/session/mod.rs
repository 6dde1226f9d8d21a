//! A statement's session context: the handle that identifies one run of it, settings and variables.

pub(crate) mod handle;
pub(crate) mod identity;
pub(crate) mod settings;
pub(crate) mod tuning;
pub(crate) mod variables;
