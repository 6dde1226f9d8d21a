//! Tests of whole nodes, linked as one program.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod cluster;
mod memory_network;
mod simulation;
mod single_node;
mod slow_snapshot;
mod support;
