//! The module paths of versions 0.1.0 and 0.2.0, for programs that were written against them.
//!
//! The code is now in `stevedore-types`, `stevedore-storage`, `stevedore-iceberg` and `stevedore-server`.

mod compat;

pub use crate::compat::in_root::*;
