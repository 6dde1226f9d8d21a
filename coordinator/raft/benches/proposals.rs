//! Benchmarks proposals to a single on-disk node. Concurrent commands share one sync.
#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::Arc;

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use stevedore_raft::{Applied, NoTransport, NodeConfig, RaftNode, Start, StateMachine};
use stevedore_state::view::{ReadView, WriteBatch};
use stevedore_types::Result;
use stevedore_types::ids::NodeId;

/// Writes one key for each command.
struct LastIndex;

impl StateMachine for LastIndex {
    fn apply(&mut self, _view: &dyn ReadView, index: u64, _command: &[u8]) -> Result<Applied> {
        let mut batch = WriteBatch::default();
        batch.put("last", index.to_string());
        Ok(Applied { batch, result: Bytes::new(), events: Vec::new() })
    }
}

fn proposals(criterion: &mut Criterion) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // The system's temporary directory may be in memory, where a sync costs nothing.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut config = NodeConfig::new(NodeId(1), "bench", vec![NodeId(1)]);
    config.data_dir = Some(directory.path().to_owned());
    let node = RaftNode::start(config, Start::Bootstrap, LastIndex, Arc::new(NoTransport)).unwrap();
    runtime.block_on(node.status().wait_for(|status| status.leads_with_current_state)).unwrap();

    let mut group = criterion.benchmark_group("proposals");
    group.sample_size(10);
    // The claims of 20,000 files take about 150 commands of 40 KB.
    for (commands, size) in [(150, 40_000), (1, 16), (20_000, 16)] {
        let command = Bytes::from(vec![b'x'; size]);
        group.throughput(Throughput::Elements(commands));
        group.bench_function(format!("{commands} of {size} bytes at once"), |bencher| {
            bencher.iter(|| {
                let proposals = (0..commands).map(|_| node.propose(command.clone()));
                runtime.block_on(futures::future::try_join_all(proposals)).unwrap()
            });
        });
    }
    group.finish();
    runtime.block_on(node.shutdown(true)).unwrap();
}

criterion_group!(benches, proposals);
criterion_main!(benches);
