//! Job planning. A plan describes what a job will do, and is stored so that any leader can resume the job.
//!
//! Takes bound statements. Produces plans for job records, claims and slices for the state, and specs for workers. The
//! planner lists files and reads table metadata, but never decodes rows.

pub(crate) mod adoption;
pub(crate) mod content;
#[doc(hidden)]
pub mod copied_files;
pub mod copy;
mod copy_files;
pub mod copy_questions;
#[doc(hidden)]
pub mod deliveries;
mod earlier_uploads;
pub mod evolution;
#[doc(hidden)]
pub mod keyed;
#[doc(hidden)]
pub mod ledger_paths;
pub mod level;
pub mod plan;
pub mod planning;
#[doc(hidden)]
pub mod query_inputs;
#[doc(hidden)]
pub mod readiness;
pub mod relations;
pub(crate) mod removal_slices;
#[doc(hidden)]
pub mod row_sample;
#[doc(hidden)]
pub mod screening;
#[doc(hidden)]
pub mod shared_listing;
pub mod slice_commands;
pub mod slices;
pub mod slots;
#[doc(hidden)]
pub mod source_ledger;
pub mod spec;
pub mod splitting;
#[doc(hidden)]
pub mod spread;
pub(crate) mod table_query;
#[doc(hidden)]
pub mod table_size;
