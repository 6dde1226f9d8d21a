//! The columns of everything that the coordinator answers itself.

pub(crate) mod statements;
pub(crate) mod system;
