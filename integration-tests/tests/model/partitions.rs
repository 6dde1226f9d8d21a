//! A partitioned source table that Debezium replicates through one topic, with truncations and snapshots of single partitions.
//!
//! Whenever all files have arrived, in any order and perhaps twice, the keyed table must equal the source.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::site::Site;

const KEYS: u32 = 8;
const PARTITIONS: u32 = 2;
const ROUNDS: usize = 6;
const FILES_PER_ROUND: usize = 6;

/// A row is in the partition of its key.
#[derive(Default)]
struct Source {
    rows: BTreeMap<u32, u64>,
    lsn: u64,
}

impl Source {
    fn event(&self, op: &str, id: u32, snapshot: &str) -> Value {
        let table = format!("t_{}", id % PARTITIONS);
        let source =
            json!({"connector": "postgresql", "lsn": self.lsn, "table": table, "snapshot": snapshot});
        let row = json!({"id": id, "v": self.rows.get(&id)});
        match op {
            "t" => json!({"op": op, "source": source}),
            "d" => json!({"op": op, "source": source, "before": row}),
            _ => json!({"op": op, "source": source, "after": row}),
        }
    }

    fn next_events(&mut self, random: &mut StdRng) -> Vec<Value> {
        self.lsn += 1;
        let id = random.random_range(0..KEYS);
        let is_neighbour = |other: &u32| other % PARTITIONS == id % PARTITIONS;
        let neighbours: Vec<u32> = self.rows.keys().copied().filter(is_neighbour).collect();
        match (random.random_range(0..10), neighbours.as_slice()) {
            (0, _) => {
                self.rows.retain(|other, _| !is_neighbour(other));
                vec![self.event("t", id, "false")]
            }
            // The snapshot follows a delete that has no event.
            (1 | 2, [lost, kept @ .., last]) => {
                self.rows.remove(lost);
                let events = kept.iter().map(|id| self.event("r", *id, "true"));
                events.chain([self.event("r", *last, "last")]).collect()
            }
            (3, _) => {
                self.rows.remove(&id);
                vec![self.event("d", id, "false")]
            }
            _ => {
                self.rows.insert(id, self.lsn);
                vec![self.event("u", id, "false")]
            }
        }
    }
}

async fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let site = Site::start().await;
    site.run(
        "CREATE OR REPLACE TABLE t (id INT NOT NULL, v INT, _sequence VARCHAR NOT NULL, _deleted BOOLEAN NOT NULL, \
         _resync VARCHAR, _source_table VARCHAR NOT NULL)",
    )
    .await;
    site.run(
        "CREATE TABLE replica FROM CHANGES t ON (id) SEQUENCE BY (_sequence) DELETE WHEN _deleted \
         RESYNC BY (_resync) FOR EACH (_source_table) UNCHANGED VALUE '__debezium_unavailable_value'",
    )
    .await;
    let copy = "COPY INTO t FROM @s FILE_FORMAT = (TYPE = NDJSON CHANGE_FORMAT = DEBEZIUM) \
                ON_WARNING = ABORT EXCEPT (duplicate_content)";
    let mut source = Source::default();
    for round in 0..ROUNDS {
        let mut next_file =
            || String::from_iter(source.next_events(&mut random).iter().map(|event| format!("{event}\n")));
        let mut files: Vec<String> = (0..FILES_PER_ROUND).map(|_| next_file()).collect();
        files.push(files[0].clone());
        files.shuffle(&mut random);
        for (index, file) in files.iter().enumerate() {
            site.put(&format!("{round}-{index}.json"), file);
            if random.random() || index + 1 == files.len() {
                site.run(copy).await;
                site.run("ALTER TABLE replica REFRESH").await;
            }
        }
        let rows = site.run("SELECT id, v FROM replica").await;
        let found: BTreeMap<u32, u64> =
            rows.iter().map(|row| (row["id"].parse().unwrap(), row["v"].parse().unwrap())).collect();
        assert_eq!(
            (rows.len(), &found),
            (source.rows.len(), &source.rows),
            "seed {seed}, round {round}: {files:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_truncation_or_snapshot_replaces_only_its_partition() {
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 2) {
        Box::pin(run(seed)).await;
    }
}
