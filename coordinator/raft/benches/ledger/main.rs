//! Measures the disk, memory and time that one coordinator needs for a large ledger.
//!
//! `cargo bench -p stevedore-raft --bench ledger -- synthetic=10000000 loaded=20000`
//!
//! | Argument | Default | Meaning |
//! |---|---|---|
//! | `synthetic` | 0 | Files written directly into the ledger first, which is cheap |
//! | `loaded` | 100000 | Files then loaded through the log, with all the commands of their jobs |
//! | `files_per_job` | 1000 | A divisor of 1,000 |
//! | `random_names` | 0 | 1 spreads new names over the whole ledger |
//! | `kept_jobs` | all | Older jobs are deleted, as those of a pipe are |
//! | `level` | 2 | 1 stores plain records, and finally measures their migration |
//! | `snapshot` | 1 | 0 skips the snapshot |
#![allow(clippy::unwrap_used, missing_docs)]

mod workload;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use stevedore_raft::{
    Applied, NoTransport, NodeConfig, NodeCore, SnapshotFolder, Start, StateMachine, StateStore, Stores,
};
use stevedore_state::ledger::StoreLedger;
use stevedore_state::{Command, Envelope, ReadView};
use stevedore_types::Result;
use stevedore_types::ids::NodeId;
use workload::{TABLE, Workload};

/// Files whose commands are proposed together.
const ROUND: u64 = 1_000;

/// The real state machine, plus a command of eight bytes that adds a round of synthetic files.
struct Machine(Workload);

impl StateMachine for Machine {
    fn apply(&mut self, view: &dyn ReadView, index: u64, command: &[u8]) -> Result<Applied> {
        let batch = if let Ok(first) = command.try_into().map(u64::from_be_bytes) {
            let generation = stevedore_state::catalog::table_by_id(view, TABLE)?.unwrap().ledger_generation;
            self.0.synthetic_records(generation, first..first + ROUND)
        } else {
            let applied = stevedore_state::apply(view, index, &Envelope::decode(command)?)?;
            applied.result.into_result()?;
            applied.batch
        };
        Ok(Applied { batch, ..Applied::default() })
    }
}

struct Node(NodeCore<Machine>);

impl Node {
    fn open(config: &NodeConfig, workload: Workload) -> Result<Self> {
        let start = Start::OpenOrBootstrap;
        let stores = Stores::open(config, start)?;
        let mut node =
            NodeCore::open(config.clone(), start, stores, Machine(workload), Arc::new(NoTransport))?;
        node.cycle()?;
        Ok(Self(node))
    }

    fn submit(&mut self, commands: impl IntoIterator<Item = Vec<u8>>) -> Result<()> {
        let replies: Vec<_> = commands.into_iter().map(|command| self.0.submit(command.into())).collect();
        self.0.cycle()?;
        replies.into_iter().for_each(|mut reply| drop(reply.try_recv().unwrap().unwrap()));
        self.0.tick()
    }

    fn run(&mut self, file: u64, commands: Vec<Command>) -> Result<()> {
        let time_ms = workload::time_ms(file);
        let encode = |(sequence, command)| {
            Envelope { proposer: "p".into(), sequence, time_ms, command }.encode().unwrap()
        };
        self.submit((self.0.state().meta().applied..).zip(commands).map(encode))
    }

    /// Loads a round of files. Returns the CPU time that their commit waits for, and the total with all background work.
    fn load(&mut self, workload: Workload, first: u64) -> Result<[Duration; 2]> {
        let jobs = (first..first + ROUND).step_by(workload.files_per_job as usize);
        let commands = jobs.clone().flat_map(|file| workload.load(file)).collect();
        let (started, applying) = (cpu_time("self"), cpu_time("thread-self"));
        self.run(first, commands)?;
        let committed = cpu_time("thread-self") - applying;
        // At real speed, claims reach the disk before they are finalized.
        self.0.state().sync()?;
        let kept_files = argument("kept_jobs", u64::MAX).saturating_mul(workload.files_per_job);
        let settle = jobs.map(|file| Command::SettleLedger { job: workload.job(file), limit: ROUND as u32 });
        let trim = Command::TrimJobs {
            before_ms: workload::time_ms(first.saturating_sub(kept_files)),
            limit: 2_000,
        };
        self.run(first, settle.chain(std::iter::repeat_n(trim, 8)).collect())?;
        self.0.state().sync()?;
        Ok([committed, cpu_time("self") - started])
    }

    fn load_all(&mut self, workload: Workload, files: Range<u64>) -> Result<Vec<[Duration; 2]>> {
        files.step_by(ROUND as usize).map(|first| self.load(workload, first)).collect()
    }

    /// Looks up files in name order, as a listing does.
    fn look_up(&self, workload: Workload, files: u64) -> Result<()> {
        let view = self.0.state().view();
        let ledger = StoreLedger::open(
            &view,
            &stevedore_state::catalog::table_by_id(&view, TABLE)?.unwrap(),
            &[workload::store()],
        )?;
        let mut paths: Vec<_> = (0..files).map(|file| workload.file(file).path).collect();
        paths.sort();
        timed(&format!("{files} lookups in order"), || {
            paths.iter().try_for_each(|path| {
                ledger.entry(&view, path).map(|entry| assert!(entry.loaded_by.is_some()))
            })
        })
    }
}

fn argument(name: &str, default: u64) -> u64 {
    let value = |argument: String| Some(argument.strip_prefix(name)?.strip_prefix('=')?.parse().unwrap());
    std::env::args().find_map(value).unwrap_or(default)
}

/// User and system time of `self` or `thread-self`, in steps of 10 ms.
fn cpu_time(of: &str) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{of}/stat")).unwrap();
    stat.split(' ')
        .skip(13)
        .take(2)
        .map(|ticks| Duration::from_millis(10) * ticks.parse::<u32>().unwrap())
        .sum()
}

fn timed<T>(what: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let (started, cpu) = (Instant::now(), cpu_time("self"));
    let result = work()?;
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak_kib: u64 =
        status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap().parse().unwrap();
    println!(
        "{what}: {:.2?}, CPU {:.2?} (peak memory so far: {} MiB)",
        started.elapsed(),
        cpu_time("self") - cpu,
        peak_kib / 1024
    );
    Ok(result)
}

fn megabytes(directory: &Path) -> u64 {
    std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>()
        / 1_000_000
}

fn main() -> Result<()> {
    let workload = Workload {
        synthetic: argument("synthetic", 0).next_multiple_of(ROUND),
        files_per_job: argument("files_per_job", ROUND),
        random_names: argument("random_names", 0) == 1,
    };
    assert!(ROUND.is_multiple_of(workload.files_per_job), "files_per_job must divide {ROUND}");
    let files = workload.synthetic + argument("loaded", 100_000).max(1).next_multiple_of(ROUND);
    // The system's temporary directory may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let path = |name| directory.path().join(name);
    let config =
        NodeConfig { data_dir: Some(path("")), ..NodeConfig::new(NodeId(1), "bench", vec![NodeId(1)]) };
    let print_disk =
        || println!("disk: state {} MB, log {} MB", megabytes(&path("state")), megabytes(&path("log")));
    let raise = |level| Command::RaiseLevel { level, version: String::new() };

    let (mut node, level) = (Node::open(&config, workload)?, argument("level", 2) as u32);
    node.run(
        0,
        vec![Command::Bootstrap { cluster_id: "bench".into() }, raise(level), workload::create_table()],
    )?;
    timed("synthetic files", || {
        (0..workload.synthetic)
            .step_by(ROUND as usize)
            .try_for_each(|first| node.submit([first.to_be_bytes().to_vec()]))
    })?;
    let times = timed("loaded files", || node.load_all(workload, workload.synthetic..files))?;
    for (index, what) in ["committed", "finalized and stored"].into_iter().enumerate() {
        let total: Duration = times.iter().map(|time| time[index]).sum();
        println!("{ROUND} new files {what}, mean: CPU {} ms", total.as_millis() / times.len() as u128);
    }
    print_disk();
    drop(node);
    let mut node = timed("restart", || Node::open(&config, workload))?;
    node.look_up(workload, files.min(100_000))?;
    if level < 2 {
        node.run(files, vec![raise(2)])?;
        timed("migration, until the store is idle for 3 s", || wait_until_idle(&path("state/db")))?;
        print_disk();
        timed("as many files loaded again", || {
            node.load_all(workload, files..2 * files - workload.synthetic)
        })?;
        print_disk();
    }
    if argument("snapshot", 1) == 1 {
        let folder = SnapshotFolder::open(&path("snapshots"))?;
        let manifest = timed("snapshot written", || folder.write(&node.0.state().view()))?;
        drop(node);
        let follower = StateStore::open(&path("follower"), config.state_cache_bytes)?;
        timed("snapshot installed", || folder.install(&manifest, &follower))?;
        println!(
            "disk: snapshot {} MB, installed {} MB",
            manifest.bytes / 1_000_000,
            megabytes(&path("follower"))
        );
    }
    Ok(())
}

fn wait_until_idle(file: &Path) -> Result<()> {
    while file.metadata()?.modified()?.elapsed().unwrap_or_default() < Duration::from_secs(3) {
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
