//! What a file that does not fit its table contains, and the changes under which it loads.

mod acceptance;
mod fix;
mod load_fix;
mod pipe_fix;
mod profile;
mod statements;
mod value_sample;

pub use self::acceptance::Acceptance;
pub use self::fix::{AffectedColumn, Answer, Change, Fix, Question};
pub use self::load_fix::LoadFix;
pub use self::pipe_fix::PipeFix;
pub use self::profile::{
    BadRecords, DetectedLayout, Digits, Example, Field, Misfits, Profile, Rename, SampleProfile, Stop,
    UnmatchedNames, Values,
};
pub use self::statements::{accepted_rows, copy_clauses, table_statements};
pub use self::value_sample::{Agreement, ValueSample, ValueSampler};

/// The EMPTY_FILE_COLUMN that `init` and fixes add.
pub const EMPTY_COLUMN: &str = "_empty";

/// The feature level of workers that profile files, and of the state that stores fixes.
pub const LEVEL: u32 = 5;
