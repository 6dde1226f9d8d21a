//! Alternates between deciding on a fix and rehearsing it, until the file loads under it.

use stevedore_definitions::fixes::{
    Layout, Loader, Situation, decide, is_of_other_type, may_change_scale, possible_layouts, warning_question,
};
use stevedore_jobs::planner::table_size::TableSize;
use stevedore_state::keyed::{KeyedTable, keyed_tables_of};
use stevedore_state::rules_upgrade::RulesUpgrade;
use stevedore_tables::committer::layout::used_columns;
use stevedore_tables::committer::options::{evolution_may_rewrite, takes_new_columns};
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Answer, Change, Fix, Profile, Stop};
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, ErrorKind, Result, quote};

use super::super::evolution::takes_appended_columns;
use super::empty_snapshots::question_for_empty_file;
use super::loaded_values::sample_loaded_values;
use super::rehearsal::Rehearsal;
use super::retired_columns::find_unused_columns;
use super::table_in_sql;

/// A row shows only its first bad value, so one row can take a round for each of its columns.
const MAX_ROUNDS: usize = 300;
/// Turning these checks off would lose rows, or whole columns of a file that may belong elsewhere.
const ESSENTIAL_WARNINGS: [Code; 6] = [
    Code::EMPTY_FILE,
    Code::FIRST_VALUES,
    Code::MISSING_COLUMNS,
    Code::PROBABLE_RENAME,
    Code::UNREAD_RECORDS,
    Code::UNSAFE_CHANGES,
];

pub(super) enum Finding {
    Fix(Fix),
    /// The file's content is not why it has failed.
    Fits,
    /// It is not a table, or breaks off.
    Damaged,
    /// No change is known that loads it.
    Unknown,
}

/// `reason` is the error of the file's load.
///
/// # Errors
/// The file cannot be read, or no worker is available.
pub(super) async fn find_fix(rehearsal: &Rehearsal<'_>, reason: &str, loader: Loader<'_>) -> Result<Finding> {
    let Some(profile) = unless_refused(rehearsal.profile(&[], true).await)? else {
        return Ok(Finding::Unknown);
    };
    if profile.fits() {
        return Ok(Finding::Fits);
    }
    let fix = match fix_content(rehearsal, &profile, loader).await? {
        Some(fix) => Some(fix),
        None if matches!(loader, Loader::Pipe(_)) && !profile.is_damaged => {
            fix_warning(rehearsal, &profile, reason).await?
        }
        None => None,
    };
    let code = profile.stop.map(|stop| stop.code);
    Ok(match fix {
        Some(fix) => Finding::Fix(Fix {
            warning: code.filter(|code| !code.is_error() && *code != Code::default()),
            ..fix
        }),
        None if profile.is_damaged => Finding::Damaged,
        None => Finding::Unknown,
    })
}

/// Another layout wins if it leaves fewer questions about the table.
async fn fix_content(
    rehearsal: &Rehearsal<'_>,
    profile: &Profile,
    loader: Loader<'_>,
) -> Result<Option<Fix>> {
    let of_table = match is_of_other_type(profile, &rehearsal.bound.plan.format) {
        true => None,
        false => fix_table(rehearsal, &[], profile.clone(), loader).await?,
    };
    let questions = match &of_table {
        Some(fix) => fix.questions.len(),
        // Further sheets belong to the table only if they fit it as they are.
        None if profile.lacks_only_sheets() => 1,
        None => usize::MAX,
    };
    for layout in possible_layouts(profile, &rehearsal.bound.plan.format) {
        if questions > 0
            && let Some(fix) = fix_with_layout(rehearsal, layout, loader).await?
            && fix.questions.len() <= questions
        {
            return try_formats(rehearsal, fix, 1).await.map(Some);
        }
    }
    match of_table {
        Some(fix) => try_formats(rehearsal, fix, 0).await.map(Some),
        None => Ok(None),
    }
}

/// The first question of the fix is about the layout.
async fn fix_with_layout(
    rehearsal: &Rehearsal<'_>,
    mut layout: Layout,
    loader: Loader<'_>,
) -> Result<Option<Fix>> {
    let Some((mut changes, mut profile)) = try_layout(rehearsal, &layout).await? else { return Ok(None) };
    // Semicolons often come with decimal commas.
    if let Some(with_notations) = layout.with_notations().filter(|_| !profile.misfits.is_empty())
        && let Some(tried) = try_layout(rehearsal, &with_notations).await?
        && tried.1.misfits.is_empty()
    {
        layout = with_notations;
        (changes, profile) = tried;
    }
    let Some(mut fix) = fix_table(rehearsal, &changes, profile, loader).await? else { return Ok(None) };
    fix.questions.insert(0, layout.question(changes));
    Ok(Some(fix))
}

/// `None` if the COPY refuses the layout.
async fn try_layout(rehearsal: &Rehearsal<'_>, layout: &Layout) -> Result<Option<(Vec<Change>, Profile)>> {
    let mut changes = layout.changes();
    rehearsal.complete_format(&mut changes)?;
    let profile = unless_refused(rehearsal.profile(&changes, true).await)?;
    Ok(profile.map(|profile| (changes, profile)))
}

/// For a file that a warning holds, although its values fit. The error of any other COPY names the same options.
async fn fix_warning(rehearsal: &Rehearsal<'_>, profile: &Profile, reason: &str) -> Result<Option<Fix>> {
    let question = match profile.stop.as_ref().map(|Stop { code, .. }| code) {
        Some(code) if *code == Code::EMPTY_FILE => question_for_empty_file(rehearsal)?,
        Some(code) if !code.is_error() && !ESSENTIAL_WARNINGS.contains(code) => {
            warning_question(code, &rehearsal.bound.plan.rules()?.on_warning, reason)
        }
        _ => None,
    };
    let Some(question) = question else { return Ok(None) };
    let tried = unless_refused(rehearsal.profile(&question.answers[0].changes, false).await)?;
    Ok(tried.is_some_and(|profile| profile.fits()).then(|| Fix::asking(question)))
}

/// Returns a fix under which the file loads with the `layout`, if each question gets its first answer that leaves the format alone.
async fn fix_table(
    rehearsal: &Rehearsal<'_>,
    layout: &[Change],
    mut profile: Profile,
    loader: Loader<'_>,
) -> Result<Option<Fix>> {
    let Rehearsal { engine, bound, metadata, schema, .. } = rehearsal;
    let options = &RulesUpgrade::read(&*engine.replica.local())?.options_of(&bound.table);
    let keyed_tables = keyed_tables_of(&*engine.replica.local(), bound.table.id)?;
    let mut partition_columns = used_columns(metadata);
    for keyed in &keyed_tables {
        partition_columns.extend(column_names(schema, &keyed.definition.partition));
    }
    let mut types = TypePolicy::for_load(&bound.plan.rules()?, &bound.plan.format, &profile.fields);
    types.allows_provisional = bound.table.external.is_none();
    let unused = find_unused_columns(rehearsal, &profile.names).await;
    let situation = Situation {
        table: schema,
        field_options: &FieldOptions::from_properties(metadata.properties(), schema),
        format: &bound.plan.format,
        types: &types,
        takes_new_columns: takes_appended_columns(rehearsal.copy),
        evolves: takes_new_columns(options),
        may_rewrite: evolution_may_rewrite(options, TableSize::at(metadata, None).bytes),
        key_columns: &key_columns(&keyed_tables, schema),
        partition_columns: &partition_columns,
        retired_columns: &unused.retired,
        rare_columns: &unused.rare,
        stubborn_columns: &[],
        loaded_values: &sample_loaded_values(rehearsal, &profile.names).await,
        loader,
    };
    let mut stubborn = Vec::new();
    let mut tried = Vec::new();
    let mut remaining = profile.clone();
    // A missing column can cause them, so they count only if they remain after the other changes.
    profile.bad_records = None;
    profile.misfits.retain(|misfits| !profile.names.needed.contains(&misfits.column));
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
            // Only another format may load it, if anything does.
            return Ok(Some(fix).filter(has_format_answers));
        };
        if changes == tried {
            if profile.bad_records.is_none() && remaining.bad_records.is_some() {
                profile.bad_records = remaining.bad_records.take();
                continue;
            }
            let known = stubborn.len();
            let columns = remaining.misfits.iter().map(|misfits| misfits.column.clone());
            stubborn.extend(columns.filter(|column| !stubborn.contains(column)).collect::<Vec<_>>());
            if stubborn.len() == known {
                return Ok(None);
            }
            continue;
        }
        let Some(rehearsed) = unless_refused(rehearsal.profile(&[layout, &changes].concat(), false).await)?
        else {
            return Ok(None);
        };
        remaining = rehearsed;
        if remaining.fits() {
            return Ok(Some(fix));
        }
        for misfits in &remaining.misfits {
            profile.misfits_of(&misfits.column).merge(misfits);
        }
        profile.first_values.extend(remaining.first_values.iter().cloned());
        profile.rows = profile.rows.max(remaining.rows);
        tried = changes;
    }
    Ok(None)
}

/// The columns by which keyed tables identify or order their changes.
pub(in crate::statements::copy) fn key_columns(
    keyed_tables: &[KeyedTable],
    schema: &TableSchema,
) -> Vec<String> {
    let ids =
        keyed_tables.iter().flat_map(|keyed| keyed.definition.key.iter().chain(&keyed.definition.sequence));
    column_names(schema, &Vec::from_iter(ids.copied()))
}

fn column_names(schema: &TableSchema, ids: &[i32]) -> Vec<String> {
    let columns = schema.columns.iter().filter(|column| ids.contains(&column.id));
    columns.map(|column| column.name.clone()).collect()
}

/// A PROVISIONAL column that cannot be converted, for example because a keyed table's DELETE WHEN reads it, or UPDATE has given it text.
async fn refused_first_type(
    rehearsal: &Rehearsal<'_>,
    profile: &Profile,
    fix: &Fix,
) -> Result<Option<String>> {
    for change in &fix.changes {
        if let Change::SetType { column, ty } = change
            && *ty != SqlType::String
            && profile.first_values.contains(column)
            && (!is_accepted(rehearsal.check(std::slice::from_ref(change)).await)?
                || has_other_values(rehearsal, column, ty).await?)
        {
            return Ok(Some(column.clone()));
        }
    }
    Ok(None)
}

/// False if the load's owner may not read the table.
async fn has_other_values(rehearsal: &Rehearsal<'_>, column: &str, ty: &SqlType) -> Result<bool> {
    let table = table_in_sql(rehearsal.handle, rehearsal.copy);
    let column = quote::name(column);
    let sql = format!(
        "SELECT 1 FROM {table} WHERE {column} IS NOT NULL AND TRY_CAST({column} AS {ty}) IS NULL LIMIT 1"
    );
    let batches = unless_refused(rehearsal.query(sql).await)?.unwrap_or_default();
    Ok(batches.iter().any(|batch| batch.num_rows() > 0))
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
        let notations = kept.iter().take_while(|answer| answer.changes_format()).count();
        // If the file loads under several, it does not show which is right, and any of them could misread values.
        if notations > 1 && !kept[notations].dismisses() {
            kept[..=notations].rotate_right(1);
        }
        if notations > 0 {
            fix.questions[number].lacks_recommendation = notations > 1 || may_change_scale(&kept[0]);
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

fn unless_refused<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if is_refusal(&error) => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn is_accepted(outcome: Result<()>) -> Result<bool> {
    Ok(unless_refused(outcome)?.is_some())
}
