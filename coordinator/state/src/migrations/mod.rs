//! Migrates the state of earlier releases, in the command that raises its feature level.
//!
//! Released logs contain that command, so a migration of a released level never changes.

mod cron;

use stevedore_types::Result;

use crate::accounts::{Object, sponsors};
use crate::catalog::{self, external, imports, views};
use crate::tasks::Schedule;
use crate::write_set::{Outcome, WriteSet};
use crate::{alerts, keys, legacy, pipes, rules_upgrade, tasks};

/// Runs the migrations between the state's level and `level`.
pub(crate) fn run(writes: &mut WriteSet<'_>, level: u32) -> Outcome<()> {
    let reached = writes.level()? + 1..=level;
    if reached.contains(&sponsors::LEVEL) {
        sponsors::upgrade(writes)?;
    }
    if reached.contains(&imports::LEVEL) {
        imports::mark_unrecorded(writes)?;
    }
    if reached.contains(&legacy::CHANGED_AT_LEVEL) && level > legacy::CHANGED_AT_LEVEL {
        record_legacy_objects(writes)?;
    }
    if reached.contains(&rules_upgrade::LEVEL) {
        migrate_table_options(writes)?;
        migrate_schedules(writes)?;
        alerts::delete_queues(writes)?;
    }
    Ok(())
}

/// Keeps a copy of the SQL of 0.3.0 and earlier, whose meaning has changed.
fn record_legacy_objects(writes: &mut WriteSet<'_>) -> Result<()> {
    for pipe in pipes::pipes(writes.view())? {
        writes.put(keys::legacy(&Object::Pipe(pipe.id)), &pipe)?;
    }
    for task in tasks::tasks(writes.view())? {
        writes.put(keys::legacy(&Object::Task(task.id)), &task.definition)?;
    }
    for database in catalog::databases(writes.view())? {
        for view in views::of_database(writes.view(), database.id)? {
            writes.put(keys::legacy(&Object::View(view.id)), &view.definition)?;
        }
    }
    for table in external::all_tables(writes.view())? {
        writes.put(keys::legacy(&Object::Table(table.id)), &())?;
    }
    Ok(())
}

fn migrate_table_options(writes: &mut WriteSet<'_>) -> Outcome<()> {
    for mut table in external::all_tables(writes.view())? {
        let options = rules_upgrade::migrated(&table.options);
        if options != table.options {
            table.options = options;
            catalog::tables::put(writes, &table)?;
        }
    }
    let now_ms = writes.now_ms;
    Ok(writes.put(keys::rules_upgrade(), &now_ms)?)
}

fn migrate_schedules(writes: &mut WriteSet<'_>) -> Outcome<()> {
    for mut task in tasks::tasks(writes.view())? {
        if let Some(Schedule::Cron { expression, .. }) = &mut task.definition.schedule
            && let Some(strict) = cron::migrated(expression)
        {
            *expression = strict;
            tasks::define::put_task(writes, &task)?;
        }
    }
    Ok(())
}
