//! A large snapshot takes longer to install than the log takes to fill.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_raft::{NodeConfig, NodeCore, SnapshotPieces, Start, Stores, Transport};
use stevedore_types::ids::NodeId;

use crate::support::{Counting, bytes, config};

#[derive(Default)]
struct Outbox {
    messages: Mutex<Vec<(NodeId, Vec<Bytes>)>>,
    snapshots: Mutex<Vec<(Bytes, SnapshotPieces)>>,
}

impl Transport for Outbox {
    fn send(&self, to: NodeId, messages: Vec<Bytes>) {
        self.messages.lock().push((to, messages));
    }

    fn send_snapshot(&self, _to: NodeId, message: Bytes, file: PathBuf) {
        self.snapshots.lock().push((message, SnapshotPieces::open(&file).unwrap()));
    }
}

/// Runs the first nodes of a cluster, with one proposal per tick. Messages to the others are lost.
fn run(nodes: &mut [NodeCore<Counting>], outbox: &Outbox, ticks: usize) {
    for _ in 0..ticks {
        for node in nodes.iter_mut() {
            drop(node.submit(bytes("command")));
            node.tick().unwrap();
            node.cycle().unwrap();
            if let Some(job) = node.take_snapshot_job() {
                node.snapshot_made(job.run()).unwrap();
            }
        }
        for (to, messages) in outbox.messages.lock().drain(..) {
            if let Some(node) = nodes.get_mut(to.0 as usize - 1) {
                node.step_bytes(&messages).unwrap();
            }
        }
    }
}

#[test]
fn a_follower_that_is_silent_while_it_installs_needs_no_second_snapshot() {
    let outbox = Arc::new(Outbox::default());
    let mut nodes = [1, 2, 3].map(|id| {
        let config = NodeConfig {
            compact_after_entries: 60,
            log_tail_entries: 10,
            seed: Some(1),
            ..config(id, &[1, 2, 3])
        };
        let stores = Stores::open(&config, Start::Bootstrap).unwrap();
        NodeCore::open(config, Start::Bootstrap, stores, Counting, outbox.clone()).unwrap()
    });
    run(&mut nodes[..2], &outbox, 200);
    run(&mut nodes, &outbox, 20);
    let (message, pieces) = outbox.snapshots.lock().pop().unwrap();
    nodes[2].receive_snapshot(&message, pieces).unwrap();
    nodes[..2].iter_mut().for_each(|node| node.report_snapshot(NodeId(3), true));

    run(&mut nodes[..2], &outbox, 120);
    let applied = nodes[0].state().meta().applied;
    run(&mut nodes, &outbox, 20);

    assert!(outbox.snapshots.lock().is_empty());
    assert!(nodes[2].state().meta().applied >= applied);
}
