//! Applies ON_WARNING to files with the content that another file had before the job, as after a log rotation. Such a file is a
//! duplicate only if the other's new version does not load.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{FileIndex, JobId};

use super::{name_of, warn_and_skip};
use crate::planner::plan::JobPlan;
use crate::selector::duplicates::duplicate_note;

/// Returns whether any file was skipped.
pub(super) async fn skip_duplicates(
    context: &Context,
    job: JobId,
    moves: &[(FileIndex, FileIndex)],
    loaded: BTreeSet<FileIndex>,
) -> Result<bool> {
    if moves.is_empty() {
        return Ok(false);
    }
    let JobPlan::Copy(plan) = JobPlan::of(context, &context.spec(job)?).await? else { return Ok(false) };
    let on_warning = plan.rules()?.on_warning;
    let stops = on_warning.applies_to(&Code::DUPLICATE_CONTENT);
    let (mut notes, mut errors) = (Vec::new(), Vec::new());
    for (copy, original) in duplicates(moves, loaded, stops) {
        let (name, original) = (name_of(context, job, copy)?, name_of(context, job, original)?);
        let note =
            duplicate_note(&name, &format!("the loaded version of '{original}', which was not replaced"));
        on_warning.check(std::slice::from_ref(&note)).map_err(|error| error.in_file(&name))?;
        errors.extend(stops.then(|| (copy, Note::new(note.diagnostic.clone(), on_warning.cause(&note)))));
        notes.push(note.naming_file(&name));
        tokio::task::consume_budget().await;
    }
    warn_and_skip(context, job, &notes, &errors).await
}

/// Returns each duplicate with its original. If ON_WARNING `stops` a duplicate, its own earlier version stays too.
fn duplicates(
    moves: &[(FileIndex, FileIndex)],
    mut loaded: BTreeSet<FileIndex>,
    stops: bool,
) -> Vec<(FileIndex, FileIndex)> {
    let mut copies: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (copy, original) in moves {
        copies.entry(*original).or_default().push(*copy);
    }
    let mut staying: Vec<_> = copies.keys().filter(|file| !loaded.contains(file)).copied().collect();
    let mut found = Vec::new();
    while let Some(original) = staying.pop() {
        for copy in copies.remove(&original).into_iter().flatten().filter(|copy| loaded.remove(copy)) {
            found.push((copy, original));
            staying.extend(stops.then_some(copy));
        }
    }
    found
}
