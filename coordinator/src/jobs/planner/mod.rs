//! Plans: what a job will do, kept so that any leader can go on with it.
//!
//! Comes in: bound statements. Goes out: plans for a job's record, claims and slices for the state, specs
//! for workers. It lists files and reads table metadata; it never decodes rows.

pub mod copy;
mod copy_files;
pub mod copy_questions;
mod earlier_uploads;
pub mod evolution;
pub mod level;
pub mod plan;
pub mod planning;
pub mod relations;
pub(crate) mod screening;
pub mod slice_commands;
pub mod slices;
pub mod slots;
pub mod spec;
pub mod splitting;
mod symlinks;
