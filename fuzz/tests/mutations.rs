//! Runs every fuzz target on its seed inputs and on random mutations of them, without coverage instrumentation.
//!
//! `STEVEDORE_SEED` (default 1) selects other mutations. A failing input is saved to a file that `fuzz/run` accepts.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_fuzz::{KNOBS, seeds, targets};

const MUTATIONS: usize = 500;
/// With `STEVEDORE_TEST_FULL=1`.
const FULL_MUTATIONS: usize = 2_000;
const MAX_INPUT_BYTES: usize = 16 << 10;
/// An input that takes longer counts as a hang.
const DEADLINE: Duration = Duration::from_secs(60);
/// Delimiters, escapes and extreme lengths.
const SPECIAL_BYTES: &[u8] = b"\0\x01\x7f\x80\xff\n\r\t\"'\\,:{}[]()-.09e";

fn seed_inputs(target: &str) -> Vec<Vec<u8>> {
    let corpus = tempfile::tempdir().unwrap();
    seeds::write(corpus.path()).unwrap();
    let mut inputs: Vec<_> = std::fs::read_dir(corpus.path().join(target))
        .unwrap()
        .map(|entry| std::fs::read(entry.unwrap().path()).unwrap())
        .collect();
    inputs.sort();
    inputs
}

fn mutate(input: &mut Vec<u8>, random: &mut StdRng) {
    if input.is_empty() {
        input.push(random.random());
    }
    let start = random.random_range(0..input.len());
    let end = input.len().min(start + random.random_range(1..=16));
    match random.random_range(0..7) {
        0 => input[start] ^= 1 << random.random_range(0..8),
        1 => input[start] = *SPECIAL_BYTES.choose(random).unwrap(),
        2 => random.fill(&mut input[start..end]),
        3 => _ = input.drain(start..end),
        4 => input.insert(start, *SPECIAL_BYTES.choose(random).unwrap()),
        5 => {
            let copies = input[start..end].repeat(random.random_range(1..=8));
            let position = random.random_range(0..=input.len());
            input.splice(position..position, copies);
        }
        // The first bytes choose the format options.
        _ => {
            let position = start % KNOBS;
            input[position] = random.random();
        }
    }
    input.truncate(MAX_INPUT_BYTES);
}

fn check(name: &str, target: fn(&[u8])) {
    // The allocator's limit is for the whole process.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let seed = std::env::var("STEVEDORE_SEED").map_or(1, |text| text.parse().unwrap());
    println!("STEVEDORE_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let seeds = seed_inputs(name);
    let is_full = std::env::var("STEVEDORE_TEST_FULL").is_ok_and(|value| value == "1");
    let mutations = if is_full { FULL_MUTATIONS } else { MUTATIONS };
    let mutated = (0..mutations).map(|_| {
        let mut input = seeds.choose(&mut random).unwrap().clone();
        for _ in 0..random.random_range(1..=4) {
            mutate(&mut input, &mut random);
        }
        input
    });

    let (inputs, received) = mpsc::channel::<Vec<u8>>();
    let (done, finished) = mpsc::channel();
    let run = move || {
        received.iter().try_for_each(|input| {
            target(&input);
            done.send(())
        })
    };
    // libFuzzer runs a target on the main thread, which has 8 MiB of stack.
    std::thread::Builder::new().stack_size(8 << 20).spawn(run).unwrap();
    for input in seeds.iter().cloned().chain(mutated) {
        inputs.send(input.clone()).unwrap();
        if let Err(reason) = finished.recv_timeout(DEADLINE) {
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("fuzz-{name}"));
            std::fs::write(&path, input).unwrap();
            panic!("target {name} failed ({reason}); to repeat: fuzz/run {name} {}", path.display());
        }
    }
}

macro_rules! tests {
    ($($target:ident),*) => {
        mod mutations {$(
            #[test]
            #[ignore = "slow"]
            fn $target() {
                super::check(stringify!($target), super::targets::$target);
            }
        )*}
    };
}

tests!(
    archive,
    arrow_ipc,
    avro,
    blocks,
    cast,
    charset,
    csv,
    decompress,
    json,
    look,
    ndjson,
    options,
    orc,
    parquet,
    record_path,
    sql,
    tsv,
    values,
    variant,
    xlsx,
    xml
);
