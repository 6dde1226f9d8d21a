//! Refreshes keyed tables ahead of their MAX_DELAY, for callers that report a failure instead of waiting for a retry.

use futures::future::BoxFuture;
use stevedore_state::keyed::{self, KeyedTable};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::refresher::refresh;

/// Like [`refresh`], but does not wait for a warehouse to get its first worker.
pub async fn refresh_or_fail(context: &Context, keyed: &KeyedTable) -> Result<()> {
    let group = &keyed.options.warehouse;
    let (workers, _) = context.directory.size(group).await?;
    if workers == 0 {
        return Err(Error::cancelled(format!("warehouse '{group}' has no worker")));
    }
    refresh(context, keyed.table, false).await.map(drop)
}

/// Refreshes the tables that have pending changes, until `give_up`. Returns a note for each that still has them.
pub fn refresh_pending<'a>(
    context: &'a Context,
    give_up: &'a CancellationToken,
) -> BoxFuture<'a, Result<Vec<Note>>> {
    Box::pin(async move {
        let tables = keyed::keyed_tables(&*context.replica.local())?;
        let mut notes = Vec::new();
        for keyed in tables {
            if keyed::status(&*context.replica.local(), keyed.table)?.pending_since_ms.is_none() {
                continue;
            }
            let reason = match give_up.run_until_cancelled(refresh_or_fail(context, &keyed)).await {
                Some(Ok(())) => continue,
                Some(Err(error)) => error.to_string(),
                None => "its refresh was interrupted".to_owned(),
            };
            let name = keyed::full_name(&*context.replica.local(), keyed.table)?;
            let text = format!("keyed table '{name}' lacks the latest changes: {reason}");
            notes.push(Note::new(Code::STALE_KEYED_TABLE, text));
        }
        Ok(notes)
    })
}
