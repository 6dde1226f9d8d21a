//! The columns of all results that the coordinator produces itself.

pub(crate) mod pipes;
pub(crate) mod statements;
pub(crate) mod system;
