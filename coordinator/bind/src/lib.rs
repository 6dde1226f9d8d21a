//! What a statement means before it runs: its session and class, the objects that it names, and the columns of its result.

pub mod audited;
pub mod change_table;
pub mod class;
pub mod columns;
pub mod execution;
pub mod external;
pub mod formats;
pub mod legacy;
pub mod name_errors;
pub mod names;
pub mod results;
pub mod rows;
pub mod schemas;
pub mod session;
