//! The definitions of objects: how they are written, how two of them differ, and which changes are safe.
//!
//! Reads the state and returns text, commands and warnings. It does no I/O and proposes nothing. CREATE OR ALTER binds its
//! statement like CREATE, converts the command with [`in_place`], applies it to a [`preview`] of the state, and compares the
//! [`Definition`] before and after. [`tables`] are compared with their metadata instead.

mod definition;
pub mod fixes;
pub mod guards;
pub mod in_place;
pub mod positions;
pub mod preview;
pub mod rebuild_notes;
mod render;
mod script_warnings;
mod stored;
pub mod stored_copies;
pub mod tables;
mod users;
pub mod warnings;

pub use definition::Definition;
pub use render::settings_clause;
pub use stored::{Stored, Target};
