//! The holder's side of a lane: accepts the outputs of tasks in order, and does itself what no helper can do.

use std::collections::HashSet;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use stevedore_decode::blocks::has_quoted_line_breaks;
use stevedore_files::read::{count_lines, file_checksum, version_of};
use stevedore_files::write::BatchSink;
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{
    CopySource, ErrorMode, FileOutcome, FileReport, FileTask, LaneTask, OnError, ReadPortion, RejectedRows,
    Rejects, SliceSpec, StageScan, TableTarget, TaskEnd, lane_task,
};
use stevedore_status::error_of;
use stevedore_types::file_format::FileFormat;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::splitting::{MAX_HELPERS, PORTION_FILES, SplitRule, counts_from_part, work_factor};
use stevedore_types::{Error, Result};

use super::output::TaskOutput;
use super::passes::{Pass, Rework};
use super::portions::{LaneFile, Portion, Portions, Split, range_of};
use super::queue::{Step, Work, WorkQueue};
use super::readers::tasks_at_a_time;
use super::reports::{Reports, part_task};
use super::rounds::{Merge, Place, RetainedPortion, Round};
use super::segments::SegmentNumbers;
use super::verdict::{FileRules, Verdict};
use crate::slice::load_sink::{LoadOutput, LoadSink};
use crate::slice::reject_buffer::RejectBuffer;
use crate::slice::rejects::Offsets;
use crate::slice::sources::segment_of;
use crate::slice::unreadable::{discard_attempt, for_load, is_reported_unreadable};
use crate::slice::writers::Writers;
use crate::slice::{SliceCounters, SliceFailure, SliceRunner, attempt_of, missing, warnings};

/// Retained rows are distributed into this many buckets per reader.
const BUCKETS_A_READER: usize = 3;
const MAX_BUCKETS: usize = 256;
/// The number of files opened at a time to learn whether their store serves ranges.
const PROBES: usize = 16;

/// What the holder and its readers share.
pub(super) struct Lane<'a> {
    pub(super) runner: &'a SliceRunner,
    pub(super) spec: &'a SliceSpec,
    pub(super) counters: &'a SliceCounters,
    pub(super) queue: WorkQueue,
    target: &'a TableTarget,
    table: &'a TableSchema,
    tasks: &'a [FileTask],
    format: FileFormat,
    /// The slice's source without its files.
    source: CopySource,
    /// Fixed by the first task.
    buckets: OnceLock<u32>,
    has_sources: bool,
    segments: SegmentNumbers,
}

impl SliceRunner {
    /// Reads files once, together with the lane's helpers if it has any. Returns a report for each file, in order.
    pub(super) async fn run_pass(
        &self,
        pass: Pass<'_>,
        writers: &mut Writers,
        rework: &mut Rework,
    ) -> Result<Vec<FileReport>, SliceFailure> {
        let Pass { spec, source, target, table, counters } = pass;
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let (_, format) = self.source_of(scan)?;
        let portion_bytes = spec.portion_bytes.max(1);
        let rules = FileRules::new(
            source,
            &format,
            PlanOptions::from_settings(&spec.settings)?.load_rules.on_warning,
        );
        let files = self.lane_files(pass, scan, &rules, &rework.unsplit).await?;
        let portions = Portions::new(files, portion_bytes / PORTION_FILES);
        let is_shared = spec.lane.is_some()
            && portions.count(portion_bytes, 3) > 1
            && portions.work_left() >= 2 * portion_bytes;
        let without_files = StageScan {
            files: Vec::new(),
            storage: scan.storage.clone(),
            file_format: scan.file_format.clone(),
            ..*scan
        };
        let lane = Lane {
            runner: self,
            spec,
            counters,
            queue: WorkQueue::new(portions, portion_bytes, tasks_at_a_time(self.resources.cpu.threads())),
            target,
            table,
            tasks: &scan.files,
            source: CopySource {
                scan: Some(without_files),
                transform: source.transform.clone(),
                relation: source.relation.clone(),
                sample_files: source.sample_files.clone(),
                loaded_layout: source.loaded_layout.clone(),
                listing_notes: source.listing_notes.clone(),
                // Helpers get no credentials for the warehouse.
                rejects: source.rejects.as_ref().map(|rejects| Rejects { target: None, ..*rejects }),
                needs_checksums: source.needs_checksums && scan.files.iter().any(|task| task.parts <= 1),
                ..*source
            },
            has_sources: writers.target.sources().is_some(),
            segments: SegmentNumbers::new(scan.files.len(), counts_from_part(&format)),
            format,
            buckets: OnceLock::new(),
        };
        let reports = Reports::new(lane.tasks, &lane.format);
        let holder = Holder { lane: &lane, rules, rework, writers, reports, round: Round::default() };
        if !is_shared {
            *counters.lane.wanted.lock() = Some(0);
            return holder.load_all().await;
        }
        tokio::select! {
            biased;
            never = lane.run_readers() => match never {},
            reports = holder.accept_all() => reports,
        }
    }

    async fn lane_files(
        &self,
        Pass { spec, source, target, .. }: Pass<'_>,
        scan: &StageScan,
        rules: &FileRules,
        unsplit: &HashSet<u32>,
    ) -> Result<Vec<LaneFile>> {
        let (store, format) = self.source_of(scan)?;
        let skips_files = rules.skips_files();
        let rule = SplitRule { format: &format, skips_files, transform: &source.transform };
        let split = match counts_from_part(&format) {
            true if format.has_footer() => Split::AboveFooter,
            true => Split::Anywhere,
            false => Split::Indexed,
        };
        // A value in such a column fails the load unless its file is skipped, which a part cannot know.
        let has_unwritten =
            EvolutionScope::of(&target.properties)?.is_some_and(|scope| !scope.unwritten.is_empty());
        let splits = !(skips_files && has_unwritten);
        let may_split = |task: &FileTask| {
            splits
                && spec.lane.is_some()
                && !unsplit.contains(&task.file)
                && !source.listing_notes.contains_key(&task.file)
        };
        let file = |task: &FileTask| LaneFile {
            range: range_of(task),
            factor: work_factor(&format, &task.path),
            split: Split::Never,
        };
        let mut files: Vec<LaneFile> = scan.files.iter().map(file).collect();
        let (store, mut probes) = (&for_load(&store, source), Vec::new());
        for (file, task) in files.iter_mut().zip(&scan.files).filter(|(_, task)| may_split(task)) {
            let is_large = (file.range.end - file.range.start) * file.factor > spec.portion_bytes;
            if let Some(version) = is_large.then(|| version_of(task))
                && rule.obstacle(&task.path, &version).is_none()
            {
                probes.push(async move {
                    if store.open(&task.path, &version).await.is_ok_and(|opened| opened.can_split()) {
                        file.split = split;
                    }
                });
            }
        }
        stream::iter(probes).buffer_unordered(PROBES).count().await;
        Ok(files)
    }
}

impl Lane<'_> {
    /// The slice's source for some of its files, after `errors` errors that count towards the limit of ON_ERROR.
    fn source(&self, files: Vec<FileTask>, errors: u64) -> CopySource {
        let mut source = self.source.clone();
        source.scan.iter_mut().zip([files]).for_each(|(scan, files)| scan.files = files);
        if let Some(on_error) = source.on_error.as_mut().filter(|on| counts_errors(on)) {
            on_error.limit = on_error.limit.saturating_sub(errors);
        }
        source
    }

    fn buckets(&self) -> u32 {
        *self.buckets.get_or_init(|| (BUCKETS_A_READER * self.queue.readers()).min(MAX_BUCKETS) as u32)
    }

    pub(super) fn task(&self, work: &Work) -> LaneTask {
        match work {
            Work::Read(portion @ Portion::Files(files)) => self.read_task(
                self.tasks[files.clone()].to_vec(),
                self.segments.first_of(portion),
                false,
                false,
            ),
            Work::Read(portion @ Portion::Part { file, range }) => {
                let guess =
                    range.start > 0 && self.format.kind.is_text() && has_quoted_line_breaks(&self.format);
                let part = part_task(&self.tasks[*file], range);
                self.read_task(vec![part], self.segments.first_of(portion), guess, false)
            }
            Work::Merge(merge) => {
                let named = self.counters.lane.helpers.borrow();
                let holder = named.as_ref().or(self.spec.lane.as_ref()).and_then(|lane| lane.holder.as_ref());
                self.task_with(None, lane_task::Work::Merge(merge.request(holder)))
            }
        }
    }

    fn read_task(
        &self,
        files: Vec<FileTask>,
        first_segment: u32,
        guess_start: bool,
        must_retain: bool,
    ) -> LaneTask {
        let read = ReadPortion { guess_start, buckets: self.buckets(), must_retain, first_segment };
        self.task_with(Some(Source::Copy(self.source(files, 0))), lane_task::Work::Read(read))
    }

    fn task_with(&self, source: Option<Source>, work: lane_task::Work) -> LaneTask {
        let spec = self.spec;
        let slice = SliceSpec {
            slice: spec.slice.clone(),
            target: Some(TableTarget { warehouse: None, ..self.target.clone() }),
            source,
            settings: spec.settings.clone(),
            traceparent: spec.traceparent.clone(),
            lease_ms: spec.lease_ms,
            compatible_encodings: spec.compatible_encodings,
            recompress: spec.recompress,
            feature_level: spec.feature_level,
            ..SliceSpec::default()
        };
        LaneTask { slice: Some(slice), work: Some(work), has_sources: self.has_sources }
    }
}

fn counts_errors(on_error: &OnError) -> bool {
    matches!(on_error.mode(), ErrorMode::AbortN | ErrorMode::SkipFileN)
}

struct Holder<'a> {
    lane: &'a Lane<'a>,
    writers: &'a mut Writers,
    reports: Reports<'a>,
    round: Round,
    rules: FileRules,
    rework: &'a mut Rework,
}

impl Holder<'_> {
    /// Loads a slice that is not shared.
    async fn load_all(mut self) -> Result<Vec<FileReport>, SliceFailure> {
        self.read(Portion::Files(0..self.lane.tasks.len()), None).await?;
        Ok(self.finish().await?)
    }

    async fn accept_all(mut self) -> Result<Vec<FileReport>, SliceFailure> {
        let Lane { queue, counters, spec, .. } = self.lane;
        loop {
            let step = queue.next_step(spec.solo_bytes.max(spec.portion_bytes)).await;
            let wanted = queue.helpers_wanted() + self.round.merges_needed();
            *counters.lane.wanted.lock() = Some(wanted.min(MAX_HELPERS.into()) as u32);
            let is_drained = matches!(step, Step::Drained);
            match step {
                Step::Accept(Work::Read(portion), output) => self.read(portion, Some(*output)).await?,
                Step::Run(Work::Read(portion)) => self.read(portion, None).await?,
                Step::Accept(Work::Merge(_), _) | Step::Run(Work::Merge(_)) if self.rework.is_withdrawn => {}
                Step::Accept(Work::Merge(merge), output) => self.merge(merge, Some(*output)).await?,
                Step::Run(Work::Merge(merge)) => self.merge(merge, None).await?,
                Step::Drained if self.round.is_empty() => return Ok(self.finish().await?),
                Step::Drained => {}
            }
            if self.rework.is_withdrawn {
                self.round = Round::default();
            } else if is_drained || self.round.is_full() {
                queue.push(self.round.merges(self.lane.buckets(), queue.readers()));
            }
        }
    }

    async fn finish(self) -> Result<Vec<FileReport>> {
        let (mut files, Lane { runner, source, tasks, has_sources, .. }) = (self.reports.finish(), self.lane);
        for (report, task) in files.iter_mut().zip(*tasks).filter(|(_, task)| *has_sources && task.parts <= 1)
        {
            let lacks_ranges = source.needs_checksums
                && source.takes_partial_checksums
                && report.outcome() == FileOutcome::Loaded
                && report.fetched.is_empty();
            // The checksum of a truncated file lets a later load recognize its completed upload.
            if (report.is_incomplete || lacks_ranges)
                && report.checksum.is_none()
                && let Some(scan) = &source.scan
            {
                let store = for_load(&runner.source_of(scan)?.0, source);
                report.checksum = file_checksum(task, &store, &runner.resources).boxed().await.ok();
            }
        }
        Ok(files)
    }

    /// Defines the segments of the next portion, now that the records before it are counted.
    fn define_segments(&self, portion: &Portion, files: &[FileTask]) -> Result<()> {
        let Some(registry) = self.writers.target.sources() else { return Ok(()) };
        let (job, records_before) = (attempt_of(self.lane.spec)?.slice.job, self.reports.records_before());
        let mut segments = (self.lane.segments.first_of(portion)..).zip(files);
        segments.try_for_each(|(number, task)| {
            let order_name = Some(task.order_name.as_str()).filter(|name| !name.is_empty());
            registry.insert_ordered(number, segment_of(job, task, records_before), order_name)
        })
    }

    /// The offsets of the next portion, whose reader did not count `lines` earlier lines.
    fn offsets(&self, portion: &Portion, lines: u64) -> Offsets {
        Offsets { files: portion.first_file(), lines, records: self.reports.records_before() }
    }

    /// Accepts a portion's output if a sequential read would give the same. Otherwise reads the portion directly.
    async fn read(&mut self, portion: Portion, output: Option<TaskOutput>) -> Result<(), SliceFailure> {
        if portion.first_file() < self.reports.files_done() {
            // An earlier part has ended its file.
            return Ok(());
        }
        let exact = self.reports.exact_tasks(&portion);
        self.define_segments(&portion, &exact)?;
        let lines_before = exact.first().map_or(0, |task| task.lines_before);

        let verified = output.and_then(|mut output| {
            output.end = self.reports.verified(&exact, std::mem::take(&mut output.end))?;
            Some(output).filter(|output| !self.reaches_error_limit(&output.end))
        });
        let end = match verified {
            Some(mut output) => {
                self.accept_rejects(&mut output, self.offsets(&portion, lines_before)).await?;
                self.accept(&portion, exact, output).await?
            }
            None if exact.is_empty() => TaskEnd::default(),
            None => self.read_directly(&portion, exact).await?,
        };
        match &portion {
            Portion::Files(_) => self.reports.add(&portion, end),
            Portion::Part { file, range } => {
                self.add_part(&portion, range.end >= range_of(&self.lane.tasks[*file]).end, end).await?;
            }
        }
        self.lane.counters.files_done.store(self.reports.files_done() as u64, Ordering::Relaxed);
        let mut done = self.reports.done_since(portion.first_file());
        done.find_map(|(task, report)| warnings::abort_for(&self.rules.on_warning, &task.name, report))
            .map_or(Ok(()), Err)
    }

    /// Adds the result of a part, and ends its file once the outcome is known.
    async fn add_part(&mut self, portion: &Portion, is_last: bool, end: TaskEnd) -> Result<(), SliceFailure> {
        let task = &self.lane.tasks[portion.first_file()];
        let unreadable = end.files.first().filter(|report| is_reported_unreadable(report));
        if let Some(report) = unreadable.filter(|_| self.rules.keeps_output(self.reports.open())) {
            return Err(discard_attempt(&task.name, report.clone(), self.lane.source.skips_unreadable));
        }
        let has_warning = end.files.iter().any(|report| self.rules.may_skip_for_warning(report));
        let part = end.part.clone().unwrap_or_default();
        self.reports.add(portion, end);
        let stopped_at = match self.rules.verdict(self.reports.open(), &part, is_last) {
            Verdict::Load if !has_warning => return if is_last { self.close_file().await } else { Ok(()) },
            Verdict::Skip { stopped_at } => stopped_at,
            Verdict::Load | Verdict::ReadWhole => {
                self.rework.unsplit.insert(task.file);
                self.rework.is_withdrawn = true;
                None
            }
        };
        self.rework.is_withdrawn |= self.reports.open().rows > 0;
        self.reports.skip(stopped_at, is_last);
        self.lane.queue.skip_rest(portion.first_file());
        Ok(())
    }

    async fn close_file(&mut self) -> Result<(), SliceFailure> {
        self.reports.close();
        if let Some(whole) = self.reports.take_back_empty() {
            let exact = self.reports.exact_tasks(&whole);
            let end = self.read_directly(&whole, exact).await?;
            self.reports.add(&whole, end);
        }
        Ok(())
    }

    fn reaches_error_limit(&self, end: &TaskEnd) -> bool {
        let errors = self.reports.errors() + warnings::counted_errors(&end.files);
        let is_reached = |on: OnError| on.mode() == ErrorMode::AbortN && errors >= on.limit.max(1);
        self.lane.source.on_error.is_some_and(is_reached)
    }

    async fn accept_rejects(&mut self, output: &mut TaskOutput, offsets: Offsets) -> Result<()> {
        let runner = self.lane.runner;
        let mut messages = runner.read_spooled(std::mem::take(&mut output.rejects));
        while let Some(message) = messages.try_next().await? {
            let decode = move || {
                RejectedRows::decode(message)
                    .map(RejectBuffer::from_proto)
                    .map_err(|e| Error::internal(format!("decoding rejected rows: {e}")))
            };
            let rejects = runner.resources.cpu.run_writing(decode).await?;
            self.writers.at(offsets).reject(rejects).await?;
        }
        Ok(())
    }

    async fn accept(
        &mut self,
        portion: &Portion,
        files: Vec<FileTask>,
        mut output: TaskOutput,
    ) -> Result<TaskEnd> {
        let (counters, mut end) = (self.lane.counters, std::mem::take(&mut output.end));
        let is_withdrawn = take_withdrawal(&mut end);
        // Dropping the output is enough, unless it has rows of accepted files too.
        self.rework.is_withdrawn |= is_withdrawn && end.files.iter().any(|file| file.rows > 0);
        if is_withdrawn || self.rework.is_withdrawn {
            output = TaskOutput::default();
        } else if let Some(rows) = end.retained.take() {
            let place = Place { worker: output.worker.take(), rows, _retention: output.retention.take() };
            let first_segment = self.lane.segments.first_of(portion);
            self.round.add(RetainedPortion { files, first_segment, place: Mutex::new(place) });
        }
        self.append(output).await?;
        SliceCounters::add(&counters.bytes, end.bytes);
        SliceCounters::add(&counters.rows, end.files.iter().map(|file| file.rows).sum());
        SliceCounters::add(&counters.errors, end.files.iter().map(|file| file.errors).sum());
        Ok(end)
    }

    async fn append(&mut self, output: TaskOutput) -> Result<()> {
        let (runner, TaskOutput { files, rows, .. }) = (self.lane.runner, output);
        if !rows.is_empty() {
            let streams = runner.read_spooled(rows).map_ok(|stream| vec![stream]).try_collect().await?;
            runner.write_streams(streams, &mut self.writers.target).await?;
        }
        for file in files {
            self.writers.target.append(file).await?;
        }
        Ok(())
    }

    async fn copy(&mut self, portion: &Portion, files: Vec<FileTask>) -> Result<TaskEnd, SliceFailure> {
        let Lane { runner, target, table, spec, counters, .. } = self.lane;
        let is_per_file = self.lane.source.on_error.is_some_and(|on| on.mode() == ErrorMode::SkipFileN);
        let errors = if is_per_file { self.reports.open().errors } else { self.reports.errors() };
        let source = self.lane.source(files, errors);
        let first_segment = self.lane.has_sources.then(|| self.lane.segments.first_of(portion));
        let mut output = self.writers.at(self.offsets(portion, 0));
        let mut sink = LoadSink::new(&mut output, &source, first_segment);
        if self.rework.is_withdrawn {
            sink.discard_rows();
        }
        let mut end =
            runner.copy(&source, target, table, &spec.settings, &mut sink, counters).boxed().await?;
        self.rework.is_withdrawn |= take_withdrawal(&mut end);
        Ok(end)
    }

    /// Reads files straight into the writer.
    async fn read_directly(
        &mut self,
        portion: &Portion,
        files: Vec<FileTask>,
    ) -> Result<TaskEnd, SliceFailure> {
        let later_part =
            files.first().filter(|task| task.part > 0 && self.lane.format.kind.is_text()).cloned();
        let mut failure = match self.copy(portion, files).await {
            Ok(end) => return Ok(end),
            Err(failure) => failure,
        };
        if let Some(part) = later_part.filter(|_| failure.file.is_some()) {
            failure = self.with_lines_of_file(portion, part).await.unwrap_or(failure);
        }
        if let Some(file) = &mut failure.file {
            file.errors += self.reports.open().errors;
            if matches!(portion, Portion::Part { .. }) && self.rules.doubts_failure(file) {
                self.rework.unsplit.insert(file.file);
            }
        }
        Err(failure)
    }

    /// Repeats a failed read with line numbers that count from the start of the file, although other slices have that start.
    /// Only version 0.2 plans such slices.
    async fn with_lines_of_file(&mut self, portion: &Portion, part: FileTask) -> Option<SliceFailure> {
        let Lane { runner, source, .. } = self.lane;
        let (store, format) = runner.source_of(source.scan.as_ref()?).ok()?;
        let before = FileTask { lines_before: 0, ..part_task(&part, &(0..part.range_start)) };
        let lines_before = count_lines(before, store, format, runner.resources.clone()).await.ok()?;
        let mut failure = self.copy(portion, vec![FileTask { lines_before, ..part }]).await.err()?;
        // The coordinator would add the lines of the parts that it knows.
        let file = failure.file.as_mut()?;
        if let line @ 1.. = std::mem::take(&mut file.first_error_line) {
            file.first_error = format!("line {line}: {}", file.first_error);
        }
        Some(failure)
    }

    /// Accepts the output of a merge. Without one, runs the merge here, after replacing rows that were lost with their worker.
    async fn merge(&mut self, merge: Merge, output: Option<TaskOutput>) -> Result<(), SliceFailure> {
        let mut output = output.filter(|output| output.end.error.is_none());
        loop {
            let output = match output.take() {
                Some(output) => output,
                None => self.lane.runner.run_here(self.lane.task(&Work::Merge(merge.clone()))).await?,
            };
            let Some(error) = output.end.error.as_ref().map(error_of) else {
                return Ok(self.append(output).await?);
            };
            let is_lost = |place: &Place| place.worker.is_some() && output.end.lost.contains(&place.rows.id);
            let lost: Vec<_> =
                merge.portions.iter().filter(|portion| is_lost(&portion.place.lock())).collect();
            if lost.is_empty() {
                return Err(error.into());
            }
            tracing::info!(portions = lost.len(), error = %error.for_log(), "a helper's rows are lost; reading them again");
            for portion in lost {
                self.read_again(portion).await?;
            }
            self.lane.queue.repeat_failed_merges();
        }
    }

    /// Some buckets of the portion may be written already, so every row must go to the same bucket as before.
    async fn read_again(&self, portion: &RetainedPortion) -> Result<()> {
        let task = self.lane.read_task(portion.files.clone(), portion.first_segment, false, true);
        let output = self.lane.runner.run_here(task).await?;
        let is_valid = !output.end.files.iter().any(|file| file.is_withdrawn);
        let mut place = portion.place.lock();
        let rows =
            output.end.retained.filter(|rows| is_valid && rows.checksum == place.rows.checksum).ok_or_else(
                || {
                    Error::unavailable("a helper was lost, and reading its files again gave other rows")
                        .retryable(true)
                },
            )?;
        *place = Place { worker: None, rows, _retention: output.retention };
        Ok(())
    }
}

/// Whether the output has rows of a skipped file. Clears the marks, which are not for the coordinator.
fn take_withdrawal(end: &mut TaskEnd) -> bool {
    end.files.iter_mut().fold(false, |any, file| any | std::mem::take(&mut file.is_withdrawn))
}
