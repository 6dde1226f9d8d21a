//! How the replicated state is stored: its keys, the encoding of its records, and the views through which they are read.
//!
//! Knows no rule by which the state changes. Fails only if the store is unreadable or a record is corrupt.

pub mod keys;
pub mod overlay;
pub mod view;
