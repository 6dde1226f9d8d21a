//! Runs a script on a new site, and shows the oracle what a user would see.
//!
//! The site is idle between steps. Operations overlap only where the script says so, which makes most failures repeatable.

mod actions;
mod checks;
mod keyed;
mod problems;

use std::cell::{Cell, RefCell};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use stevedore_cluster::config::Scheduling;
use stevedore_integration_tests::objectstore::{Operation, S3Error};
use stevedore_integration_tests::site::{Row, STAGE, Site};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::operations::{Keying, Op, Refusal, Request, Script};
use super::oracle::{Check, Oracle, Outcome, Rule, Setting, Violation};
use super::statements;

const STEP_DEADLINE: Duration = Duration::from_secs(50);

pub struct Failure {
    /// How many steps were begun.
    pub steps: usize,
    pub violation: Violation,
}

struct Driver {
    site: Site,
    oracle: RefCell<Oracle>,
    /// The files whose events have not been sent.
    events: RefCell<Vec<String>>,
    endpoints: RefCell<Vec<String>>,
    /// The result of the last statement of an operation.
    result: RefCell<Vec<Row>>,
    crash: Notify,
    keyings: Vec<Keying>,
    replaced_keyings: Vec<Keying>,
    names_keyed_table: Cell<bool>,
    merges_on_read: bool,
    has_noise: bool,
    is_verbose: bool,
}

async fn start_site(script: &Script) -> Site {
    let (has, keyings) = (|op| script.0.contains(&op), script.keyings());
    let mut scheduling = Scheduling::default();
    if has(Op::SplitFiles) {
        // A part has eight times as many.
        scheduling.lane_bytes = 2;
    }
    if has(Op::SmallSlices) {
        scheduling.slice_bytes = 2 << 10;
    }
    let site = Site::with_scheduling(scheduling).await;
    let [feed, two_fields] = statements::create_formats(has(Op::AddNoise), has(Op::SplitFiles));
    let table =
        if keyings.is_empty() { statements::create_table() } else { statements::create_change_table() };
    site.run("ALTER NOTIFICATION INTEGRATION alerts SET GROUP_INTERVAL = 1 SECOND").await;
    for sql in [&feed, &two_fields, "DROP TABLE t", &table, &statements::create_stage()] {
        site.run(sql).await;
    }
    for keying in &keyings {
        site.run(&statements::create_keyed_table(keying)).await;
    }
    site.back_up().await;
    site
}

pub async fn run(script: &Script, is_verbose: bool) -> Result<(), Failure> {
    let (site, keyings) = (start_site(script).await, script.keyings());
    let [merges_on_read, has_noise] = [Op::MergeOnRead, Op::AddNoise].map(|op| script.0.contains(&op));
    let (endpoints, (oracle, events, crash)) = (RefCell::new(vec![site.s3.endpoint()]), Default::default());
    let driver = Driver {
        site,
        oracle,
        events,
        endpoints,
        result: RefCell::default(),
        crash,
        keyings,
        replaced_keyings: script.replaced_keyings(),
        names_keyed_table: Cell::new(false),
        merges_on_read,
        has_noise,
        is_verbose,
    };
    let steps = script.0.iter().map(|op| driver.step(op).boxed_local());
    for (index, step) in steps.chain([driver.leave_unattended().boxed_local()]).enumerate() {
        let step = AssertUnwindSafe(step).catch_unwind();
        let result = match timeout(STEP_DEADLINE, step).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => {
                Rule::UnexpectedError.broken(panic.downcast_ref::<String>().map_or("a panic", |text| text))
            }
            Err(_) => Rule::Hang.broken("the step does not end"),
        };
        if let Err(violation) = result {
            driver.trace_state().await;
            return Err(Failure { steps: script.0.len().min(index + 1), violation });
        }
    }
    Ok(())
}

fn target(request: Request) -> (Operation, &'static str) {
    match request {
        Request::List => (Operation::List, "/lake"),
        Request::Read => (Operation::Read, STAGE),
        Request::Write => (Operation::Write, ".parquet"),
        Request::Commit => (Operation::Write, ".metadata.json"),
        Request::Purge => (Operation::Delete, STAGE),
    }
}

impl Driver {
    fn trace(&self, text: impl std::fmt::Display) {
        if self.is_verbose {
            println!("{} {text}", chrono::Utc::now().format("%T%.3f"));
        }
    }

    async fn step(&self, op: &Op) -> Check {
        self.start_stream().await;
        match op {
            Op::During(request, held, others) => self.overlap(*request, held, others).await?,
            Op::Failing(request, refusal, op) => self.with_refusals(*request, *refusal, op).await?,
            Op::Seal => self.seal().await?,
            Op::Dismiss => self.dismiss().await?,
            Op::Reload(reloading) => self.reload(*reloading).await?,
            Op::CopyToSpare => {
                // The oracle must know all rows that are copied.
                self.settle_and_check().await?;
                return self.perform(op).await.map(drop);
            }
            Op::SendCopies => return self.check_copies().await,
            Op::SendNull => return self.check_null_file().await,
            // Every step ends with that.
            Op::Poll => {}
            _ if op.is_silent() => return self.perform(op).await.map(drop),
            _ if op.reorganizes() => self.reorganize(op).await?,
            _ => match (op, self.perform(op).await?) {
                (_, None) => return Ok(()),
                (Op::Load(route, options), Some(Outcome::Done)) => {
                    self.observe().await?;
                    self.oracle.borrow().check_load(*route, options)?;
                }
                (Op::ReplaceKeyed | Op::ReplaceKeyedBadly, _) => self.check_old_or_new_keyed().await?,
                (Op::Revert(..), Some(Outcome::Done)) => self.check_reverted_keyed().await?,
                (Op::Consume, _) => self.check_stream().await?,
                _ => {}
            },
        }
        self.settle_and_check().await?;
        self.check_keyed_tables(op).await
    }

    /// Returns `None` if the operation does not apply, such as ALTER PIPE without a pipe.
    async fn perform(&self, op: &Op) -> Check<Option<Outcome>> {
        let Some(intent) = self.oracle.borrow_mut().begin(op) else { return Ok(None) };
        self.trace(format_args!("{op:?}"));
        let outcome = tokio::select! {
            biased;
            () = self.crash.notified(), if !matches!(op, Op::Restart | Op::Restore) => Outcome::Unknown,
            result = self.execute(&intent).boxed_local() => result.map_or_else(Outcome::Failed, |()| Outcome::Done),
        };
        if outcome != Outcome::Done {
            self.trace(format_args!("  {outcome:?}"));
        }
        self.oracle.borrow_mut().end(&intent, &outcome)?;
        Ok(Some(outcome))
    }

    async fn overlap(&self, request: Request, held: &Op, others: &[Op]) -> Check {
        self.oracle.borrow_mut().enter(Setting::Overlap);
        let (s3, (operation, part)) = (&self.site.s3, target(request));
        s3.hold_next(operation, part);
        let (ended, is_held) = (watch::Sender::new(false), Cell::new(true));
        let has_ended = async || drop(ended.subscribe().wait_for(|ended| *ended).await);
        let release = || {
            is_held.set(false);
            s3.release();
        };
        let first = async {
            tokio::select! {
                // A pipe continues on its own.
                () = s3.wait_until_held(1), if *held == Op::Poll => {}
                result = self.perform(held) => {
                    result?;
                    release();
                }
            }
            ended.send_replace(true);
            Ok(())
        };
        let meanwhile = async {
            tokio::select! {
                () = s3.wait_until_held(1) => {}
                () = has_ended() => {}
            }
            if *held == Op::ReplaceKeyed {
                self.check_old_or_new_keyed().await?;
            }
            for op in others {
                self.trace(format_args!("{request:?} is held: {}", is_held.get()));
                // An operation may have to wait for the held one. The limit only selects the interleaving.
                let likely_waits = request == Request::Commit || (op, held) == (&Op::Poll, &Op::Poll);
                let limit = Duration::from_millis(if likely_waits { 300 } else { 1_500 });
                let mut running = self.perform(op).boxed_local();
                match timeout(limit, &mut running).await {
                    Ok(result) => result?,
                    Err(_) => {
                        release();
                        running.await?
                    }
                };
                if !is_held.get() {
                    has_ended().await;
                }
                self.observe().await?;
            }
            release();
            Ok(())
        };
        tokio::try_join!(first, meanwhile).map(drop)
    }

    async fn with_refusals(&self, request: Request, refusal: Refusal, op: &Op) -> Check {
        self.oracle.borrow_mut().enter(Setting::Faults);
        // The client of the store retries the last two in real time.
        let (error, times) = match refusal {
            Refusal::Denied => (S3Error::DENIED, 6),
            Refusal::Missing => (S3Error::MISSING, 6),
            Refusal::Internal => (S3Error::INTERNAL, 2),
            Refusal::Busy => (S3Error::BUSY, 2),
        };
        let (operation, part) = target(request);
        self.site.s3.refuse(operation, part, 0, times, error);
        let pass_time = async {
            loop {
                sleep(Duration::from_millis(100)).await;
                self.site.clock.advance(Duration::from_secs(5));
            }
        };
        let result = tokio::select! {
            result = self.perform(op) => result,
            never = pass_time => never,
        };
        self.site.s3.forgive();
        result.map(drop)
    }
}
