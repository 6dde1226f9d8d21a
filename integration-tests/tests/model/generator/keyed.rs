//! Histories in which the table is the change table of keyed tables and followers, so that it cannot be dropped or replaced.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::alterations::ALTERATIONS;
use super::{CHANGE, Draw, Generator, OVERWRITE, REVERT, REWRITE, Round};
use crate::model::content::Content;
use crate::model::operations::{Keying, Op, Opt, Request, Route, Script};

/// Keys and sequences. `day` and `v` have few values, so sequences are often equal. Without a sequence, reused names are refused.
const ORDERS: &[(&str, &str)] =
    &[("v", "day"), ("day", "v"), ("v day", "id"), ("v", "day id"), ("id", "day")];
const ORDERS_WITH_TIES: &[(&str, &str)] = &[("v", "day"), ("day", "v"), ("", "day"), ("", "v")];

/// Those in which `v` can have a placeholder.
const ORDERS_WITHOUT_V: &[(&str, &str)] = &[("day", "id"), ("day", "id"), ("id", "day")];

const OPTIONS: &[&str] =
    &["PARTITION BY (day) DEFER_REWRITES = TRUE", "", "WRITE_MODE = COPY_ON_WRITE", "DEFER_REWRITES = TRUE"];

/// The kinds of changes that are not in [`KEYED_ALTERATIONS`].
const OTHER_KINDS: usize = 7;

const KEYED_ALTERATIONS: &[Round] = &[
    // Type changes
    Generator::convert_column,
    // Replaced keyed tables
    Generator::replace_keyed,
];

const OTHERS: &[Draw] = &[
    |g| g.pick(&[Op::RenameAndBack, Op::AddColumn, Op::Truncate]),
    |g| g.pick(&[Op::Restart, Op::Backup]),
    |_| Op::CompactKeyed,
    |_| Op::ApplyChanges,
];

pub fn script(seed: u64) -> Script {
    script_of(seed, Generator::keyed_history)
}

/// Only followers, so that theirs are the refreshes that are interrupted.
pub fn follower_script(seed: u64) -> Script {
    script_of(seed, Generator::follower_history)
}

fn script_of(seed: u64, history: fn(&mut Generator) -> Vec<Op>) -> Script {
    let mut random = StdRng::seed_from_u64(seed);
    let mut generator = Generator {
        writers: vec![REVERT, CHANGE, *[REWRITE, REWRITE, OVERWRITE].choose(&mut random).unwrap()],
        others: OTHERS.to_vec(),
        contents: vec![Content::Good, Content::Good, Content::Wide, Content::BadRow],
        routes: vec![Route::Copy, Route::Upload],
        reuse: 0.2,
        has_markers: false,
        has_pipe: false,
        names: Vec::new(),
        random,
    };
    let mut ops = history(&mut generator);
    // A failed file in a pipe would stop the refreshes.
    let has_pipe = ops.iter().any(|op| matches!(op, Op::CreatePipe(_)));
    for op in &mut ops {
        if let Op::Key(keying) = op {
            keying.resyncs &= !has_pipe;
        }
    }
    Script(super::with_redeployment(ops))
}

/// Keyed tables must also follow corrections with other keys, and files that load twice. Other rounds have the defaults.
fn load_with(on_change: Opt) -> Op {
    Op::Load(Route::Copy, vec![Opt::Continue, Opt::AcceptWarned, on_change])
}

fn follower(table: &str, is_automatic: bool, options: &str) -> Op {
    Op::Key(Keying {
        table: table.to_owned(),
        key: Vec::new(),
        sequence: Vec::new(),
        with_ties: false,
        deletes: false,
        resyncs: false,
        placeholder: None,
        is_automatic,
        options: options.to_owned(),
    })
}

impl Generator {
    fn keying(&mut self, table: &str, with_ties: bool) -> Op {
        let has_placeholder = !with_ties && self.chance(0.4);
        let orders = if has_placeholder { ORDERS_WITHOUT_V } else { ORDERS };
        let (key, sequence) = self.pick(if with_ties { ORDERS_WITH_TIES } else { orders });
        let resyncs = sequence != "id" && self.chance(0.4);
        let [key, sequence] =
            [key, sequence].map(|list| list.split_whitespace().map(str::to_owned).collect());
        Op::Key(Keying {
            table: table.to_owned(),
            key,
            sequence,
            with_ties,
            deletes: self.chance(if with_ties { 0.3 } else { 0.8 }),
            resyncs,
            placeholder: has_placeholder.then(|| self.pick(&["early", "later", "other"]).to_owned()),
            is_automatic: self.chance(0.3),
            options: self.pick(OPTIONS).to_owned(),
        })
    }

    fn keyed_history(&mut self) -> Vec<Op> {
        let mut ops = vec![Op::SmallSlices, Op::MergeOnRead, Op::EnableEvolution];
        ops.retain(|_| self.chance(0.5));
        let mut tables = [self.keying("latest", false), self.keying("tied", true)];
        // The refresh of the first is the one that is held.
        tables.shuffle(&mut self.random);
        ops.extend(tables);
        ops.push(follower("copied", false, ""));
        ops.extend(self.changes_and_refreshes(OTHER_KINDS + KEYED_ALTERATIONS.len()));
        let late = Op::Deliver("day=1/00late.csv".to_owned(), Content::Good);
        ops.extend([Op::Seal, late, load_with(Opt::SkipChanged), Op::Consume, Op::ApplyChanges]);
        ops
    }

    fn follower_history(&mut self) -> Vec<Op> {
        let mut ops = vec![Op::SmallSlices, Op::MergeOnRead, Op::EnableEvolution];
        ops.retain(|_| self.chance(0.5));
        ops.extend([
            follower("copied", false, self.pick(OPTIONS)),
            follower("eager", true, self.pick(OPTIONS)),
            // A restore would otherwise turn schema evolution off again.
            Op::Backup,
        ]);
        // Of the alterations, a follower has only the type change.
        ops.extend(self.changes_and_refreshes(OTHER_KINDS + 1));
        // Appends take a path of their own, also when a compaction has mixed their rows with older ones.
        for refresh in 0..4 {
            ops.push(Op::ApplyChanges);
            ops.extend(self.with_deliveries(load_with(Opt::SkipChanged)));
            ops.extend(self.chance(0.5).then_some(Op::Compact));
            ops.extend(self.refresh(refresh));
        }
        ops.push(Op::ApplyChanges);
        ops
    }

    fn changes_and_refreshes(&mut self, kinds: usize) -> Vec<Op> {
        let mut ops = Vec::new();
        if self.chance(0.3) {
            ops.extend([self.pipe(), Op::Backup]);
        }
        ops.extend((0..3).flat_map(|_| self.deliveries(&Op::Poll)));
        ops.extend([load_with(Opt::Replace), Op::ApplyChanges]);
        let mut changes: Vec<usize> = (0..kinds).collect();
        let mut refreshes = changes.clone();
        changes.shuffle(&mut self.random);
        refreshes.shuffle(&mut self.random);
        for (change, refresh) in changes.into_iter().zip(refreshes) {
            ops.extend(self.change(change));
            ops.extend(self.refresh(refresh));
        }
        ops
    }

    /// Every history has each kind.
    fn change(&mut self, kind: usize) -> Vec<Op> {
        match kind {
            0 => vec![Op::Deliver(self.used_name(), Content::Good), load_with(Opt::Replace)],
            // The names and record numbers of the two versions are equal.
            1 if self.chance(0.7) => {
                vec![Op::Deliver(self.used_name(), Content::Good), load_with(Opt::Append)]
            }
            // Loads every file a second time.
            1 => vec![Op::ChangeEndpoint { alias: false }, load_with(Opt::Append)],
            2 => vec![Op::NameKeyedTable, REVERT(self)],
            3 => vec![self.writer(), self.statement()],
            4 => self.with_deliveries(load_with(Opt::Replace)),
            5 => self.pick(ALTERATIONS)(self),
            6 => self.round().into_iter().filter(|op| *op != Op::Swap).collect(),
            _ => KEYED_ALTERATIONS[kind - OTHER_KINDS](self),
        }
    }

    /// Only a column that has values shows whether the keyed tables lose them.
    fn convert_column(&mut self) -> Vec<Op> {
        [vec![Op::FillNulls, Op::ApplyChanges], self.disturbed(Op::RewriteColumn)].concat()
    }

    fn replace_keyed(&mut self) -> Vec<Op> {
        let replacement = if self.chance(0.5) {
            let others = self.interruption();
            vec![Op::During(Request::Write, Op::ReplaceKeyed.into(), others)]
        } else {
            self.disturbed(Op::ReplaceKeyed)
        };
        [vec![Op::ApplyChanges, Op::ReplaceKeyedBadly], replacement].concat()
    }

    fn refresh(&mut self, kind: usize) -> Option<Op> {
        let (request, apply) = (self.pick(&[Request::Write, Request::Commit]), Op::ApplyChanges);
        Some(match kind {
            0 => Op::During(request, apply.into(), vec![Op::Restart]),
            1 => Op::During(request, apply.into(), vec![Op::Restore]),
            2 => Op::During(request, apply.into(), self.interruption()),
            3 => Op::Failing(request, self.refusal(request), apply.into()),
            4 => return None,
            _ => apply,
        })
    }
}
