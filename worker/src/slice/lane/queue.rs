//! The work of a lane, in the order in which its outputs are accepted, and who is doing it.
//!
//! Readers take work from the queue and put back outputs. Portions shrink as the lane nears its end, so that all readers finish
//! together. A reader with nothing else to do repeats a task that is overdue, and the first output counts, so one slow worker
//! does not set the pace. The number of outputs that wait for an earlier one is bounded.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_types::splitting::MAX_HELPERS;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::output::TaskOutput;
use super::portions::{Portion, Portions};
use super::rounds::Merge;

/// A portion is at most this many times the minimum size.
const LARGEST_PORTION: u64 = 8;
/// The queue holds at most this many items per reader.
const ITEMS_A_READER: usize = 4;
/// A task is overdue once it has taken this many times as long as the average for its size, and at least `MIN_OVERDUE`.
const OVERDUE: f64 = 2.0;
const MIN_OVERDUE: Duration = Duration::from_millis(200);
/// With this many helping readers per reader of its own, the holder only appends, and repeats overdue tasks.
const HELPED_ENOUGH: usize = 12;

#[derive(Clone)]
pub(super) enum Work {
    Read(Portion),
    Merge(Merge),
}

/// Work that a reader has taken.
pub(super) struct Assignment {
    id: u64,
    pub(super) work: Work,
    /// Cancelled once the item needs no more output.
    pub(super) is_settled: CancellationToken,
    /// Another reader took the item first.
    pub(super) is_repeat: bool,
    pub(super) started: Instant,
}

enum State {
    Waiting,
    /// `worker` took it first, and `readers` are running it.
    Running {
        worker: usize,
        since: Instant,
        readers: u8,
    },
    Done(Box<TaskOutput>),
}

struct Item {
    work: Work,
    size: u64,
    state: State,
    is_settled: CancellationToken,
}

/// What the holder must do next.
pub(super) enum Step {
    Accept(Work, Box<TaskOutput>),
    /// No helper is available, so the holder does this itself.
    Run(Work),
    /// All work so far has been accepted.
    Drained,
}

/// The worker number of the holder's own readers.
pub(super) const HOLDER: usize = 0;

pub(super) struct WorkQueue {
    inner: Mutex<Inner>,
    changed: Notify,
}

struct Inner {
    portions: Portions,
    portion_bytes: u64,
    items: VecDeque<Item>,
    /// The id of the first item.
    first: u64,
    own_readers: usize,
    helping_readers: usize,
    /// The seconds and the size of all finished reads, and of all finished merges.
    pace: [(f64, u64); 2],
}

/// Counts a helper's reader as available until it is dropped.
pub(super) struct Helping<'a>(&'a WorkQueue);

impl Drop for Helping<'_> {
    fn drop(&mut self) {
        self.0.change(|inner| inner.helping_readers -= 1);
    }
}

impl WorkQueue {
    pub(super) fn new(portions: Portions, portion_bytes: u64, own_readers: usize) -> Self {
        let (items, pace) = (VecDeque::new(), Default::default());
        let inner = Inner { portions, portion_bytes, items, first: 0, own_readers, helping_readers: 0, pace };
        Self { inner: Mutex::new(inner), changed: Notify::new() }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let result = change(&mut self.inner.lock());
        self.changed.notify_waiters();
        result
    }

    /// Waits until `find` returns something. It is also tried periodically, because tasks become overdue with time.
    async fn wait_for<T>(&self, mut find: impl FnMut(&mut Inner) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = find(&mut self.inner.lock()) {
                return found;
            }
            let _ = tokio::time::timeout(MIN_OVERDUE / 2, changed).await;
        }
    }

    pub(super) fn helping(&self) -> Helping<'_> {
        self.change(|inner| inner.helping_readers += 1);
        Helping(self)
    }

    /// The number of readers, including the holder's.
    pub(super) fn readers(&self) -> usize {
        self.inner.lock().readers()
    }

    /// How many helpers the unfinished work can keep busy.
    pub(super) fn helpers_wanted(&self) -> u64 {
        let inner = self.inner.lock();
        let unfinished = inner.items.iter().filter(|item| !matches!(item.state, State::Done(_))).count();
        inner.portions.count(inner.portion_bytes, MAX_HELPERS.into()) + unfinished as u64
    }

    /// Waits for work for a reader of this worker.
    pub(super) async fn take(&self, worker: usize) -> Assignment {
        self.wait_for(|inner| inner.assign(worker)).await
    }

    /// Records an output, unless the item already has one.
    pub(super) fn finish(&self, assignment: &Assignment, output: TaskOutput) {
        self.change(|inner| {
            let Some(item) = inner.running(assignment.id) else { return };
            let (kind, size, has_failed) = (item.kind(), item.size, output.end.error.is_some());
            item.state = State::Done(Box::new(output));
            item.is_settled.cancel();
            if !has_failed {
                let (seconds, sizes) = &mut inner.pace[kind];
                (*seconds, *sizes) = (*seconds + assignment.started.elapsed().as_secs_f64(), *sizes + size);
            }
        });
    }

    /// Returns work that a reader could not do.
    pub(super) fn give_back(&self, assignment: &Assignment) {
        self.change(|inner| match inner.running(assignment.id).map(|item| &mut item.state) {
            Some(State::Running { readers, .. }) if *readers > 1 => *readers -= 1,
            Some(state) => *state = State::Waiting,
            None => {}
        });
    }

    /// Cancels the remaining parts of a file. Those in the queue get an empty output.
    pub(super) fn skip_rest(&self, file: usize) {
        self.change(|inner| {
            inner.portions.skip_rest(file);
            for item in &mut inner.items {
                if matches!(&item.work, Work::Read(portion) if portion.first_file() == file) {
                    item.state = State::Done(Box::default());
                    item.is_settled.cancel();
                }
            }
        });
    }

    /// Adds merges, each with its size.
    pub(super) fn push(&self, merges: impl Iterator<Item = (Merge, u64)>) {
        self.change(|inner| {
            inner.items.extend(merges.map(|(merge, size)| Item::new(Work::Merge(merge), size)))
        });
    }

    /// Makes merges that lacked rows available again, after the rows were replaced.
    pub(super) fn repeat_failed_merges(&self) {
        self.change(|inner| {
            for item in &mut inner.items {
                if matches!(&item.state, State::Done(output) if !output.end.lost.is_empty()) {
                    *item = Item::new(item.work.clone(), item.size);
                }
            }
        });
    }

    /// Waits for the holder's next step. Without helpers, it reads portions of `solo_bytes`.
    pub(super) async fn next_step(&self, solo_bytes: u64) -> Step {
        let step = self.wait_for(|inner| inner.step(solo_bytes)).await;
        self.changed.notify_waiters();
        step
    }
}

impl Item {
    fn new(work: Work, size: u64) -> Self {
        Self { work, size, state: State::Waiting, is_settled: CancellationToken::new() }
    }

    fn kind(&self) -> usize {
        usize::from(matches!(self.work, Work::Merge(_)))
    }
}

impl Inner {
    fn readers(&self) -> usize {
        self.own_readers + self.helping_readers
    }

    fn running(&mut self, id: u64) -> Option<&mut Item> {
        let item = self.items.get_mut(usize::try_from(id.checked_sub(self.first)?).ok()?)?;
        matches!(item.state, State::Running { .. }).then_some(item)
    }

    fn assign(&mut self, worker: usize) -> Option<Assignment> {
        let takes_new =
            worker != HOLDER || (1..HELPED_ENOUGH * self.own_readers).contains(&self.helping_readers);
        let place = takes_new.then(|| self.waiting()).flatten().or_else(|| self.overdue(worker))?;
        let (item, started) = (&mut self.items[place], Instant::now());
        let is_repeat = matches!(item.state, State::Running { .. });
        match &mut item.state {
            State::Running { readers, .. } => *readers += 1,
            state => *state = State::Running { worker, since: started, readers: 1 },
        }
        let (work, is_settled) = (item.work.clone(), item.is_settled.clone());
        Some(Assignment { id: self.first + place as u64, work, is_settled, is_repeat, started })
    }

    /// The place of the first item that nobody runs. Adds the next portion if there is none.
    fn waiting(&mut self) -> Option<usize> {
        let place = self.items.iter().position(|item| matches!(item.state, State::Waiting));
        if place.is_some() || self.items.len() >= ITEMS_A_READER * self.readers() {
            return place;
        }
        let share = self.portions.work_left() / (2 * self.readers() as u64);
        let (portion, size) =
            self.portions.take(share.clamp(self.portion_bytes, LARGEST_PORTION * self.portion_bytes))?;
        self.items.push_back(Item::new(Work::Read(portion), size));
        Some(self.items.len() - 1)
    }

    fn overdue(&self, other: usize) -> Option<usize> {
        self.items.iter().position(|item| {
            let State::Running { worker, since, readers: 1 } = item.state else { return false };
            let (seconds, size) = self.pace[item.kind()];
            let (elapsed, usual) = (since.elapsed(), seconds * item.size as f64 / size.max(1) as f64);
            worker != other && size > 0 && elapsed > MIN_OVERDUE && elapsed.as_secs_f64() > OVERDUE * usual
        })
    }

    fn step(&mut self, solo_bytes: u64) -> Option<Step> {
        let is_alone = self.helping_readers == 0;
        match self.items.front().map(|item| &item.state) {
            None if self.portions.is_empty() => return Some(Step::Drained),
            None if is_alone => return Some(Step::Run(Work::Read(self.portions.take(solo_bytes)?.0))),
            Some(State::Done(_)) => {}
            Some(State::Waiting) if is_alone => {}
            _ => return None,
        }
        let Item { work, state, .. } = self.items.pop_front()?;
        self.first += 1;
        Some(match state {
            State::Done(output) => Step::Accept(work, output),
            _ => Step::Run(work),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use futures::FutureExt;

    use super::super::portions::{LaneFile, Split};
    use super::*;

    fn queue(files: usize) -> WorkQueue {
        let file = LaneFile { range: 0..10, factor: 1, split: Split::Never };
        WorkQueue::new(Portions::new(vec![file; files], 0), 10, 2)
    }

    fn first_file(work: &Work) -> usize {
        let Work::Read(Portion::Files(files)) = work else { panic!("not whole files") };
        files.start
    }

    fn accepted(queue: &WorkQueue) -> Option<(usize, u64)> {
        let Step::Accept(work, output) = queue.next_step(10).now_or_never()? else { return None };
        Some((first_file(&work), output.end.bytes))
    }

    fn output(bytes: u64) -> TaskOutput {
        let mut output = TaskOutput::default();
        output.end.bytes = bytes;
        output
    }

    #[tokio::test]
    async fn outputs_are_accepted_in_order_and_once_even_if_a_task_is_repeated() {
        let queue = queue(2);
        let _helpers = [queue.helping(), queue.helping()];
        let (slow, quick) = (queue.take(1).await, queue.take(2).await);
        queue.finish(&quick, output(1));
        assert_eq!(accepted(&queue), None);
        let repeat = queue.take(2).await;
        assert!(repeat.is_repeat && first_file(&repeat.work) == 0);
        queue.finish(&repeat, output(2));
        assert!(slow.is_settled.is_cancelled());
        queue.finish(&slow, output(3));
        assert_eq!([accepted(&queue), accepted(&queue)], [Some((0, 2)), Some((1, 1))]);
        assert!(matches!(queue.next_step(10).await, Step::Drained));
    }

    #[tokio::test]
    async fn the_holder_takes_over_when_its_last_helper_fails() {
        let queue = queue(3);
        let helping = queue.helping();
        let taken = queue.take(1).await;
        queue.give_back(&taken);
        drop(helping);
        assert!(
            matches!(queue.next_step(20).await, Step::Run(Work::Read(Portion::Files(files))) if files == (0..1))
        );
        assert!(
            matches!(queue.next_step(20).await, Step::Run(Work::Read(Portion::Files(files))) if files == (1..3))
        );
    }
}
