//! Rebuilt tables: where their rows were copied from, and ALTER TABLE … SWAP WITH. Feature level 4.
//!
//! A query copies rows without their load history. The [`Origins`] of a table say which histories and files its rows may stem
//! from, until ADOPT or a swap settles them. Loads are ordered against a copy by commit numbers, never by time.

mod command;
mod origins;
mod recent_loads;
mod swap;

pub(crate) use self::command::run;
pub use self::command::{Decision, RebuildCommand};
pub(crate) use self::origins::after_commit;
pub use self::origins::{Baseline, CopiedTable, FileSet, Origins, QueriedFiles, QueryInputs, origins};
pub(crate) use self::swap::exchange_names;
pub use self::swap::{SwapSide, history_to_carry};

pub const LEVEL: u32 = 4;
