//! Applies ON_WARNING to equal files in different deliveries of one job. Only a delivery that loads makes another a duplicate.

use std::collections::{BTreeMap, HashMap};

use stevedore_state::command::Command;
use stevedore_tables::context::Context;
use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{FileIndex, JobId};

use super::{Outcomes, name_of};
use crate::planner::deliveries::{Fault, Faults};
use crate::planner::plan::JobPlan;
use crate::selector::duplicates::{duplicate_note, in_same_load};

/// Adds the deliveries that ON_WARNING skips to `faults`.
pub(super) async fn settle(
    context: &Context,
    job: JobId,
    copies: &[(FileIndex, FileIndex)],
    outcomes: &Outcomes,
    faults: &mut Faults,
) -> Result<()> {
    if copies.is_empty() {
        return Ok(());
    }
    let JobPlan::Copy(plan) = JobPlan::of(context, &context.spec(job)?).await? else { return Ok(()) };
    let on_warning = plan.rules()?.on_warning;
    let stops = on_warning.applies_to(&Code::DUPLICATE_CONTENT);
    let loading = outcomes
        .members
        .iter()
        .filter(|(delivery, file)| !faults.contains_key(delivery) && outcomes.loaded.contains(file));
    let found = duplicates(loading.copied(), copies, stops);
    let mut notes = Vec::new();
    for (delivery, copy, original) in found {
        let name = name_of(context, job, copy)?;
        let note = duplicate_note(&name, &in_same_load(&name_of(context, job, original)?));
        on_warning.check(std::slice::from_ref(&note)).map_err(|error| error.in_file(&name))?;
        if stops {
            faults.entry(delivery).or_insert_with(|| Fault::new(&name, &on_warning.cause(&note)));
        }
        notes.push(note.naming_file(&name));
        tokio::task::consume_budget().await;
    }
    if !notes.is_empty() {
        context.replica.propose(Command::add_notes(job, notes)).await?;
    }
    Ok(())
}

/// Returns each duplicate between its delivery and its original. If one `stops` its delivery, that has no originals.
fn duplicates(
    members: impl Iterator<Item = (u32, FileIndex)>,
    copies: &[(FileIndex, FileIndex)],
    stops: bool,
) -> Vec<(u32, FileIndex, FileIndex)> {
    // The first file with a content stands for it.
    let contents: HashMap<_, _> =
        copies.iter().flat_map(|&(copy, first)| [(copy, first), (first, first)]).collect();
    let mut deliveries: BTreeMap<u32, Vec<_>> = BTreeMap::new();
    for (delivery, file) in members {
        deliveries.entry(delivery).or_default().extend(contents.get(&file).map(|content| (file, *content)));
    }
    let (mut loaded, mut found) = (HashMap::new(), Vec::new());
    for (delivery, files) in deliveries {
        let (mut own, before) = (HashMap::new(), found.len());
        for (file, content) in files {
            let original = *loaded.get(&content).unwrap_or_else(|| own.entry(content).or_insert(file));
            found.extend((original != file).then_some((delivery, file, original)));
        }
        if !stops || found.len() == before {
            loaded.extend(own);
        }
    }
    found
}
