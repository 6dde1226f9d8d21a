//! ON_ERROR = skip_file, skip_file_N and skip_file_N%, and ON_WARNING = SKIP_FILE: a file is either loaded or skipped as a whole.
//!
//! Takes file events in order, and writes rows to the sink. A file's rows are buffered until it is accepted, within `held_bytes`
//! and the memory budget. Those of a larger file are written early. If it is then skipped, its report is *withdrawn*: the caller
//! must discard all that the sink has received. The reports and rejected rows remain valid.
//!
//! A part is skipped only for what skips its file in any case. The lane's holder decides the rest.
//!
//! Never waits for memory while holding some. Loads part of a file only if ON_ERROR and ON_WARNING both accept that.

use arrow::array::RecordBatch;
use futures::StreamExt;
use stevedore_files::read::{FileEvent, ReadOptions, Reservation, SkipSignal, unrequested_rows};
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;

use super::copy::{Input, Ready, load_joined, state_of};
use super::errors::{ErrorPolicy, FileState, SkipRule};
use super::load_sink::LoadSink;
use super::{SliceCounters, SliceFailure};

/// A slice may buffer this much regardless of the budget, so that read-ahead by other slices does not force small files to be
/// written early.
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
        input.read(0..states.len(), ReadOptions { given_up: given_up.clone(), ..input.fast_paths(sink) });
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
                    held.settle(file, sink, counters).await?;
                    given_up.give_up(index);
                    SliceCounters::add(&counters.files_done, 1);
                } else if rule.is_out_already(file) {
                    held = Held::default();
                } else {
                    file.rows += loaded.batch.num_rows() as u64;
                    let batch = sink.with_sources(index, loaded)?;
                    if !held.hold(batch, input, index) || file.has_early_rows {
                        file.has_early_rows |= file.rows > 0;
                        held.settle(file, sink, counters).await?;
                    }
                }
            }
            Ready::Other(FileEvent::Finished(totals)) => {
                file.finished(totals);
                conclude(input, index, rule, file, counters);
                held.settle(file, sink, counters).await?;
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Failed(error)) => {
                let has_output = file.errors > 0 && rejects_limit.is_some();
                let is_of_content = policy.file(file, &error, has_output)?;
                if is_of_content {
                    sink.reject_file(index, &error).await?;
                }
                SliceCounters::add(&counters.errors, 1);
                if rule == SkipRule::Never && is_of_content && file.rows > 0 {
                    conclude(input, index, rule, file, counters);
                } else {
                    file.mark_skipped();
                }
                held.settle(file, sink, counters).await?;
                SliceCounters::add(&counters.files_done, 1);
            }
            Ready::Other(FileEvent::Stored(group, rows)) => {
                SliceCounters::add(&counters.bytes, group.input_bytes);
                // Buffering it would keep memory that its reader waits for.
                if !rule.is_out_already(file) {
                    (file.rows, file.has_early_rows) = (file.rows + group.rows, true);
                    held.settle(file, sink, counters).await?;
                    SliceCounters::add(&counters.rows, group.rows);
                    sink.write_group(index, *group, rows.row_numbers()).await?;
                }
            }
            Ready::Other(FileEvent::Joined(files)) => {
                load_joined(index, files, states, sink, counters).await?
            }
            Ready::Other(FileEvent::Batch(_)) => {
                return Err(unrequested_rows().into());
            }
            Ready::Other(FileEvent::Started) => {}
        }
    }
    Ok(())
}

/// Decides whether to skip a file that has ended.
fn conclude(input: &Input, index: usize, rule: SkipRule, file: &mut FileState, counters: &SliceCounters) {
    if rule.is_out(file) {
        file.mark_skipped();
    } else if let Some(note) = skipping_note(input, index, file) {
        file.skip_for(&input.on_warning, note);
        SliceCounters::add(&counters.errors, 1);
    }
}

fn skipping_note(input: &Input, index: usize, file: &FileState) -> Option<Note> {
    let on_warning =
        Some(&input.on_warning).filter(|on_warning| on_warning.skips_files() && !file.is_part)?;
    let incomplete = file.incomplete_note().filter(|note| on_warning.applies_to(&note.diagnostic.code));
    incomplete.or_else(|| input.stopping_note(index, file.has_no_records()))
}

/// Buffers the rows of the current file until it is accepted.
#[derive(Debug, Default)]
struct Held {
    /// Each batch with its memory reservation.
    batches: Vec<(RecordBatch, Option<Reservation>)>,
    bytes: u64,
}

impl Held {
    /// Adds rows of a file. Returns whether they fit.
    fn hold(&mut self, batch: RecordBatch, input: &Input, index: usize) -> bool {
        if batch.num_rows() == 0 {
            return true;
        }
        let (bytes, limit) = (batch.get_array_memory_size() as u64, input.resources.settings.held_bytes);
        self.bytes += bytes;
        let memory = match self.bytes {
            all if all > limit => None,
            all if all <= FREE_BYTES => Some(None),
            // Decoded rows are larger than their text, so buffering this file would only delay the encoders.
            _ if input.work_of(index) > limit / 2 => None,
            _ => input.resources.memory.try_reserve(bytes).map(Some),
        };
        let fits = memory.is_some();
        self.batches.push((batch, memory.flatten()));
        fits
    }

    /// Writes the rows, or drops them if their file is skipped.
    async fn settle(
        &mut self,
        file: &FileState,
        sink: &mut LoadSink<'_>,
        counters: &SliceCounters,
    ) -> Result<()> {
        let batches = std::mem::take(self).batches;
        if !file.is_skipped() {
            for (batch, _memory) in batches {
                SliceCounters::add(&counters.rows, batch.num_rows() as u64);
                sink.write(batch).await?;
            }
        } else if file.has_early_rows {
            sink.discard_rows();
        }
        Ok(())
    }
}
