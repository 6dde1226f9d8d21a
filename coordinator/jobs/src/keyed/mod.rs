//! Keeps keyed tables current: binds their definitions, protects their change tables, and starts their refreshes.
//!
//! Nothing here is needed for exactly-once results, which the state enforces with the stream offset. Whatever prevents a refresh
//! is recorded in the table's status, and the leader tries again.

mod build;
mod catch_up;
mod columns;
mod condition;
mod conversion;
pub mod define;
mod detach;
pub mod driver;
mod external;
mod field_ids;
pub mod guards;
mod last_floor;
mod refresher;
mod resync;
pub mod retention;
pub mod type_change;
mod unloaded_files;

pub use build::BuildRequest;
pub use catch_up::{refresh_or_fail, refresh_pending};
pub use detach::{prepare_detach, stop_refreshes};
pub use refresher::{refresh, verify};
pub use unloaded_files::waits_for_held_files;
