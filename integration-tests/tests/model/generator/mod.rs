//! Draws a history from a seed. Each history uses only some kinds of operations and files, so that those meet often.

pub mod alterations;
pub mod keyed;
mod layout;
mod nulls;
mod rebuilds;
mod reload;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::content::Content;
use super::operations::{Adoption, Dml, LOCAL, Op, Opt, Options, Refusal, Request, Reversal, Route, Script};

const ROUNDS: usize = 10;

type Draw = fn(&mut Generator) -> Op;
type Round = fn(&mut Generator) -> Vec<Op>;

const CHANGE: Draw =
    |g| Op::Change(g.pick(&[Dml::Delete, Dml::Update, Dml::Merge, Dml::Replace]), g.pick(&[0, 1, 2, 3]));
const OVERWRITE: Draw = |g| g.pick(&[Op::Deduplicate, Op::Change(Dml::Overwrite, 1)]);
const REVERT: Draw = |g| {
    Op::Revert(
        g.used_name(),
        g.pick(&[Reversal::File, Reversal::Forget, Reversal::AllDeliveries, Reversal::Job]),
    )
};
const REWRITE: Draw = |g| g.pick(&[Op::Compact, Op::RewriteFiles, Op::RewriteColumn, Op::NumberColumn]);
const CONSUME: Draw = |g| g.pick(&[Op::Consume, Op::Consume, Op::SumChanges]);

/// Single statements that write to the store, where they can be held or rejected.
const WRITERS: &[Draw] = &[CHANGE, OVERWRITE, REVERT, REWRITE, CONSUME, |_| Op::Rebuild];

const OTHERS: &[Draw] = &[
    |g| g.pipe(),
    |g| g.pick(&[Op::Pause, Op::Resume, Op::Refresh, Op::Retry, Op::DropPipe]),
    |g| g.pick(&[Op::Truncate, Op::Truncate, Op::Recreate]),
    |g| g.pick(&[Op::DropAndUndrop, Op::RenameAndBack, Op::AddColumn, Op::AddConstraint, Op::RecreateStage]),
    |g| Op::ChangeEndpoint { alias: g.chance(0.5) },
    |g| Op::Withdraw(g.used_name()),
    |_| Op::Restart,
    |g| g.pick(&[Op::Backup, Op::Restore, Op::Restore]),
];

struct Generator {
    random: StdRng,
    writers: Vec<Draw>,
    others: Vec<Draw>,
    contents: Vec<Content>,
    routes: Vec<Route>,
    /// The probability that a delivery has the name of an earlier one.
    reuse: f64,
    has_markers: bool,
    has_pipe: bool,
    names: Vec<String>,
}

pub fn script(seed: u64) -> Script {
    use Content::*;
    let mut random = StdRng::seed_from_u64(seed);
    let unusual = [Gzip, Wide, Rejected, BadRow, BadRow, BadRow, OpenQuote, Truncated, Archive];
    let mut generator = Generator {
        writers: WRITERS.sample(&mut random, 2).copied().collect(),
        others: OTHERS.sample(&mut random, 3).copied().collect(),
        contents: unusual.sample(&mut random, 2).copied().chain([Good; 3]).collect(),
        routes: vec![Route::Copy, *[Route::Copy, Route::Task, Route::Upload].choose(&mut random).unwrap()],
        reuse: *[0.0, 0.4, 0.8].choose(&mut random).unwrap(),
        has_markers: random.random_bool(0.2),
        has_pipe: random.random_bool(0.8),
        names: Vec::new(),
        random,
    };
    let setting = match seed % 3 {
        0 => Some(Op::AddNoise),
        1 if !generator.contents.contains(&Archive) => Some(Op::SplitFiles),
        _ => None,
    };
    let merges_on_read = seed.is_multiple_of(2).then_some(Op::MergeOnRead);
    if merges_on_read.is_some() {
        generator.writers.extend([CHANGE, CHANGE, CONSUME]);
    }
    Script(
        setting
            .into_iter()
            .chain(merges_on_read)
            .chain(with_redeployment(generator.history(seed)))
            .flat_map(|op| generator.with_transactions(op))
            .flat_map(|op| with_dismissal(op, seed))
            .collect(),
    )
}

/// Two of five histories dismiss what the pipe has given up on. This draws no random number, so the other steps stay the same.
fn with_dismissal(op: Op, seed: u64) -> Vec<Op> {
    if op == Op::Poll && seed % 5 >= 3 { vec![op, Op::Dismiss] } else { vec![op] }
}

/// Redeploys while a load is held, or else in the middle of the history.
fn with_redeployment(mut ops: Vec<Op>) -> Vec<Op> {
    let meanwhile = ops.iter_mut().find_map(|op| match op {
        Op::During(_, held, others) if matches!(**held, Op::Poll | Op::Load(..)) => Some(others),
        _ => None,
    });
    match meanwhile {
        Some(others) => others.insert(0, Op::Redeploy),
        None => ops.insert(ops.len() / 2, Op::Redeploy),
    }
    ops
}

impl Generator {
    fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).unwrap().clone()
    }

    fn history(&mut self, seed: u64) -> Vec<Op> {
        let mut ops = vec![Op::EnableVersioning, Op::EnableEvolution];
        ops.retain(|_| self.chance(0.4));
        if seed % 3 == 1 {
            ops.push(Op::EnableKms);
        }
        if self.has_pipe {
            ops.extend([self.pipe(), Op::Backup]);
        }
        let first = self.load();
        ops.extend(self.with_deliveries(first));
        let mut rounds = self.alterations(seed);
        rounds.resize(ROUNDS, Self::round);
        rounds.shuffle(&mut self.random);
        for draw in rounds {
            let round = draw(self);
            let remedy = self.remedy(round.last().unwrap());
            ops.extend(round.into_iter().chain(remedy));
        }
        ops.push(Op::SendCopies);
        // Whatever still waits must be loadable.
        let tolerant = vec![Opt::Continue, Opt::SkipChanged, Opt::AcceptWarned];
        ops.extend([Op::Resume, Op::Retry, Op::Load(Route::Copy, vec![Opt::SkipFile, Opt::SkipChanged])]);
        ops.extend([Op::Load(Route::Copy, tolerant), Op::Consume]);
        ops
    }

    /// Precedes some undisturbed loads with one that is rolled back, and runs some in a transaction.
    fn with_transactions(&mut self, op: Op) -> Vec<Op> {
        let Op::Load(route @ (Route::Copy | Route::Upload), mut options) = op.clone() else {
            return vec![op];
        };
        let mut allowed = options.clone();
        allowed.retain(|option| !matches!(option, Opt::Replace | Opt::Rejects));
        if allowed == options && self.chance(0.4) {
            options.push(Opt::InTransaction);
        }
        let rolled_back = self.chance(0.3).then_some(Op::RolledBackLoad(route, allowed));
        rolled_back.into_iter().chain([Op::Load(route, options)]).collect()
    }

    fn round(&mut self) -> Vec<Op> {
        use Request::*;
        let load = self.load();
        match self.random.random_range(0..40) {
            0..10 => self.with_deliveries(load),
            10..19 => vec![self.statement()],
            // Its statements are not atomic, so a user must not run it during a load.
            19 => vec![Op::Swap],
            20..29 => {
                let mut ops = self.deliveries(&load);
                let others = (0..self.pick(&[1, 1, 2])).flat_map(|_| self.interruption()).collect();
                ops.push(Op::During(
                    self.pick(&[List, Read, Read, Write, Write, Commit, Purge]),
                    load.into(),
                    others,
                ));
                ops
            }
            29..35 => {
                let others = if self.chance(0.7) { self.with_deliveries(load) } else { self.interruption() };
                vec![Op::During(self.pick(&[Write, Write, Commit]), self.writer().into(), others)]
            }
            35..39 => {
                let (mut ops, request) =
                    (self.deliveries(&load), self.pick(&[List, Read, Read, Write, Commit, Purge]));
                ops.push(Op::Failing(request, self.refusal(request), load.into()));
                ops
            }
            _ => vec![Op::Failing(self.pick(&[Write, Commit]), self.refusal(Write), self.writer().into())],
        }
    }

    /// What a user usually does next, without which the pipe would be idle for the rest of the history.
    fn remedy(&mut self, op: &Op) -> Option<Op> {
        use Adoption::*;
        let remedy = match op {
            Op::Rebuild | Op::Swap | Op::ChangeEndpoint { alias: false } => {
                Op::Adopt(self.pick(&[History, History, Nothing, Files]))
            }
            Op::DropPipe => self.pipe(),
            Op::Restore => Op::Resume,
            Op::During(_, held, others) => {
                return others.iter().chain([&**held]).find_map(|op| self.remedy(op));
            }
            _ => return None,
        };
        self.chance(0.8).then_some(remedy)
    }

    fn refusal(&mut self, request: Request) -> Refusal {
        let lasting = if request == Request::Read { Refusal::Missing } else { Refusal::Denied };
        self.pick(&[lasting, Refusal::Denied, Refusal::Internal, Refusal::Busy])
    }

    fn interruption(&mut self) -> Vec<Op> {
        match self.random.random_range(0..5) {
            0 => vec![Op::Deliver(self.used_name(), Content::Good)],
            1 => {
                let load = self.load();
                self.with_deliveries(load)
            }
            _ => vec![self.statement()],
        }
    }

    fn writer(&mut self) -> Op {
        self.pick(&self.writers.clone())(self)
    }

    fn statement(&mut self) -> Op {
        if self.chance(0.4) { self.writer() } else { self.pick(&self.others.clone())(self) }
    }

    /// Prefers the latest name, whose file may be loading.
    fn used_name(&mut self) -> String {
        let skipped = if self.chance(0.5) { self.names.len().saturating_sub(1) } else { 0 };
        self.names[skipped..].choose(&mut self.random).map_or("day=1/a.csv", String::as_str).to_owned()
    }

    fn with_deliveries(&mut self, load: Op) -> Vec<Op> {
        self.deliveries(&load).into_iter().chain([load]).collect()
    }

    fn deliveries(&mut self, load: &Op) -> Vec<Op> {
        if matches!(load, Op::Load(Route::Upload, _)) {
            let name = format!("{LOCAL}{}.csv", self.pick(&["a", "b"]));
            return vec![Op::Deliver(name, self.pick(&[Content::Good, Content::Good, Content::BadRow]))];
        }
        let mut ops = Vec::new();
        for _ in 0..self.pick(&[1, 1, 2, 3]) {
            let directory = self.pick(&["day=1/", "day=2/"]);
            let end = if self.chance(0.03) { "a.csv.part" } else { self.pick(&["a.csv", "b.csv"]) };
            let name = if self.chance(self.reuse) {
                self.used_name()
            } else {
                format!("{directory}{}{end}", self.names.len())
            };
            self.names.push(name.clone());
            ops.push(Op::Deliver(name, self.pick(&self.contents.clone())));
            if self.has_markers && self.chance(0.2) {
                ops.push(Op::Mark(directory.to_owned()));
            }
        }
        ops.extend(self.chance(0.1).then_some(Op::LoseEvents));
        ops
    }

    fn load(&mut self) -> Op {
        if self.has_pipe && self.chance(0.6) {
            return Op::Poll;
        }
        let (route, mut options) = (self.pick(&self.routes.clone()), self.options(0.4));
        if self.chance(0.4) {
            options.push(self.pick(&[
                Opt::SkipWarned,
                Opt::AbortWarned,
                Opt::AcceptWarned,
                Opt::AcceptWarned,
            ]));
        }
        if route == Route::Upload {
            use Opt::*;
            options.retain(|option| {
                matches!(option, Continue | SkipFile | SkipChanged | Replace | Append | FailChanged)
            });
        }
        Op::Load(route, options)
    }

    fn pipe(&mut self) -> Op {
        Op::CreatePipe(self.pipe_options())
    }

    fn pipe_options(&mut self) -> Options {
        self.has_pipe = true;
        let mut options = self.options(0.15);
        options.extend(self.chance(0.4).then_some(Opt::Events));
        options.extend(self.chance(0.2).then_some(Opt::SmallBatches));
        if self.chance(0.4) {
            options.push(self.pick(&[Opt::SkipWarned, Opt::AcceptWarned]));
        }
        options
    }

    /// `filtered` is the probability of a filter.
    fn options(&mut self, filtered: f64) -> Options {
        use Opt::*;
        let groups: [(f64, &[Opt]); 7] = [
            (0.8, &[Continue, Continue, Continue, SkipFile]),
            (0.4, &[Rejects]),
            (0.55, &[Replace, Replace, Replace, Append, SkipChanged, FailChanged]),
            (0.45, &[Purge]),
            (if self.contents.contains(&Content::Wide) { 0.5 } else { 0.05 }, &[Rescue, Rescue, FieldCount]),
            (if self.has_markers { 0.7 } else { 0.0 }, &[Marker]),
            (filtered, &[FirstDay, FirstDay, RowFilter, Pattern]),
        ];
        let mut options = Options::new();
        for (probability, group) in groups {
            if self.chance(probability) {
                options.push(self.pick(group));
            }
        }
        if options.contains(&Purge) && self.chance(0.5) {
            options.push(Archive);
        }
        if options.contains(&Marker) && self.chance(0.6) {
            options.retain(|option| !matches!(option, Continue | SkipFile));
            options.push(SkipDelivery);
        }
        options
    }
}
