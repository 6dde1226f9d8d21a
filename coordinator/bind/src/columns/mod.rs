//! The columns of all results that the coordinator produces itself.

pub mod pipes;
pub mod statements;
pub mod system;
