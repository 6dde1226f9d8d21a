//! SHOW PIPES, DESC PIPE, `system.pipes` and SYSTEM$PIPE_STATUS.

use arrow::array::RecordBatch;
use stevedore_bind::columns::pipes::{PIPE_STATUS, PIPES};
use stevedore_bind::execution::Execution;
use stevedore_bind::results::{Value, batch_of};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ast::duration_text;
use stevedore_pipes::pipe_status::{PipeStatus, Timestamp};
use stevedore_state::accounts::{self, ACCOUNT_ADMIN, Grantee, Object, Rights, Seen};
use stevedore_state::pipes::{self, Pipe, require_pipe};
use stevedore_types::Result;

use super::Listings;
use super::like::Like;

fn time_value(time: Option<Timestamp>) -> Value {
    time.map(|time| time.0).into()
}

fn pipe_row(rights: &Rights, pipe: Pipe, status: PipeStatus) -> Result<Vec<Value>> {
    let owner = accounts::owner(&**rights.view(), &Object::Pipe(pipe.id))?;
    let definition = pipe.definition;
    let settings: Vec<String> =
        definition.settings.iter().map(|(name, value)| format!("{name} = '{value}'")).collect();
    let warned_ms = status.warnings.last().map(|warning| warning.timestamp.0);
    let latest = status.warnings.iter().filter(|warning| Some(warning.timestamp.0) == warned_ms);
    let warnings: Vec<&str> = latest.map(|warning| warning.message.as_str()).collect();
    Ok(vec![
        pipe.name.into(),
        status.execution_state.as_str().into(),
        status.error.or(status.waiting_for).into(),
        status.pending_file_count.into(),
        status.failed_file_count.into(),
        status.skipped_file_count.into(),
        status.oldest_pending_file_path.into(),
        status.oldest_wait_seconds.into(),
        status.loaded_file_count.into(),
        status.loaded_row_count.into(),
        status.loaded_byte_count.into(),
        status.rejected_row_count.into(),
        status.files_per_minute.into(),
        status.rows_per_minute.into(),
        status.missed_file_count.into(),
        status.unmatched_event_count.into(),
        status.idle.into(),
        time_value(status.last_forwarded_message_timestamp),
        time_value(status.last_ingested_timestamp),
        time_value(status.last_listing_timestamp),
        status.last_pipe_error.into(),
        time_value(status.last_pipe_error_timestamp),
        status.job_id.map(|id| id.to_string()).into(),
        definition.auto_ingest.into(),
        definition.integration.as_deref().into(),
        definition.error_integration.as_deref().into(),
        definition.warehouse.as_str().into(),
        definition.auto_ingest.then_some(if definition.only_new_files { "NEW" } else { "EXISTING" }).into(),
        duration_text(definition.max_delay_ms()).into(),
        u64::from(definition.batch_size()).into(),
        definition.list_interval_ms.map(duration_text).into(),
        definition.idle_alert_after_ms.map(duration_text).into(),
        owner.as_ref().map_or(ACCOUNT_ADMIN, Grantee::name).into(),
        definition.database.into(),
        settings.join(", ").into(),
        pipe.created_on_ms.into(),
        definition.comment.into(),
        definition.statement.into(),
        warned_ms.map(|_| warnings.join("\n")).into(),
        warned_ms.into(),
        status.requests_per_day.into(),
        status.request_advice.into(),
    ])
}

impl Listings {
    pub(super) async fn pipe_rows(&self, rights: &Rights, pipes: Vec<Pipe>) -> Result<Vec<Vec<Value>>> {
        let workers = self.warehouses_with_workers().await;
        let now_ms = self.context.replica.now_ms();
        let rights = rights.clone();
        let to_row = move |pipe: Pipe| {
            let status = PipeStatus::read(&rights, &pipe, workers.as_ref(), now_ms)?;
            pipe_row(&rights, pipe, status)
        };
        blocking(move || pipes.into_iter().map(to_row).collect()).await?
    }

    async fn pipe_with_status(&self, rights: &Rights, name: &str) -> Result<(Pipe, PipeStatus)> {
        let pipe = require_pipe(&*Seen::by(rights), name)?;
        let workers = self.warehouses_with_workers().await;
        let status = PipeStatus::read(rights, &pipe, workers.as_ref(), self.context.replica.now_ms())?;
        Ok((pipe, status))
    }

    pub(crate) async fn show_pipes(&self, handle: &StatementHandle, like: Option<&str>) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let mut pipes = pipes::pipes(&*Seen::by(&rights))?;
        pipes.retain(|pipe| like.matches(&pipe.name));
        let rows = self.pipe_rows(&rights, pipes).await?;
        Ok(Execution::streamed(PIPES, rows.into_iter()))
    }

    pub(crate) async fn desc_pipe(&self, handle: &StatementHandle, name: &str) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let (pipe, status) = self.pipe_with_status(&rights, name).await?;
        Execution::rows(PIPES, &[pipe_row(&rights, pipe, status)?])
    }

    /// The value of SYSTEM$PIPE_STATUS, as one row.
    pub(crate) async fn pipe_status(&self, handle: &StatementHandle, name: &str) -> Result<RecordBatch> {
        let (_, status) = self.pipe_with_status(&self.access.rights(&handle.who).await?, name).await?;
        batch_of(PIPE_STATUS, &[vec![status.to_json().into()]])
    }
}
