//! Plans each attempt to commit the refresh of an external keyed table.

use stevedore_state::jobs::JobSpec;
use stevedore_tables::catalog::Observed;
use stevedore_tables::committer::{Append, Following, PendingCommit, RewrittenRows};
use stevedore_tables::context::Context;
use stevedore_tables::external::{Drift, LastRefresh};
use stevedore_types::{Error, ErrorKind, Result};

use crate::planner::plan::JobPlan;

/// What a refresh commits besides its new files.
pub(super) struct Refresh {
    removed: Vec<String>,
    /// The snapshot of the keyed table in which it found the rows that it replaces.
    base: Option<i64>,
    offset: Option<i64>,
    new_columns: Option<Following>,
}

impl Refresh {
    pub(super) async fn load(
        context: &Context,
        spec: &JobSpec,
        removed: Vec<String>,
        base: Option<i64>,
    ) -> Result<Self> {
        let (JobPlan::Keyed(_, keyed), [consumed]) = (JobPlan::of(context, spec).await?, &spec.consumes[..])
        else {
            return Err(Error::internal("only a refresh can change the rows of an external table"));
        };
        Ok(Self { removed, base, offset: consumed.to, new_columns: keyed.new_columns })
    }

    /// # Errors
    /// A lost race if the job's files no longer fit the table, so that the refresh must read it again.
    pub(super) async fn plan(&self, observed: &Observed, append: &Append) -> Result<PendingCommit> {
        let metadata = observed.table.metadata();
        let outdated = || {
            let name = &observed.link.name;
            Error::conflict(format!("another engine has changed table '{name}' during its refresh"))
                .retryable(true)
        };
        // The committer checks only the affected files, but an appended row could repeat a key.
        if Drift::since(metadata, self.base) != Drift::None
            || self.new_columns.is_some() && metadata.current_schema_id() != append.schema_id
        {
            return Err(outdated());
        }
        match self.plan_rows(observed, append).await {
            Ok((mut pending, schema_id)) => {
                LastRefresh::record(&mut pending, self.offset, schema_id).map(|()| pending)
            }
            Err(error) if error.kind() == ErrorKind::Conflict => Err(outdated()),
            Err(error) => Err(error),
        }
    }

    /// Also returns the id of the schema that the new files have.
    async fn plan_rows(&self, observed: &Observed, append: &Append) -> Result<(PendingCommit, i32)> {
        let Observed { table, committer, .. } = observed;
        let Some(columns) = self.new_columns.clone() else {
            let rows = RewrittenRows::Changed;
            let pending =
                committer.plan_rewrite(table.metadata(), append, &self.removed, self.base, rows).await?;
            return Ok((pending, append.schema_id));
        };
        let (pending, new) = table.plan_rebuild(committer, columns, append, &self.removed, self.base).await?;
        Ok((pending, new.current_schema_id()))
    }
}
