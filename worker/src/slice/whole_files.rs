//! ON_ERROR = skip_file, skip_file_N and skip_file_N%, and ON_WARNING = SKIP_FILE: a file is either loaded or skipped as a whole.
//!
//! Takes file events in order, and writes the rows of accepted files to the sink. The sink cannot undo a write, so rows reach
//! it only once their file is accepted. Until then the file's batches are buffered, within `held_bytes` and the memory budget.
//! A larger file is decoded once to validate it, and read a second time to load it. The report reflects the second read, which
//! is validated again. If the result differs (the file was replaced in a store that cannot pin versions, or the transform is
//! non-deterministic), the attempt fails, its data files are discarded, and a new attempt validates the file again.
//!
//! Rejected rows come from the first read. With REJECTS, it continues in a skipped file until the limit is exceeded.
//!
//! Never waits for memory while holding some. Loads part of a file only if ON_ERROR and ON_WARNING both accept that.

use arrow::array::RecordBatch;
use futures::StreamExt;
use stevedore_files::read::{
    FileEvent, ReadOptions, Reservation, SkipSignal, WorkerResources, unrequested_rows,
};
use stevedore_types::Error;
use stevedore_types::diagnostic::Note;

use super::copy::{Input, Ready, state_of, try_again};
use super::errors::{ErrorPolicy, FileState, SkipRule};
use super::load_sink::LoadSink;
use super::unreadable::is_unreadable;
use super::{SliceCounters, SliceFailure};

/// A slice may buffer this much regardless of the budget, so that read-ahead by other slices does not force small files to be
/// read twice.
const FREE_BYTES: u64 = 1 << 20;

/// Loads the files that pass the rule.
pub(super) async fn load(
    input: &Input,
    rule: SkipRule,
    policy: &mut ErrorPolicy,
    states: &mut [FileState],
    sink: &mut LoadSink<'_>,
    counters: &SliceCounters,
) -> Result<(), SliceFailure> {
    let given_up = SkipSignal::default();
    let mut ready =
        input.read(0..states.len(), ReadOptions { given_up: given_up.clone(), ..ReadOptions::default() });
    let mut held = Held::default();
    let rejects_limit = sink.rejects_limit();
    let can_stop =
        |file: &FileState| rule.is_out_already(file) && rejects_limit.is_none_or(|limit| file.errors > limit);
    while let Some((index, event)) = ready.next().await {
        let file = state_of(states, index)?;
        if file.is_skipped() {
            // This event was already in flight when the file was skipped.
            continue;
        }
        match event? {
            Ready::Rows(loaded) => {
                SliceCounters::add(&counters.bytes, loaded.input_bytes);
                sink.reject_rows(index, &loaded).await?;
                for error in &loaded.errors {
                    SliceCounters::add(&counters.errors, 1);
                    policy.row(file, error)?;
                    if can_stop(file) {
                        break;
                    }
                }
                if can_stop(file) {
                    file.mark_skipped();
                    held = Held::default();
                    given_up.give_up(index);
                    SliceCounters::add(&counters.files_done, 1);
                } else if rule.is_out_already(file) {
                    held = Held::default();
                } else {
                    file.rows += loaded.batch.num_rows() as u64;
                    held.hold(sink.with_sources(index, loaded)?, &input.resources);
                }
            }
            Ready::Other(FileEvent::Finished(totals)) => {
                file.finished(totals);
                conclude(input, index, rule, file, std::mem::take(&mut held), sink, counters).await?;
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Failed(error)) => {
                let has_output = file.errors > 0 && rejects_limit.is_some();
                let is_of_content = policy.file(file, &error, has_output)?;
                if is_of_content {
                    sink.reject_file(index, &error).await?;
                }
                SliceCounters::add(&counters.errors, 1);
                let held = std::mem::take(&mut held);
                if rule == SkipRule::Never && is_of_content && file.rows > 0 {
                    conclude(input, index, rule, file, held, sink, counters).await?;
                } else {
                    file.mark_skipped();
                }
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Batch(_) | FileEvent::Stored(..) | FileEvent::Joined(_)) => {
                return Err(unrequested_rows().into());
            }
            Ready::Other(FileEvent::Started) => {}
        }
    }
    Ok(())
}

/// Skips or loads a file that has ended.
async fn conclude(
    input: &Input,
    index: usize,
    rule: SkipRule,
    file: &mut FileState,
    held: Held,
    sink: &mut LoadSink<'_>,
    counters: &SliceCounters,
) -> Result<(), SliceFailure> {
    if rule.is_out(file) {
        file.mark_skipped();
    } else if let Some(note) = skipping_note(input, index, file) {
        file.skip_for(&input.on_warning, note);
        SliceCounters::add(&counters.errors, 1);
    } else if held.too_much {
        *file = load_again(input, index, rule, file, sink, counters).await?;
    } else {
        for (batch, _memory) in held.batches {
            let rows = batch.num_rows() as u64;
            sink.write(batch).await?;
            SliceCounters::add(&counters.rows, rows);
        }
    }
    Ok(())
}

fn skipping_note(input: &Input, index: usize, file: &FileState) -> Option<Note> {
    let on_warning = Some(&input.on_warning).filter(|on_warning| on_warning.skips_files())?;
    let incomplete = file.incomplete_note().filter(|note| on_warning.applies_to(&note.diagnostic.code));
    incomplete.or_else(|| input.stopping_note(index, file.has_no_records()))
}

/// Reads a validated file a second time, now into the sink.
///
/// # Errors
/// The file is no longer valid or cannot be read. The attempt cannot continue in that case.
pub(super) async fn load_again(
    input: &Input,
    index: usize,
    rule: SkipRule,
    validated: &FileState,
    sink: &mut LoadSink<'_>,
    counters: &SliceCounters,
) -> Result<FileState, SliceFailure> {
    let otherwise = || {
        Error::conflict("the file passed validation, but failed when it was read again for loading")
            .hint("the file changed in between, or the transform has a non-deterministic expression")
    };
    let mut file = validated.fresh_state();
    let mut ready = input.read(index..index + 1, ReadOptions::default());
    while let Some((_, event)) = ready.next().await {
        match event? {
            Ready::Rows(loaded) => {
                for error in &loaded.errors {
                    file.count_row(error);
                }
                if rule.is_out_already(&file) {
                    return Err(try_again(&file, otherwise()));
                }
                let rows = loaded.batch.num_rows() as u64;
                file.rows += rows;
                let batch = sink.with_sources(index, loaded)?;
                sink.write(batch).await?;
                SliceCounters::add(&counters.rows, rows);
            }
            Ready::Other(FileEvent::Finished(totals)) => file.finished(totals),
            Ready::Other(FileEvent::Failed(error))
                if rule == SkipRule::Never && !validated.whole && file.rows == validated.rows =>
            {
                file.broke_off(&error);
            }
            Ready::Other(FileEvent::Failed(error)) => {
                if input.skips_unreadable() && is_unreadable(&error) {
                    return Err(SliceFailure { permanent: true, ..try_again(&file, error) });
                }
                return Err(try_again(&file, error));
            }
            Ready::Other(FileEvent::Batch(_) | FileEvent::Stored(..) | FileEvent::Joined(_)) => {
                return Err(unrequested_rows().into());
            }
            Ready::Other(FileEvent::Started) => {}
        }
    }
    let has_other_rejects =
        (sink.rejects_limit().is_some() || rule == SkipRule::Never) && file.errors != validated.errors;
    if rule.is_out(&file) || has_other_rejects || skipping_note(input, index, &file).is_some() {
        return Err(try_again(&file, otherwise()));
    }
    Ok(file)
}

/// Buffers the rows of the current file until it is accepted.
#[derive(Debug, Default)]
struct Held {
    /// Each batch with its memory reservation.
    batches: Vec<(RecordBatch, Option<Reservation>)>,
    bytes: u64,
    /// The rows did not fit, so none is buffered.
    too_much: bool,
}

impl Held {
    fn hold(&mut self, batch: RecordBatch, resources: &WorkerResources) {
        if self.too_much || batch.num_rows() == 0 {
            return;
        }
        let bytes = batch.get_array_memory_size() as u64;
        self.bytes += bytes;
        let memory = match self.bytes {
            all if all > resources.settings.held_bytes => None,
            all if all <= FREE_BYTES => Some(None),
            _ => resources.memory.try_reserve(bytes).map(Some),
        };
        match memory {
            Some(memory) => self.batches.push((batch, memory)),
            None => *self = Self { too_much: true, ..Self::default() },
        }
    }
}
