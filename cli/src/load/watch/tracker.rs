//! Decides when each file of a watched directory is due.
//!
//! A file settles on this process's clock. Modification times are only compared with each other, because they may come from
//! another machine or be preserved by a copy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use stevedore_types::backoff::Backoff;

use crate::local_files::LocalFile;

pub(super) struct Tracker {
    settle_time: Duration,
    /// The key includes the size and modification time, so a changed file starts over.
    files: BTreeMap<LocalFile, State>,
}

struct State {
    /// `None` if nothing remains to be done for this version.
    due_at: Option<Instant>,
    last_delay: Duration,
}

impl Tracker {
    pub(super) fn new(settle_time: Duration) -> Self {
        Self { settle_time, files: BTreeMap::new() }
    }

    /// Takes the result of a scan, and forgets all other files. Returns the files that are due, sorted by path.
    fn observe(&mut self, files: Vec<LocalFile>, now: Instant) -> Vec<LocalFile> {
        let mut known = std::mem::take(&mut self.files);
        let new = || State { due_at: now.checked_add(self.settle_time), last_delay: Duration::ZERO };
        self.files = files
            .into_iter()
            .map(|file| known.remove_entry(&file).unwrap_or_else(|| (file, new())))
            .collect();
        let due = self.files.iter().filter(|(_, state)| state.due_at.is_some_and(|at| at <= now));
        due.map(|(file, _)| file.clone()).collect()
    }

    /// Like [`Self::observe`]. A delivery is due as a whole, once one of its files is due and all have settled.
    pub(super) fn observe_deliveries(
        &mut self,
        mut deliveries: Vec<Vec<LocalFile>>,
        now: Instant,
    ) -> Vec<Vec<LocalFile>> {
        let due = self.observe(deliveries.concat(), now);
        deliveries.retain(|files| {
            files.iter().any(|file| due.binary_search(file).is_ok())
                && !files.iter().any(|file| self.is_settling(file, now))
        });
        deliveries.sort();
        deliveries
    }

    fn is_settling(&self, file: &LocalFile, now: Instant) -> bool {
        let state = self.files.get(file);
        state.is_some_and(|state| state.last_delay.is_zero() && state.due_at.is_some_and(|at| at > now))
    }

    /// The files are not due again until they change.
    pub(super) fn finish(&mut self, files: &[LocalFile]) {
        self.update(files, |state| state.due_at = None);
    }

    /// The files are due again after a delay that doubles with each call.
    pub(super) fn retry(&mut self, files: &[LocalFile], max_delay: Duration, now: Instant) {
        self.update(files, |state| {
            let delay = Backoff::new(Duration::from_secs(1), max_delay).after(state.last_delay);
            *state = State { due_at: Some(now + delay), last_delay: delay };
        });
    }

    fn update(&mut self, files: &[LocalFile], change: impl Fn(&mut State)) {
        for file in files {
            if let Some(state) = self.files.get_mut(file) {
                change(state);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn file(size: u64, modified_ms: i64) -> Vec<LocalFile> {
        vec![LocalFile { path: "a.csv".into(), size, modified_ms }]
    }

    #[test]
    fn each_version_is_due_once_it_has_stayed_the_same() {
        let (mut tracker, start) = (Tracker::new(5 * SECOND), Instant::now());
        let mut loads = Vec::new();
        for second in 0..40 {
            let files = match second {
                0..4 => file(1, 0),
                4..15 => file(2, 0),
                25 => Vec::new(),
                _ => file(2, i64::MAX),
            };
            let due = tracker.observe(files, start + second * SECOND);
            tracker.finish(&due);
            loads.extend(due.iter().map(|_| second));
        }
        assert_eq!(loads, [9, 20, 31]);
    }

    #[test]
    fn a_delivery_is_due_as_a_whole_once_all_its_files_have_settled() {
        let (mut tracker, start) = (Tracker::new(5 * SECOND), Instant::now());
        let mut loads = Vec::new();
        for second in 0..30 {
            let other = LocalFile { path: "b.csv".into(), size: 1, modified_ms: 0 };
            let size = [3, 15].into_iter().filter(|changed_at| *changed_at <= second).count() as u64;
            let delivery = [file(size, 0), vec![other]].concat();
            for due in tracker.observe_deliveries(vec![delivery], start + second * SECOND) {
                tracker.finish(&due);
                loads.push((second, due.len()));
            }
        }
        assert_eq!(loads, [(8, 2), (20, 2)]);
    }

    #[test]
    fn retries_back_off_to_a_limit() {
        let (mut tracker, start) = (Tracker::new(Duration::ZERO), Instant::now());
        let is_tried = |second: &u32| {
            let now = start + *second * SECOND;
            let due = tracker.observe(file(1, 0), now);
            tracker.retry(&due, 5 * SECOND, now);
            !due.is_empty()
        };
        assert_eq!((0..20).filter(is_tried).collect::<Vec<_>>(), [0, 1, 3, 7, 12, 17]);
    }
}
