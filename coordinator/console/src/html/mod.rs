//! The parts that pages are made of. maud escapes every value; nothing here may bypass that with `from_already_escaped`.

pub(crate) mod charts;
mod control_characters;
pub(crate) mod format;
pub(crate) mod graph;
pub(crate) mod layout;
pub(crate) mod list;
pub(crate) mod paging;
pub(crate) mod url;
pub(crate) mod widgets;
