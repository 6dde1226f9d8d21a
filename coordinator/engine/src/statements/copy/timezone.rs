//! Decides in which time zone a load reads times without an offset.
//!
//! A zone that the session or pipe states wins. Otherwise the table's applies, which is TIMEZONE in its LOAD_FORMAT. A table
//! gets that from its first load.

use std::collections::BTreeMap;

use chrono::{DateTime, Days, FixedOffset, NaiveDateTime, Offset, TimeZone};
use futures::FutureExt;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::{self, TIMEZONE};
use stevedore_cluster::replica::Replica;
use stevedore_detect::remembered;
use stevedore_jobs::planner::plan::CopyPlan;
use stevedore_parser::ast::CopyInto;
use stevedore_state::catalog::Table;
use stevedore_state::pipes::{self, is_empty_table, is_filled_by_pipes};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::options::LOAD_FORMAT;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::quote::literal;
use stevedore_types::zones::{self, Tz};

use super::bind::BoundCopy;
use super::fixes::{other_statement, table_in_sql};
use crate::core::Engine;

const DEFAULT_ZONE: &str = "UTC";

/// Sets the zone of a plan, and the warning if the table's feed has another one.
pub(super) fn bind(replica: &Replica, table: &Table, copy: &CopyInto, plan: &mut CopyPlan) -> Result<()> {
    let view = &*replica.local();
    inherit(&mut plan.settings, &table.options)?;
    if copy.options.is_of_pipe {
        return Ok(());
    }
    let usual = usual_zones(view, table)?;
    if let [only] = usual.as_slice()
        && only != DEFAULT_ZONE
        && is_unsettled(view, table)?
    {
        plan.settings.entry(TIMEZONE.to_owned()).or_insert_with(|| only.clone());
    }
    if usual.iter().any(|zone| has_same_offsets(zone, zone_of(&plan.settings), replica.now_ms())) {
        return Ok(());
    }
    PlanOptions::update(&mut plan.settings, |options| {
        options.load_rules.usual_timezone = usual.first().cloned()
    })
}

/// Adds the zone of the table with these `options` to `settings` that state none.
pub(crate) fn inherit(
    settings: &mut BTreeMap<String, String>,
    options: &BTreeMap<String, String>,
) -> Result<()> {
    if let Some(zone) = remembered_zone(options) {
        settings::check(TIMEZONE, Some(&zone)).map_err(|error| error.context("the table's LOAD_FORMAT"))?;
        settings.entry(TIMEZONE.to_owned()).or_insert(zone);
    }
    Ok(())
}

/// Stores the zone of a load that is about to run, if its table is still waiting for one. A failure does not stop the load.
pub(super) async fn remember(engine: &Engine, handle: &StatementHandle, copy: &CopyInto, bound: &BoundCopy) {
    if let Err(error) = try_remember(engine, handle, copy, bound).boxed().await {
        tracing::warn!(table = bound.table_name, %error, "the time zone was not saved for later loads");
    }
}

async fn try_remember(
    engine: &Engine,
    handle: &StatementHandle,
    copy: &CopyInto,
    bound: &BoundCopy,
) -> Result<()> {
    let zone = zone_of(&bound.plan.settings);
    if zone == DEFAULT_ZONE || bound.table.external.is_some() || handle.transaction.is_some() {
        return Ok(());
    }
    let view = engine.replica.local();
    if !is_unsettled(&*view, &bound.table)?
        || usual_zones(&*view, &bound.table)?.iter().any(|usual| usual != zone)
    {
        return Ok(());
    }
    drop(view);
    let format = bound.table.options.get(LOAD_FORMAT).map_or("", String::as_str);
    let sql = format!(
        "ALTER TABLE {} SET OPTIONS (LOAD_FORMAT = {})",
        table_in_sql(handle, copy),
        literal(&remembered::with_timezone(format, zone))
    );
    engine.execute(&other_statement(handle, sql)).await.map(drop)
}

/// Whether the table may still take the zone of a load or of its pipes. Rows from other sources may have been read in any zone.
fn is_unsettled(view: &dyn ReadView, table: &Table) -> Result<bool> {
    if remembered_zone(&table.options).is_some() {
        return Ok(false);
    }
    Ok(is_empty_table(view, table)? || is_filled_by_pipes(view, table)?)
}

/// The zones of the table and of its pipes, each once.
fn usual_zones(view: &dyn ReadView, table: &Table) -> Result<Vec<String>> {
    let mut zones = Vec::from_iter(remembered_zone(&table.options));
    for pipe in pipes::pipes(view)?.into_iter().filter(|pipe| pipe.scope.ledger.0 == table.uuid) {
        let mut settings = pipe.definition.settings;
        inherit(&mut settings, &table.options)?;
        let zone = zone_of(&settings).to_owned();
        if !zones.contains(&zone) {
            zones.push(zone);
        }
    }
    Ok(zones)
}

fn remembered_zone(options: &BTreeMap<String, String>) -> Option<String> {
    remembered::timezone(options.get(LOAD_FORMAT)?)
}

fn zone_of(settings: &BTreeMap<String, String>) -> &str {
    settings.get(TIMEZONE).map_or(DEFAULT_ZONE, String::as_str)
}

/// A zone has several names, such as `UTC` and `Etc/UTC`. Compares the days of the past year.
fn has_same_offsets(one: &str, other: &str, now_ms: UnixMillis) -> bool {
    let (Some(one), Some(other)) = (zones::named(one), zones::named(other)) else { return one == other };
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or(DateTime::UNIX_EPOCH).naive_utc();
    let mut days = (0..366).map(|age| now - Days::new(age));
    days.all(|day| offset_at(one, &day) == offset_at(other, &day))
}

fn offset_at(zone: Tz, utc: &NaiveDateTime) -> FixedOffset {
    zone.offset_from_utc_datetime(utc).fix()
}
