//! Keeps keyed tables current: binds their definitions, protects their change tables, and starts their refreshes.
//!
//! Nothing here is needed for exactly-once results, which the state enforces with the stream offset. Whatever prevents a refresh
//! is recorded in the table's status, and the leader tries again.

mod columns;
pub mod define;
mod detach;
pub mod driver;
mod external;
pub mod guards;
mod refresher;
pub mod retention;

pub use detach::prepare_detach;
pub use refresher::{refresh, verify};
