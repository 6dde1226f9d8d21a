//! The SQL dialect for programs: the parser, and the statements that load detected files.
//!
//! This crate only defines the public paths of two internal crates.

pub use stevedore_parser::*;

/// Decides how files are loaded when the user writes no SQL.
pub mod load {
    pub use stevedore_detect::*;
}
