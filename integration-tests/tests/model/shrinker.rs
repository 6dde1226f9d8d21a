//! Shortens a failing script for as long as it breaks the same rule.

use std::time::{Duration, Instant};

use stevedore_integration_tests::settings::number;

use super::content::Content;
use super::driver;
use super::operations::{Op, Route, Script};
use super::oracle::Violation;

struct Shrinker {
    ops: Vec<Op>,
    violation: Violation,
    deadline: Instant,
}

pub async fn shrink(script: Script, violation: Violation) -> (Script, Violation) {
    let deadline = Instant::now() + Duration::from_secs(number("STEVEDORE_MODEL_SHRINK_SECONDS", 90));
    let mut shrinker = Shrinker { ops: script.0, violation, deadline };
    let mut length = shrinker.ops.len();
    while length > 1 {
        length = length.min(shrinker.ops.len()).div_ceil(2);
        shrinker.remove_runs(length).await;
    }
    shrinker.simplify_steps().await;
    shrinker.remove_runs(1).await;
    (Script(shrinker.ops), shrinker.violation)
}

impl Shrinker {
    /// Keeps the last step, which showed the failure.
    async fn remove_runs(&mut self, length: usize) {
        let mut end = self.ops.len().saturating_sub(1);
        while end > 0 {
            let start = end.saturating_sub(length);
            self.try_replace(start, end, &[]).await;
            end = start.min(self.ops.len().saturating_sub(1));
        }
    }

    async fn simplify_steps(&mut self) {
        let mut index = 0;
        'steps: while let Some(op) = self.ops.get(index) {
            for replacement in simpler(op) {
                if self.try_replace(index, index + 1, &replacement).await {
                    continue 'steps;
                }
            }
            index += 1;
        }
    }

    async fn try_replace(&mut self, start: usize, end: usize, replacement: &[Op]) -> bool {
        let script = Script([&self.ops[..start], replacement, &self.ops[end..]].concat());
        if Instant::now() < self.deadline
            && let Err(failure) = driver::run(&script, false).await
            && failure.violation.rule == self.violation.rule
        {
            (self.ops, self.violation) = (script.0[..failure.steps].to_vec(), failure.violation);
            return true;
        }
        false
    }
}

fn without_one<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..items.len()).map(|index| [&items[..index], &items[index + 1..]].concat())
}

/// Sequences that could replace an operation.
fn simpler(op: &Op) -> Vec<Vec<Op>> {
    match op {
        Op::Deliver(name, content) if *content != Content::Good => {
            vec![vec![Op::Deliver(name.clone(), Content::Good)]]
        }
        Op::CreatePipe(options) => {
            without_one(options).map(|options| vec![Op::CreatePipe(options)]).collect()
        }
        Op::Load(route, options) => {
            let direct = (*route == Route::Task).then(|| Op::Load(Route::Copy, options.clone()));
            let fewer = without_one(options).map(|options| Op::Load(*route, options));
            direct.into_iter().chain(fewer).map(|op| vec![op]).collect()
        }
        Op::Failing(request, refusal, op) => {
            let inner =
                simpler(op).into_iter().flatten().map(|op| Op::Failing(*request, *refusal, op.into()));
            [(**op).clone()].into_iter().chain(inner).map(|op| vec![op]).collect()
        }
        Op::During(request, held, others) => {
            let during = |held: &Op, others| vec![Op::During(*request, held.clone().into(), others)];
            let mut found = vec![[&[(**held).clone()], &others[..]].concat()];
            found.extend(without_one(others).map(|others| during(held, others)));
            found.extend(simpler(held).iter().flatten().map(|held| during(held, others.clone())));
            for (index, other) in others.iter().enumerate() {
                let replaced =
                    |ops: Vec<Op>| during(held, [&others[..index], &ops, &others[index + 1..]].concat());
                found.extend(simpler(other).into_iter().map(replaced));
            }
            found
        }
        _ => Vec::new(),
    }
}
