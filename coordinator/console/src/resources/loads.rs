//! Actions on loads.

use schemars::JsonSchema;
use serde::Serialize;
use stevedore_engine::monitor::load_details::LoadDetails;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::user::User;

/// What a retry has started.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retried {
    /// The id of the new load.
    Id(String),
    /// The pipe whose failed files were queued again.
    Pipe(String),
}

/// Returns the load as it is afterwards. One that has committed stays committed.
pub(crate) async fn cancel(user: &User, id: JobId) -> Result<LoadDetails> {
    user.engine().cancel(id.0, &user.who()).await?;
    user.monitor().load(&user.who(), id).await
}

/// A repeated call returns the first retry, because a COPY with FORCE would load its files again.
pub(crate) async fn retry(user: &User, id: JobId) -> Result<Retried> {
    let details = user.monitor().load(&user.who(), id).await?;
    let Some(statement) = &details.retry else {
        let reason = details.no_retry_reason.unwrap_or_default();
        return Err(Error::conflict(format!("load {id} cannot be retried: {reason}")));
    };
    match details.load.pipe {
        Some(pipe) => user.execute(statement).await.map(|_| Retried::Pipe(pipe)),
        None => Ok(Retried::Id(
            user.submit_with_key(statement, Some(format!("retry-{id}"))).await?.job.to_string(),
        )),
    }
}
