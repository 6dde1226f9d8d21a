//! The mechanism on a real replica.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures::poll;
use stevedore_raft::{NoTransport, NodeConfig, RaftNode, Start};
use stevedore_server::timer::TestClock;
use stevedore_state::Command;
use stevedore_state::tasks::{self, Task, TaskCommand, TaskDefinition};
use stevedore_status::Dialer;
use stevedore_types::ids::NodeId;
use stevedore_types::worker_group::WorkerGroup;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::config::Peer;
use crate::peers::Peers;
use crate::state_machine::CommandMachine;
use crate::watched;

/// With one buffered event, subscribers miss most of them.
const EVENT_BUFFERS: [usize; 2] = [4_096, 1];

async fn leader(clock: &TestClock, event_buffer: usize) -> Replica {
    let mut config = NodeConfig::new(NodeId(1), "test", vec![NodeId(1)]);
    config.event_buffer = event_buffer;
    let node =
        RaftNode::start(config, Start::OpenOrBootstrap, CommandMachine, Arc::new(NoTransport)).unwrap();
    node.status().wait_for(|status| status.leads_with_current_state).await.unwrap();
    let peers = Peers::new("test", Peer::unknown(NodeId(1)), &[], Dialer::default()).unwrap();
    let replica = Replica::new(node, peers, Arc::new(clock.clone()));
    let raise =
        Command::RaiseLevel { level: stevedore_types::feature_level::KNOWN_LEVEL, version: "0".into() };
    replica.propose(raise).await.unwrap();
    replica.propose(Command::Bootstrap { cluster_id: "test".to_owned() }).await.unwrap();
    replica
}

async fn define_task(replica: &Replica, name: &str, body: &str) {
    let definition = TaskDefinition {
        database: "default".into(),
        warehouse: WorkerGroup::default(),
        schedule: None,
        after: Vec::new(),
        condition: None,
        suspend_after: None,
        error_integration: None,
        comment: String::new(),
        settings: BTreeMap::new(),
        body: body.into(),
        sealed: Default::default(),
    };
    let create = TaskCommand::Create {
        name: name.into(),
        owner: "root".into(),
        definition,
        if_not_exists: false,
        or_replace: true,
    };
    replica.propose(Command::Task(create)).await.unwrap();
}

/// The deadline is shorter than the longest sleep, which would hide a missed change.
async fn ends<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(45), wait).await.unwrap()
}

#[tokio::test]
async fn a_step_sleeps_until_what_it_read_changes_and_at_most_a_minute() {
    for event_buffer in EVENT_BUFFERS {
        let clock = TestClock::default();
        let replica = leader(&clock, event_buffer).await;
        let mut reading = Pacer::new(&replica, "reading");
        let mut reading = pin!(reading.run(async { tasks::task(&*replica.local(), "a").map(|_| NEVER) }));
        let mut unrelated = Pacer::new(&replica, "unrelated");
        let mut unrelated = pin!(unrelated.run(async { Ok(NEVER) }));
        assert!(poll!(&mut reading).is_pending());
        assert!(poll!(&mut unrelated).is_pending());

        tokio::join!(define_task(&replica, "a", "SELECT 1"), define_task(&replica, "b", "SELECT 1"));
        ends(reading).await;
        assert!(poll!(&mut unrelated).is_pending());
        clock.advance(Duration::from_secs(60));
        ends(unrelated).await;
    }
}

#[tokio::test]
async fn work_starts_and_stops_with_its_own_record() {
    for event_buffer in EVENT_BUFFERS {
        let replica = leader(&TestClock::default(), event_buffer).await;
        define_task(&replica, "a", "SELECT 1").await;
        let (sender, mut started) = mpsc::unbounded_channel();
        let work = |body: String| {
            let stopped = CancellationToken::new();
            sender.send((body, stopped.clone())).unwrap();
            let guard = stopped.drop_guard();
            async move {
                let _guard = guard;
                std::future::pending::<()>().await;
            }
        };
        let scenario = async {
            let (_, first) = started.recv().await.unwrap();
            define_task(&replica, "a", "SELECT 1").await;
            define_task(&replica, "b", "SELECT 2").await;
            let (body, second) = started.recv().await.unwrap();
            assert_eq!(body, "SELECT 2");

            define_task(&replica, "a", "SELECT 3").await;
            assert_eq!(started.recv().await.unwrap().0, "SELECT 3");
            first.cancelled().await;
            assert!(!second.is_cancelled());
            replica
                .propose(Command::Task(TaskCommand::Drop { name: "b".into(), if_exists: false }))
                .await
                .unwrap();
            second.cancelled().await;
        };
        tokio::select! {
            () = for_each(&replica, watched::tasks(), |task: Task| Some(task.definition.body), work) => panic!("it has ended"),
            () = ends(scenario) => {}
        }
    }
}
