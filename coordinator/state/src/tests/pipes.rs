//! Pipes: file records under concurrent announcements, batches, and the limits that keep their state small.

use super::*;
use crate::pipes::{self, *};
use crate::view::ReadView;

fn scope(prefix: &str) -> Scope {
    Scope {
        store: store(),
        folder: "dir/".into(),
        prefix: prefix.into(),
        pattern: None,
        marker_file: None,
        ledger: Default::default(),
    }
}

fn create_or_replace(name: &str, definition: PipeDefinition, prefix: &str) -> Command {
    Command::Pipe(PipeCommand::Create {
        name: name.into(),
        user: "root".into(),
        definition: Box::new(definition),
        scope: scope(prefix),
        if_not_exists: false,
        or_replace: true,
    })
}

fn alter(pipe: &Pipe, is_paused: bool) -> Command {
    let definition = Box::new(PipeDefinition { is_paused, ..pipe.definition.clone() });
    Command::Pipe(PipeCommand::Alter {
        name: pipe.name.clone(),
        id: pipe.id,
        version: pipe.version,
        definition,
    })
}

fn events<T: std::fmt::Display>(names: impl IntoIterator<Item = T>) -> PipeChange {
    let event = |name| NewFile { path: format!("dir/{name}"), origin: Origin::Event, version: None };
    PipeChange::Enqueue(names.into_iter().map(event).collect())
}

fn put(file: PipeFile) -> PipeChange {
    PipeChange::UpdateFiles(vec![FileUpdate::Put(file)])
}

fn remove(file: PipeFile) -> PipeChange {
    PipeChange::UpdateFiles(vec![FileUpdate::Remove(file.path, file.revision)])
}

fn fail(file: PipeFile, content: u64) -> PipeChange {
    let observed = Some((version(content), 0));
    put(PipeFile { state: FileState::Failed, attempts: 3, reason: "bad row".into(), observed, ..file })
}

fn end_batch(job: JobId) -> PipeChange {
    PipeChange::EndBatch { job, totals: BatchTotals { files: 1, missed_files: 1, ..BatchTotals::default() } }
}

/// A state with a table, the webhook `hook` and the pipe `p`.
struct Fixture {
    world: World,
    table: TableId,
}

impl Fixture {
    fn new() -> Self {
        Self::with(PipeDefinition { error_integration: Some("hook".into()), ..PipeDefinition::default() })
    }

    fn with(definition: PipeDefinition) -> Self {
        let mut world = World::new();
        let table = world.table("t");
        world.ok(tasks::create_webhook());
        world.ok(create_or_replace("p", definition, "dir/"));
        Self { world, table }
    }

    fn pipe(&self) -> Pipe {
        require_pipe(&self.world.state, "p").unwrap()
    }

    fn apply(&mut self, change: PipeChange) {
        self.world.ok(self.pipe().change(change));
    }

    fn refused(&mut self, change: PipeChange) -> ErrorKind {
        self.world.refused(self.pipe().change(change)).kind()
    }

    fn progress(&self) -> Progress {
        progress(&self.world.state, self.pipe().id).unwrap()
    }

    fn file(&self, name: &str) -> PipeFile {
        pipes::file(&self.world.state, self.pipe().id, &format!("dir/{name}")).unwrap().unwrap()
    }

    fn due(&self, state: FileState, until_ms: i64) -> Vec<String> {
        let files = files_in_state(&self.world.state, self.pipe().id, state, until_ms, 10).unwrap();
        files.into_iter().map(|file| file.path).collect()
    }

    fn start_batch(&self, job: JobId) -> PipeChange {
        let spec = Box::new(copy_spec(self.table));
        PipeChange::StartBatch { job, version: self.pipe().version, spec, options: Box::default() }
    }

    fn load_batch(&mut self, job: JobId, name: &str) {
        self.apply(self.start_batch(job));
        self.world.claim(job, &[name]);
        self.world.load(job);
        self.apply(end_batch(job));
    }

    fn expired_jobs(&self) -> Vec<JobId> {
        expired_jobs(&self.world.state, None, 10).unwrap().iter().map(|job| job.id).collect()
    }

    fn records(&self) -> usize {
        self.world.state.scan(b"i", None, usize::MAX).unwrap().len()
    }
}

#[test]
fn an_announcement_survives_the_outcome_of_an_earlier_one() {
    let mut p = Fixture::new();
    p.apply(events(["a", "a"]));
    let first = p.file("a");
    p.apply(events(["a"]));
    p.apply(remove(first.clone()));
    p.apply(fail(first.clone(), 1));
    assert_eq!(p.due(FileState::Pending, i64::MAX), ["dir/a"]);
    assert_eq!((p.progress().pending_files(), p.file("a").received_on_ms), (1, first.received_on_ms));

    // A revision is not reused after the record was removed.
    let second = p.file("a");
    p.apply(remove(second.clone()));
    assert_eq!((p.progress().pending_files(), p.records()), (0, 1));
    p.apply(events(["a"]));
    p.apply(remove(first));
    p.apply(remove(second));
    assert_eq!(p.progress().pending_files(), 1);
}

#[test]
fn an_event_discards_the_listed_version_and_the_file_is_no_longer_missed() {
    let mut p = Fixture::new();
    let listed = NewFile { path: "dir/a".into(), origin: Origin::Missed, version: Some(version(1)) };
    p.apply(PipeChange::Enqueue(vec![listed]));
    assert_eq!((p.file("a").version(), p.progress().last_event), (Some(&version(1)), None));
    p.apply(events(["a"]));
    assert_eq!((p.file("a").version(), p.file("a").origin), (None, Origin::Event));
    assert_eq!(p.progress().last_event, Some((p.world.now_ms, "a".into())));
}

#[test]
fn files_are_due_in_order_and_an_event_ends_their_backoff() {
    let mut p = Fixture::new();
    p.apply(events(["a", "b"]));
    for (name, due_ms) in [("a", 9_000), ("b", 8_000)] {
        p.apply(put(PipeFile { state: FileState::Retrying, due_ms, attempts: 1, ..p.file(name) }));
    }
    assert!(p.due(FileState::Pending, i64::MAX).is_empty());
    assert!(p.due(FileState::Retrying, 7_999).is_empty());
    assert_eq!(p.due(FileState::Retrying, 8_000), ["dir/b"]);
    assert_eq!(p.due(FileState::Retrying, 9_000), ["dir/b", "dir/a"]);
    p.apply(events(["a"]));
    assert_eq!(p.due(FileState::Retrying, p.world.now_ms), ["dir/a"]);
    assert_eq!(p.file("a").attempts, 1);
}

#[test]
fn retry_resets_the_attempts_of_recorded_files_only() {
    let mut p = Fixture::new();
    p.apply(events(["a"]));
    p.apply(fail(p.file("a"), 1));
    assert_eq!((p.progress().pending_files(), p.progress().count(FileState::Failed)), (0, 1));
    p.apply(PipeChange::Retry(vec!["dir/a".into(), "dir/unknown".into()]));
    assert_eq!((p.progress().pending_files(), p.progress().count(FileState::Failed)), (1, 0));
    assert_eq!((p.file("a").attempts, p.file("a").version()), (0, None));
}

#[test]
fn a_full_backlog_refuses_files_until_one_leaves_it() {
    let mut p = Fixture::new();
    for first in (0..MAX_BACKLOG).step_by(500) {
        p.apply(events(first..first + 500));
    }
    assert_eq!(p.refused(events(["a"])), ErrorKind::ResourceExhausted);
    p.apply(fail(p.file("0"), 1));
    p.apply(events(["a"]));
    assert_eq!(p.file("a").state, FileState::Pending);

    // A paused pipe leaves the files of events to a listing, so that it does not block a shared queue.
    p.world.ok(alter(&p.pipe(), true));
    let requests = p.progress().listing_requests;
    p.apply(events(["b"]));
    assert_eq!((p.progress().backlog(), p.progress().listing_requests), (MAX_BACKLOG, requests + 1));
}

#[test]
fn a_batch_starts_only_for_the_current_definition_of_a_running_pipe_without_a_batch() {
    let mut p = Fixture::new();
    let (before, outdated) = (p.pipe(), p.start_batch(job_id(1)));
    p.world.ok(alter(&before, true));
    assert_eq!(p.refused(p.start_batch(job_id(1))), ErrorKind::Conflict);
    assert_eq!(p.world.refused(alter(&before, false)).kind(), ErrorKind::Conflict);
    p.world.ok(alter(&p.pipe(), false));
    assert_eq!(p.refused(outdated), ErrorKind::Conflict);
    p.apply(p.start_batch(job_id(1)));
    assert_eq!(p.refused(p.start_batch(job_id(2))), ErrorKind::Conflict);
    assert_eq!(crate::jobs::live_jobs(&p.world.state).unwrap(), [job_id(1)]);
}

#[test]
fn a_batch_is_counted_once_and_only_if_it_committed() {
    let mut p = Fixture::new();
    p.load_batch(job_id(1), "a");
    p.apply(p.start_batch(job_id(2)));
    p.apply(end_batch(job_id(1)));
    assert_eq!(p.progress().batch, Some(job_id(2)));
    p.world.truncate(p.table);
    p.apply(end_batch(job_id(2)));
    let progress = p.progress();
    assert_eq!((progress.loaded_files, progress.loaded_rows, progress.missed_files), (1, 2, 1));
    assert!(progress.last_error.is_some());
    assert_eq!(progress.last_minute(p.world.now_ms), (1, 2));
    assert_eq!(progress.last_minute(p.world.now_ms + 60_000), (0, 0));
}

#[test]
fn a_restore_keeps_the_files_of_a_running_batch_pending_and_requests_a_listing() {
    let mut p = Fixture::new();
    p.apply(events(["a"]));
    let (job, records, requests) = (job_id(1), p.records(), p.progress().listing_requests);
    let entry = FileEntry { path: "dir/a".into(), version: version(1) };
    p.apply(PipeChange::StageBatch {
        job,
        chunk: 0,
        files: vec![BatchFile { entry, revision: p.file("a").revision }],
    });
    p.apply(p.start_batch(job));
    p.world.state.write(&crate::restore::begin(&p.world.state, 9, "restored").unwrap());
    p.apply(end_batch(job));
    let progress = p.progress();
    assert_eq!((progress.batch, progress.pending_files(), progress.loaded_files), (None, 1, 0));
    assert_eq!((p.records(), progress.listing_requests), (records, requests + 1));
}

#[test]
fn only_the_latest_thousand_jobs_are_kept() {
    let mut p = Fixture::new();
    p.load_batch(job_id(1), "a");
    for job in (2..=1_002).map(job_id) {
        p.apply(p.start_batch(job));
        p.world.end(job, JobEnding::Cancelled);
        p.apply(end_batch(job));
    }
    assert_eq!(p.expired_jobs(), [1, 2].map(job_id));
}

#[test]
fn jobs_with_many_files_expire_sooner() {
    let mut p = Fixture::new();
    for (job, chunks) in [(job_id(1), 1), (job_id(2), 199), (job_id(3), 1)] {
        assert_eq!(p.expired_jobs(), []);
        p.apply(p.start_batch(job));
        for chunk in 0..chunks {
            p.world.claim_files(job, (0..250).map(|n| listed(&format!("{chunk}-{n}"), 1)).collect());
        }
        p.world.end(job, JobEnding::Cancelled);
        p.apply(end_batch(job));
    }
    assert_eq!(p.expired_jobs(), [job_id(1)]);
}

#[test]
fn replacing_a_pipe_keeps_its_files_and_a_baseline_that_covers_its_location() {
    let only_new = PipeDefinition { only_new_files: true, ..PipeDefinition::default() };
    let mut p = Fixture::with(only_new.clone());
    let hashes = |p: &Fixture| baseline_hashes(&p.world.state, p.pipe().id).unwrap();
    let baseline = Baseline { store: store(), prefix: "dir/".into(), until_ms: 1 };
    // One leader is interrupted, the next completes the baseline, and then a page of the first arrives.
    for (page, hash, is_last) in
        [(0, 1, false), (1, 2, false), (2, 3, false), (0, 5, false), (1, 4, true), (3, 6, true)]
    {
        p.apply(PipeChange::RecordBaseline {
            page,
            hashes: vec![hash],
            last: is_last.then(|| baseline.clone()),
        });
    }
    assert_eq!(hashes(&p), [4, 5]);
    p.apply(events(["a"]));
    for (prefix, needs_baseline) in [("dir/a", false), ("other/", true)] {
        p.world.ok(create_or_replace("p", only_new.clone(), prefix));
        assert_eq!(p.progress().needs_baseline(&p.pipe()), needs_baseline);
    }
    p.world.ok(create_or_replace("p", PipeDefinition::default(), "dir/"));
    assert_eq!((hashes(&p).len(), p.progress().pending_files()), (0, 1));
}

#[test]
fn a_dropped_pipe_is_swept_in_steps_without_affecting_its_successor() {
    let mut p = Fixture::new();
    p.apply(events(0..600));
    let dropped = p.pipe();
    p.world.ok(Command::Pipe(PipeCommand::Drop { name: "p".into(), if_exists: false }));
    p.world.ok(create_or_replace("p", PipeDefinition::default(), "dir/"));
    assert_eq!(p.world.refused(dropped.change(events(["late"]))).kind(), ErrorKind::NotFound);
    p.apply(events(["a"]));
    assert_eq!(dropped_pipes(&p.world.state).unwrap(), [dropped.id]);
    for (id, done) in [(dropped.id, false), (dropped.id, true), (p.pipe().id, true)] {
        assert_eq!(
            p.world.ok(Command::Pipe(PipeCommand::SweepDropped { id })),
            CommandResult::Progress { done }
        );
    }
    assert_eq!(dropped_pipes(&p.world.state).unwrap(), []);
    assert_eq!(p.due(FileState::Pending, i64::MAX), ["dir/a"]);
    assert_eq!(p.records(), 3);
}

#[test]
fn the_end_of_an_upload_wins_in_either_order() {
    let mut p = Fixture::new();
    p.apply(events(["early"]));
    let paths = ["dir/early", "dir/late", "dir/open", "dir/gone"];
    p.world.ok(p.pipe().step(PipeStep::BeginUploads(paths.map(String::from).into())));
    p.apply(events(["late"]));
    p.apply(remove(p.file("gone")));
    p.apply(PipeChange::Enqueue(vec![NewFile {
        path: "dir/open".into(),
        origin: Origin::Missed,
        version: None,
    }]));
    let uploading = paths.map(|path| is_uploading(&p.world.state, p.pipe().id, path).unwrap());
    assert_eq!(uploading, [false, false, true, false]);
    assert_eq!(p.due(FileState::Pending, i64::MAX), ["dir/early", "dir/late"]);
}

#[test]
fn the_revision_follows_the_definitions_and_not_the_files() {
    let mut p = Fixture::new();
    let revision = |p: &Fixture| definitions_revision(&p.world.state).unwrap();
    p.apply(events(["a"]));
    assert_eq!(revision(&p), Some(1));
    p.apply(PipeChange::SetScope { version: 1, scope: scope("other/") });
    p.world.ok(alter(&p.pipe(), true));
    p.world.ok(Command::Pipe(PipeCommand::Drop { name: "p".into(), if_exists: false }));
    assert_eq!(revision(&p), Some(4));
}

impl Fixture {
    fn dismissal(&self, name: &str) -> Command {
        let file = self.file(name);
        let dismissal = Dismissal { version: file.version().cloned(), path: file.path };
        self.pipe().step(PipeStep::Dismiss(vec![dismissal]))
    }

    fn dismiss_failed_file(&mut self, name: &str) {
        self.apply(events([name]));
        self.apply(fail(self.file(name), 1));
        self.world.ok(self.dismissal(name));
    }

    fn is_dismissed(&self, name: &str) -> bool {
        is_dismissed(&self.world.state, self.pipe().id, &format!("dir/{name}")).unwrap()
    }

    fn stage_batch(&mut self, job: JobId, name: &str) {
        let file = self.file(name);
        let entry = stevedore_types::file_identity::FileEntry { path: file.path, version: version(1) };
        let files = vec![BatchFile { entry, revision: file.revision }];
        self.apply(PipeChange::StageBatch { job, chunk: 1, files });
    }
}

#[test]
fn a_dismissed_file_counts_in_no_state() {
    let mut p = Fixture::new();
    p.apply(events(["a"]));
    p.apply(put(PipeFile { state: FileState::Waiting, reason: "no marker".into(), ..p.file("a") }));
    p.world.ok(p.dismissal("a"));
    p.dismiss_failed_file("b");
    p.world.ok(p.dismissal("b"));
    for state in FileState::ALL {
        assert_eq!((p.progress().count(state), p.due(state, i64::MAX).len()), (0, 0));
    }
    assert_eq!((p.progress().pending_files(), p.progress().dismissed_files), (0, 2));
    assert_eq!(oldest_wait(&p.world.state, p.pipe().id).unwrap(), None);
    let dismissed = dismissed_files(&p.world.state, p.pipe().id, i64::MAX, 10).unwrap();
    let reasons: Vec<&str> = dismissed.iter().map(|file| file.reason.as_str()).collect();
    assert_eq!(reasons, ["no marker", "bad row"]);
}

#[test]
fn a_dismissal_survives_events_retries_and_earlier_outcomes() {
    let mut p = Fixture::new();
    p.apply(events(["a"]));
    p.apply(fail(p.file("a"), 1));
    let earlier = p.file("a");
    p.world.ok(p.dismissal("a"));
    p.apply(put(PipeFile { state: FileState::Retrying, ..earlier }));
    p.apply(PipeChange::Retry(vec!["dir/a".into()]));
    p.world.ok(p.pipe().step(PipeStep::BeginUploads(vec!["dir/a".into()])));
    p.apply(events(["a"]));
    p.apply(fail(p.file("a"), 1));
    assert!(p.is_dismissed("a"));
    assert_eq!((p.progress().records(), p.progress().dismissed_files), (1, 1));
}

#[test]
fn a_dismissal_ends_with_a_new_version_a_named_retry_or_the_file() {
    let mut p = Fixture::with(PipeDefinition::default());
    for name in ["changed", "named", "gone"] {
        p.dismiss_failed_file(name);
    }
    let outdated = p.dismissal("changed");
    p.apply(fail(p.file("changed"), 2));
    p.world.ok(outdated);
    p.world.ok(p.pipe().step(PipeStep::RetryDismissed(vec!["dir/named".into()])));
    p.apply(remove(p.file("gone")));
    assert_eq!(["changed", "named", "gone"].map(|name| p.is_dismissed(name)), [false; 3]);
    assert_eq!(p.due(FileState::Failed, i64::MAX), ["dir/changed"]);
    assert_eq!(p.due(FileState::Pending, i64::MAX), ["dir/named"]);
    assert_eq!((p.progress().records(), p.progress().dismissed_files), (2, 0));
    assert!(dismissed_files(&p.world.state, p.pipe().id, i64::MAX, 10).unwrap().is_empty());
}

#[test]
fn a_file_is_never_both_dismissed_and_in_a_batch() {
    let mut p = Fixture::new();
    let first = job_id(1);
    let second = job_id(2);
    p.apply(events(["a", "b"]));
    p.stage_batch(first, "a");
    p.world.ok(p.dismissal("a"));
    assert_eq!(p.refused(p.start_batch(first)), ErrorKind::Conflict);

    p.stage_batch(second, "b");
    p.apply(p.start_batch(second));
    assert!(p.world.refused(p.dismissal("b")).is_lost_race());
    assert!(!p.is_dismissed("b"));
}
