//! Runs a transform with FLATTEN or `unnest` on the CPU pool.
//!
//! Several batches are expanded concurrently, each up to a memory limit. The rest of a batch is expanded only as its rows are
//! consumed.

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use stevedore_decode::spec::DecodeSpec;
use stevedore_files::read::{FileEvent, FileRead};
use stevedore_types::Result;

use super::{Input, Ready};
use crate::transform::{ExpandingRows, Transform};

/// Bounds the duration of a job whose rows are all filtered, so that the load can be cancelled.
const JOB_STEPS: usize = 64;

/// Events, and the expansion that continues after them.
type Progress = Result<(Vec<Ready>, Option<ExpandingRows>)>;

/// `first` is the index of the first file that is being read.
pub(super) fn transformed(
    input: &Input,
    transform: Arc<Transform>,
    first: usize,
    reads: BoxStream<'static, FileRead>,
) -> BoxStream<'static, (usize, Result<Ready>)> {
    let (cpu, names) = (input.resources.cpu.clone(), Arc::clone(&input.names));
    let start = move |FileRead { index, event }: FileRead| {
        let (cpu, transform, file) = (cpu.clone(), Arc::clone(&transform), names.get(first + index).cloned());
        async move {
            let progress = match (event, file) {
                (FileEvent::Batch(decoded), Some(file)) => {
                    cpu.run(move || advance(ExpandingRows::new(transform, decoded, &file)?)).await
                }
                (event, _) => Ok((vec![Ready::Other(event)], None)),
            };
            let (events, rest) = split(progress);
            let later = stream::unfold((cpu, rest), |(cpu, rest)| async move {
                let rest = rest?;
                let (events, rest) = split(cpu.run(move || advance(rest)).await);
                Some((stream::iter(events), (cpu, rest)))
            });
            stream::iter(events).chain(later.flatten()).map(move |event| (first + index, event)).boxed()
        }
    };
    reads.map(start).buffered(input.resources.cpu.threads() + 1).flatten().boxed()
}

fn split(progress: Progress) -> (Vec<Result<Ready>>, Option<ExpandingRows>) {
    match progress {
        Ok((events, rest)) => (events.into_iter().map(Ok).collect(), rest),
        Err(error) => (vec![Err(error)], None),
    }
}

fn advance(mut expanding: ExpandingRows) -> Progress {
    let (mut events, mut bytes) = (Vec::new(), 0);
    for _ in 0..JOB_STEPS {
        let rows = expanding.step()?;
        bytes += rows.memory_bytes();
        if rows.batch.num_rows() > 0 || !rows.errors.is_empty() || expanding.is_done() {
            events.push(Ready::Rows(rows));
        }
        if expanding.is_done() || bytes >= DecodeSpec::BATCH_BYTES {
            break;
        }
    }
    Ok((events, (!expanding.is_done()).then_some(expanding)))
}
