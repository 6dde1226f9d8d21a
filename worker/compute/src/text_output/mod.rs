//! Encodes rows as the text files of an unload.

pub mod compress;
mod delimited;
mod fields;
pub mod text;
