//! Job planning. A plan describes what a job will do, and is stored so that any leader can resume the job.
//!
//! Takes bound statements. Produces plans for job records, claims and slices for the state, and specs for workers. The
//! planner lists files and reads table metadata, but never decodes rows.

pub(crate) mod adoption;
pub(crate) mod content;
pub mod copied_files;
pub mod copy;
mod copy_files;
pub mod copy_questions;
pub mod deliveries;
mod earlier_uploads;
pub mod evolution;
pub mod keyed;
pub mod ledger_paths;
pub mod plan;
pub mod planning;
pub mod query_inputs;
pub mod readiness;
pub mod relations;
pub(crate) mod removal_slices;
pub mod row_sample;
pub mod screening;
pub mod shared_listing;
pub mod slice_commands;
pub mod slices;
pub mod slots;
pub mod source_ledger;
pub mod spec;
pub mod splitting;
pub mod spread;
pub(crate) mod table_query;
pub mod table_size;
