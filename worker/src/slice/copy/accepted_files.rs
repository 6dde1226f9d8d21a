//! ALTER PIPE … ACCEPT FILES: reads a file with its own NULL markers, and removes the bad rows that its answer rejects.
//!
//! Those rows do not count towards ON_ERROR, whose limits apply to all files alike. The file's note records them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use stevedore_decode::binding::is_accepted;
use stevedore_files::read::ReadOptions;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::Acceptance;
use stevedore_types::wording::{and_more, counted};

use super::{Events, Input, Ready, Transforms, epoch_units, file_runs};
use crate::transform::BadRow;

/// A stored note has a limited length.
const MAX_LISTED_ROWS: usize = 5;

/// The rows that answers have rejected, by the index of their file.
#[derive(Default)]
pub(super) struct RejectedRows(Mutex<HashMap<usize, Rejections>>);

#[derive(Default)]
struct Rejections {
    count: u64,
    first_rows: Vec<BadRow>,
}

pub(super) fn read(input: &Input, files: Range<usize>, consumer: ReadOptions) -> Events {
    let answers: Vec<Option<Acceptance>> =
        files.clone().map(|index| input.acceptance_of(index).cloned()).collect();
    if answers.iter().all(Option::is_none) {
        return epoch_units::read(input, files, consumer);
    }
    let runs: Vec<_> = file_runs::split(files.start, &answers).collect();
    let input = input.clone();
    stream::iter(runs)
        .flat_map(move |(files, answer)| match answer {
            Some(acceptance) => read_accepted(input.clone(), files, acceptance),
            None => epoch_units::read(&input, files, ReadOptions::default()),
        })
        .boxed()
}

fn read_accepted(input: Input, files: Range<usize>, acceptance: Acceptance) -> Events {
    let events = async move {
        let input = match with_null_values(input, files.start, &acceptance).await {
            Ok(input) => input,
            Err(error) => return stream::iter([(files.start, Err(error))]).boxed(),
        };
        epoch_units::read(&input, files, ReadOptions::default())
            .map(move |(index, mut event)| {
                if let (Ok(Ready::Rows(rows)), Some(transforms)) = (&mut event, &input.transforms) {
                    let spec = input.transform.spec();
                    let rejected = rows.take_errors(|row| is_accepted(&row.fault, &acceptance, spec));
                    transforms.rejected_rows.add(index, rejected);
                }
                (index, event)
            })
            .boxed()
    };
    stream::once(events).flatten().boxed()
}

async fn with_null_values(input: Input, file: usize, acceptance: &Acceptance) -> Result<Input> {
    let Some(transforms) = input.transforms.as_ref().filter(|_| !acceptance.null_values.is_empty()) else {
        return Ok(input);
    };
    let rules = Arc::new(transforms.rules.with_null_markers(&acceptance.null_values));
    let transforms =
        Arc::new(Transforms { rules, compiled: Arc::default(), ..Transforms::clone(transforms) });
    let columns = transforms.columns_of(&input.files[file], &input.store, &input.resources).await?;
    let transform = transforms.of_file(&columns).await?;
    Ok(Input { transform, transforms: Some(transforms), ..input })
}

impl RejectedRows {
    fn add(&self, file: usize, rows: Vec<BadRow>) {
        let mut files = self.0.lock();
        let known = files.entry(file).or_default();
        known.count += rows.len() as u64;
        let room = MAX_LISTED_ROWS - known.first_rows.len();
        known.first_rows.extend(rows.into_iter().take(room));
    }
}

impl Input {
    fn acceptance_of(&self, index: usize) -> Option<&Acceptance> {
        let task = &self.files[index];
        self.transform.spec().contract.rules.accepted.get(&task.path).filter(|_| task.size > 0)
    }

    pub(super) fn acceptance_note(&self, index: usize) -> Option<Note> {
        let mut parts = Vec::new();
        for (column, values) in &self.acceptance_of(index)?.null_values {
            parts.push(format!("'{}' in '{column}' loaded as NULL", values.join("', '")));
        }
        let mut diagnostic = Diagnostic::from(Code::ACCEPTED_ERRORS);
        let files = self.transforms.as_ref()?.rejected_rows.0.lock();
        if let Some(Rejections { count, first_rows }) = files.get(&index).filter(|rows| rows.count > 0) {
            let unit = self.transform.spec().format.kind.unit();
            let rows: Vec<String> = first_rows
                .iter()
                .map(|row| format!("{unit} {}: {}", row.line, row.fault.without_advice()))
                .collect();
            let more = and_more("; ", count - rows.len() as u64);
            parts.push(format!("{} rejected ({}{more})", counted(*count, "row"), rows.join("; ")));
            diagnostic.line = first_rows.first().map(|row| row.line);
        }
        (!parts.is_empty())
            .then(|| Note::new(diagnostic, format!("as accepted for this file: {}", parts.join("; "))))
    }
}
