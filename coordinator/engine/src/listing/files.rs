//! LIST, and locations in stages.

use futures::StreamExt;
use stevedore_access::Needs;
use stevedore_bind::columns::statements::FILES;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::{Value, batch_of, schema_of};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{ListFiles, LocationRef};
use stevedore_state::accounts::Identity;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::Listings;

/// Rows in one batch of LIST.
const BATCH_ROWS: usize = 4096;
/// A listing up to this size is sorted by name; a larger one keeps the store's order.
pub(crate) const MAX_SORTED: usize = 100_000;

impl Listings {
    /// Resolves a location in a stage by its catalog name, and checks the user's privilege on it. `~` is the user's own stage.
    pub async fn place_in_stage(
        &self,
        (user, who): (&str, &Identity),
        stage: &str,
        path: &str,
        pattern: Option<String>,
        privilege: Privilege,
        entry: &mut Entry,
    ) -> Result<ResolvedSource> {
        let path = path.to_owned();
        let location = match stage {
            "~" => LocationRef::UserStage { path },
            name => LocationRef::Stage { name: name.to_owned(), path },
        };
        let mut needs = Needs::default();
        needs.files(&location, privilege);
        let handle = StatementHandle::new(String::new(), String::new(), user.to_owned(), String::new());
        self.access.require(&StatementHandle { who: who.clone(), ..handle }, &needs, entry).await?;
        let view = self.context.replica.read().await?;
        let (plan, _) = self.context.stores.plan(&*view, user, &location, None, pattern)?;
        self.context.stores.resolve(&*view, &plan)
    }

    pub(crate) async fn list_files(&self, handle: &StatementHandle, list: &ListFiles) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let (plan, stage) =
            self.context.stores.plan(&*view, &handle.user, &list.location, None, list.pattern.clone())?;
        let source = self.context.stores.resolve(&*view, &plan)?;
        let creator = match &list.location {
            LocationRef::UserStage { .. } => Some(handle.user.clone()),
            _ => stage.map(|stage| stage.creator),
        };
        let mut files = source.list()?;
        let row = move |path: &str, version: &stevedore_types::file_identity::FileVersion| {
            vec![
                Value::from(source.name_of(path)),
                version.size.into(),
                version.etag.clone().into(),
                // Not every store reports the modification time.
                Some(version.last_modified_ms).filter(|ms| *ms != 0).into(),
                creator.clone().into(),
            ]
        };
        let mut head = Vec::new();
        while head.len() < MAX_SORTED {
            match files.next().await {
                Some(file) => {
                    let file = file?;
                    head.push(row(&file.path, &file.version));
                }
                None => break,
            }
        }
        let name = |row: &Vec<Value>| match row.first() {
            Some(Value::Text(name)) => name.clone(),
            _ => String::new(),
        };
        head.sort_by_cached_key(name);
        let sorted = head.chunks(BATCH_ROWS).map(|rows| batch_of(FILES, rows)).collect::<Vec<_>>();
        let rest = files.chunks(BATCH_ROWS).map(move |chunk| {
            let rows = chunk
                .into_iter()
                .map(|file| file.map(|file| row(&file.path, &file.version)))
                .collect::<Result<Vec<_>>>()?;
            batch_of(FILES, &rows)
        });
        Ok(Execution {
            schema: schema_of(FILES),
            batches: futures::stream::iter(sorted).chain(rest).boxed(),
            affected: None,
            session_change: None,
        })
    }
}
