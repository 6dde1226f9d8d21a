//! Plans each attempt to commit the refresh of an external keyed table.

use stevedore_state::jobs::JobSpec;
use stevedore_tables::catalog::Observed;
use stevedore_tables::committer::{Append, PendingCommit, RewrittenRows};
use stevedore_tables::external::{Drift, LastRefresh};
use stevedore_types::{Error, ErrorKind, Result};

/// What a refresh commits besides its new files.
pub(super) struct Refresh {
    removed: Vec<String>,
    /// The snapshot of the keyed table in which it found the rows that it replaces.
    base: Option<i64>,
    offset: Option<i64>,
}

impl Refresh {
    pub(super) fn new(spec: &JobSpec, removed: Vec<String>, base: Option<i64>) -> Result<Self> {
        match spec.consumes[..] {
            [consumed] => Ok(Self { removed, base, offset: consumed.to }),
            _ => Err(Error::internal("only a refresh can change the rows of an external table")),
        }
    }

    /// # Errors
    /// A lost race if the job's files no longer fit the table, so that the refresh must read it again.
    pub(super) async fn plan(&self, observed: &Observed, append: &Append) -> Result<PendingCommit> {
        let (metadata, committer) = (observed.table.metadata(), &observed.committer);
        let outdated = || {
            let name = &observed.link.name;
            Error::conflict(format!("another engine has changed table '{name}' during its refresh"))
                .retryable(true)
        };
        // The committer checks only the affected files, but an appended row could repeat a key.
        if Drift::since(metadata, self.base) != Drift::None {
            return Err(outdated());
        }
        match committer.plan_rewrite(metadata, append, &self.removed, self.base, RewrittenRows::Changed).await
        {
            Ok(mut pending) => {
                LastRefresh::record(&mut pending, self.offset, append.schema_id).map(|()| pending)
            }
            Err(error) if error.kind() == ErrorKind::Conflict => Err(outdated()),
            Err(error) => Err(error),
        }
    }
}
