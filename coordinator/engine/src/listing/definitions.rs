//! SHOW CREATE STAGE and SHOW CREATE TASK: statements that would create the object again. Secrets are masked.

use stevedore_parser::connection::masked_params;
use stevedore_parser::mask_signatures;
use stevedore_parser::variables::text_literal;
use stevedore_state::catalog::{self, Stage, StageFormat, StageKind, StageSource, quoted_name};
use stevedore_state::tasks::{self, Schedule, Task};
use stevedore_state::view::ReadView;
use stevedore_types::location::signatures;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::columns::statements::{SHOW_CREATE_STAGE, SHOW_CREATE_TASK};
use crate::execution::Execution;
use crate::formats::copy_options_of;

pub(crate) fn show_create_stage(view: &dyn ReadView, name: &str) -> Result<Execution> {
    if name == "~" {
        return Err(Error::invalid("the user stage @~ is built in and has no CREATE STAGE statement"));
    }
    let stage = catalog::require_stage(view, name)?;
    Execution::rows(SHOW_CREATE_STAGE, &[vec![stage.name.as_str().into(), create_stage(&stage)?.into()]])
}

pub(crate) fn show_create_task(view: &dyn ReadView, name: &str) -> Result<Execution> {
    let task = tasks::require_task(view, name)?;
    let row = vec![task.name.as_str().into(), create_task(&task).into(), task.definition.database.into()];
    Execution::rows(SHOW_CREATE_TASK, &[row])
}

fn create_stage(stage: &Stage) -> Result<String> {
    let mut clauses = vec![format!("CREATE STAGE {}", quoted_name(&stage.name))];
    let list = |name: &str, options: String| (!options.is_empty()).then(|| format!("{name} = ({options})"));
    if let StageKind::External { url, source } = &stage.kind {
        clauses.extend(string_option("URL", &signatures::masked(url)));
        let keys = match source {
            StageSource::Named(name) => format!("CONNECTION_NAME = {}", text_literal(name)),
            StageSource::Inline { params, secrets, .. } => {
                masked_params(params, secrets.keys().filter(|key| !signatures::is_placeholder(key)))
            }
        };
        clauses.extend(list("CONNECTION", keys));
    }
    let format = stage.file_format.as_ref().map(|format| match format {
        StageFormat::Named(name) => format!("FORMAT_NAME = {}", text_literal(name)),
        StageFormat::Inline(format) => format.to_string(),
    });
    clauses.extend(list("FILE_FORMAT", format.unwrap_or_default()));
    clauses.extend(list("COPY_OPTIONS", copy_options_of(&stage.copy_options)?.to_string()));
    clauses.extend(string_option("COMMENT", &stage.comment));
    Ok(clauses.join(" "))
}

fn create_task(Task { name, definition, .. }: &Task) -> String {
    let mut clauses = vec![format!("CREATE TASK {}", quoted_name(name))];
    if definition.warehouse != WorkerGroup::default() {
        clauses.extend(string_option("WAREHOUSE", definition.warehouse.as_str()));
    }
    clauses.extend(definition.schedule.as_ref().map(|of| format!("SCHEDULE = {}", schedule(of))));
    if !definition.after.is_empty() {
        let names: Vec<String> = definition.after.iter().map(|name| quoted_name(name)).collect();
        clauses.push(format!("AFTER {}", names.join(", ")));
    }
    clauses
        .extend(definition.suspend_after.map(|count| format!("SUSPEND_TASK_AFTER_NUM_FAILURES = {count}")));
    clauses.extend(string_option(
        "ERROR_INTEGRATION",
        definition.error_integration.as_deref().unwrap_or_default(),
    ));
    clauses.extend(string_option("COMMENT", &definition.comment));
    clauses
        .extend(definition.settings.iter().map(|(name, value)| format!("{name} = {}", text_literal(value))));
    clauses.extend(
        definition.condition.as_deref().map(|condition| format!("WHEN {}", mask_signatures(condition))),
    );
    clauses.push(format!("AS {}", mask_signatures(&definition.body)));
    clauses.join(" ")
}

fn schedule(schedule: &Schedule) -> String {
    match schedule {
        Schedule::Interval { ms } => {
            let units = [(3_600_000, "HOUR"), (60_000, "MINUTE"), (1_000, "SECOND")];
            let (size, unit) =
                units.into_iter().find(|(size, _)| ms % size == 0).unwrap_or((1, "MILLISECOND"));
            format!("{} {unit}", ms / size)
        }
        Schedule::Cron { expression, timezone } => {
            format!("USING CRON {} {}", text_literal(expression), text_literal(timezone))
        }
    }
}

fn string_option(name: &str, value: &str) -> Option<String> {
    (!value.is_empty()).then(|| format!("{name} = {}", text_literal(value)))
}
