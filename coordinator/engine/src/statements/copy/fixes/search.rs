//! Alternates between deciding on a fix and rehearsing it, until the file loads under it.

use stevedore_definitions::fixes::{Situation, decide, layout_question};
use stevedore_jobs::planner::table_size::TableSize;
use stevedore_state::keyed::{KeyedDefinition, keyed_tables_of};
use stevedore_tables::committer::layout::used_columns;
use stevedore_tables::committer::options::{evolution_may_rewrite, is_strict, takes_new_columns};
use stevedore_types::drift::{Answer, Change, Fix, Profile};
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, ErrorKind, Result};

use super::super::evolution::takes_appended_columns;
use super::rehearsal::Rehearsal;
use super::retired_columns::find_retired_columns;

/// A row shows only its first bad value, so one row can take a round for each of its columns.
const MAX_ROUNDS: usize = 300;

/// `None` if no change loads the file, or if its content is not why it has failed.
///
/// # Errors
/// The file cannot be read, or no worker is available.
pub(super) async fn find_fix(rehearsal: &Rehearsal<'_>, reason: &str) -> Result<Option<Fix>> {
    let profile = match rehearsal.profile(&[], is_strict(&rehearsal.bound.table.options)).await {
        Err(error) if is_refusal(&error) => return Ok(None),
        profile => profile?,
    };
    if profile.fits() {
        return Ok(None);
    }
    if let Some(mut question) = layout_question(&profile, reason)
        && let Some(answer) = question.answers.iter_mut().find(|answer| answer.changes_format())
    {
        rehearsal.complete_format(&mut answer.changes)?;
        let layout = &answer.changes;
        if is_accepted(rehearsal.check(layout).await)?
            && let Some(mut fix) =
                fix_table(rehearsal, layout, rehearsal.profile(layout, true).await?).await?
        {
            fix.questions.insert(0, question);
            return try_formats(rehearsal, fix, 1).await.map(Some);
        }
    }
    match fix_table(rehearsal, &[], profile).await? {
        Some(fix) => try_formats(rehearsal, fix, 0).await.map(Some),
        None => Ok(None),
    }
}

/// Whether nothing in the file's content keeps it out of the table.
pub(super) async fn is_loadable(rehearsal: &Rehearsal<'_>) -> Result<bool> {
    match rehearsal.profile(&[], false).await {
        Err(error) if is_refusal(&error) => Ok(false),
        profile => Ok(profile?.fits()),
    }
}

/// Returns a fix under which the file loads with the `layout`, if each question gets its first answer that leaves the format alone.
async fn fix_table(
    rehearsal: &Rehearsal<'_>,
    layout: &[Change],
    mut profile: Profile,
) -> Result<Option<Fix>> {
    let Rehearsal { engine, bound, metadata, schema, .. } = rehearsal;
    let options = &bound.table.options;
    let mut key_columns = Vec::new();
    let mut partition_columns = used_columns(metadata);
    for keyed in keyed_tables_of(&*engine.replica.local(), bound.table.id)? {
        let KeyedDefinition { key, sequence, partition, .. } = keyed.definition;
        key_columns.extend(column_names(schema, &[key, sequence].concat()));
        partition_columns.extend(column_names(schema, &partition));
    }
    let mut types = TypePolicy::for_load(&bound.plan.rules()?, &bound.plan.format, &profile.fields);
    types.allows_provisional = bound.table.external.is_none();
    let situation = Situation {
        table: schema,
        field_options: &FieldOptions::from_properties(metadata.properties(), schema),
        format: &bound.plan.format,
        types: &types,
        takes_new_columns: takes_appended_columns(rehearsal.copy),
        evolves: is_strict(options) && takes_new_columns(options),
        may_rewrite: evolution_may_rewrite(options, TableSize::at(metadata, None).bytes),
        key_columns: &key_columns,
        partition_columns: &partition_columns,
        retired_columns: &find_retired_columns(rehearsal, &profile.names).await,
        stubborn_columns: &[],
    };
    let mut stubborn = Vec::new();
    let mut tried = Vec::new();
    let mut remaining = profile.clone();
    for _ in 0..MAX_ROUNDS {
        if remaining.fits() && tried.is_empty() {
            return Ok(Some(Fix::default()));
        }
        let Some(mut fix) = decide(&profile, &Situation { stubborn_columns: &stubborn, ..situation }) else {
            return Ok(None);
        };
        if let Some(column) = refused_first_type(rehearsal, &profile, &fix).await? {
            // A column with misfits keeps its first values as text.
            profile.misfits_of(&column).has_text = true;
            continue;
        }
        remove_refused_answers(rehearsal, &mut fix).await?;
        let Some(changes) = table_changes(&fix) else {
            // Only another notation may load it. The plain dismissal would be recommended.
            return Ok(Some(fix).filter(|fix| has_format_answers(fix) || !fix.has_recommendation()));
        };
        if changes == tried {
            let known = stubborn.len();
            let columns = remaining.misfits.iter().map(|misfits| misfits.column.clone());
            stubborn.extend(columns.filter(|column| !stubborn.contains(column)).collect::<Vec<_>>());
            if stubborn.len() == known {
                return Ok(None);
            }
            continue;
        }
        remaining = match rehearsal.profile(&[layout, &changes].concat(), false).await {
            Err(error) if is_refusal(&error) => return Ok(None),
            remaining => remaining?,
        };
        if remaining.fits() {
            return Ok(Some(fix));
        }
        for misfits in &remaining.misfits {
            profile.misfits_of(&misfits.column).merge(misfits);
        }
        profile.first_values.extend(remaining.first_values.iter().cloned());
        tried = changes;
    }
    Ok(None)
}

fn column_names(schema: &TableSchema, ids: &[i32]) -> Vec<String> {
    let columns = schema.columns.iter().filter(|column| ids.contains(&column.id));
    columns.map(|column| column.name.clone()).collect()
}

/// A PROVISIONAL column that cannot be converted, for example because a keyed table's DELETE WHEN reads it.
async fn refused_first_type(
    rehearsal: &Rehearsal<'_>,
    profile: &Profile,
    fix: &Fix,
) -> Result<Option<String>> {
    for change in &fix.changes {
        if let Change::SetType { column, ty } = change
            && *ty != SqlType::String
            && profile.first_values.contains(column)
            && !is_accepted(rehearsal.check(std::slice::from_ref(change)).await)?
        {
            return Ok(Some(column.clone()));
        }
    }
    Ok(None)
}

/// The changes with the first answers that change only the table. `None` if a question has no such answer.
fn table_changes(fix: &Fix) -> Option<Vec<Change>> {
    let mut changes = fix.changes.clone();
    for question in &fix.questions {
        let answer =
            question.answers.iter().find(|answer| !answer.dismisses() && !answer.changes_format())?;
        changes.extend_from_slice(&answer.changes);
    }
    Some(changes)
}

fn has_format_answers(fix: &Fix) -> bool {
    fix.questions.iter().any(|question| question.answers.iter().any(Answer::changes_format))
}

pub(super) async fn remove_refused_answers(rehearsal: &Rehearsal<'_>, fix: &mut Fix) -> Result<()> {
    for question in &mut fix.questions {
        let mut accepted = Vec::new();
        for answer in std::mem::take(&mut question.answers) {
            // Formats are tried on the file later.
            if answer.dismisses()
                || answer.changes_format()
                || is_accepted(rehearsal.check(&answer.changes).await)?
            {
                accepted.push(answer);
            }
        }
        question.answers = accepted;
    }
    Ok(())
}

/// Keeps the notations under which the file loads. The first questions are `settled`.
async fn try_formats(rehearsal: &Rehearsal<'_>, mut fix: Fix, settled: usize) -> Result<Fix> {
    for number in settled..fix.questions.len() {
        let mut others = fix.changes.clone();
        for (other, question) in fix.questions.iter().enumerate().filter(|(other, _)| *other != number) {
            let mut answers = question.answers.iter().filter(|answer| !answer.dismisses());
            // The formats of later questions have not been tried yet.
            let answer = answers
                .clone()
                .find(|answer| other < number || !answer.changes_format())
                .or_else(|| answers.next());
            others.extend(answer.into_iter().flat_map(|answer| answer.changes.clone()));
        }
        let mut kept = Vec::new();
        for mut answer in std::mem::take(&mut fix.questions[number].answers) {
            if answer.changes_format() {
                if settled == 0 {
                    rehearsal.complete_format(&mut answer.changes)?;
                }
                match rehearsal.profile(&[&others[..], &answer.changes].concat(), false).await {
                    Ok(profile) if profile.fits() => {}
                    Err(error) if !is_refusal(&error) => return Err(error),
                    _ => continue,
                }
            }
            kept.push(answer);
        }
        // If the file loads under several, it does not show which is right, and keeping the text is the only safe guess.
        let notations = kept.iter().filter(|answer| answer.changes_format()).count();
        if notations > 1 && !kept[notations].dismisses() {
            kept[..=notations].rotate_right(1);
        }
        if notations == 1 {
            fix.questions[number].lacks_recommendation = false;
        }
        fix.questions[number].answers = kept;
    }
    Ok(fix)
}

/// Whether the same request would fail again.
fn is_refusal(error: &Error) -> bool {
    use ErrorKind::{
        AlreadyExists, BadData, Conflict, InvalidInput, PermissionDenied, ResourceExhausted, Unsupported,
    };
    let kinds =
        [AlreadyExists, BadData, Conflict, InvalidInput, PermissionDenied, ResourceExhausted, Unsupported];
    kinds.contains(&error.kind())
        && !error.is_transient()
        && !error.diagnostic().is_some_and(|found| found.code.is_of_store())
}

fn is_accepted(outcome: Result<()>) -> Result<bool> {
    match outcome {
        Err(error) if is_refusal(&error) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}
