//! Relates the loads in a table's ledger to the table's rows, for REVERT, VERIFY, RELOAD and ON_CHANGE = REPLACE.
//!
//! Finds loads in the ledger, and asks a worker how many rows each has. Changes no table: the scheduler does that.

pub mod addresses;
pub(crate) mod corrections;
pub mod earlier_formats;
pub mod inventory;
pub mod reload;
pub mod removal_plan;
pub(crate) mod rollbacks;
pub mod row_counts;
pub(crate) mod selection;
