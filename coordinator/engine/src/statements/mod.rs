//! The implementation of each statement, one file per kind. A statement is bound to the objects that it names, and becomes a
//! job or a command.

pub(crate) mod adopt;
pub(crate) mod alter_table;
mod catalog;
mod connections;
mod constraints;
pub(crate) mod copy;
pub(crate) mod create_or_alter;
mod create_table;
mod event_sources;
pub(crate) mod external_catalogs;
mod external_tables;
mod files;
pub(crate) mod ingest;
mod insert;
pub(crate) mod keyed;
mod keyed_external;
mod modify_columns;
mod mutate;
pub(crate) mod notifications;
mod optimize;
pub(crate) mod pipe_notes;
mod pipes;
mod processes;
mod remove;
mod revert;
mod rewrite_table;
mod session;
mod stages;
mod streams;
pub(crate) mod task_notes;
pub(crate) mod tasks;
mod unload;
pub(crate) mod vacuum;
mod verify;
mod views;
mod warehouses;
