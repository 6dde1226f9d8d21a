//! What a file that does not fit its table contains, and the changes under which it loads.

mod fix;
mod profile;
mod statements;

pub use self::fix::{Answer, Change, Fix, LoadFix, PipeFix, Question};
pub use self::profile::{
    Digits, Example, Field, Misfits, Profile, Rename, SampleProfile, Stop, UnmatchedNames, Values,
};
pub use self::statements::{copy_clauses, table_statements};

/// The feature level of workers that profile files, and of the state that stores fixes.
pub const LEVEL: u32 = 5;
/// The feature level of the state that stores questions without a recommendation.
pub const RECOMMENDATION_LEVEL: u32 = 6;
