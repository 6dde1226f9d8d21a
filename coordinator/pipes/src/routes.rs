//! Finds the pipes that an event concerns, at a cost that does not depend on the pipes of other directories.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::location::directory_of;

use crate::selection::{MAX_PATH_BYTES, Selection};

struct Route {
    pipe: Pipe,
    /// Built for the first event that needs it.
    selection: OnceLock<Option<Selection>>,
}

impl Route {
    /// An invalid PATTERN selects nothing. The pipe's listing reports it.
    fn selects(&self, key: &str) -> bool {
        let selection = self.selection.get_or_init(|| Selection::of(&self.pipe.scope).ok());
        selection.as_ref().is_some_and(|selection| selection.is_relevant(key))
    }
}

/// The pipes of one integration whose buckets have the same name.
#[derive(Default)]
struct Bucket {
    stores: BTreeSet<StoreIdentity>,
    /// By the directory of their prefix, under which all their files and markers are.
    directories: HashMap<String, Vec<Route>>,
}

/// The pipes by integration and name of the bucket.
#[derive(Default)]
pub(crate) struct Routes(HashMap<String, HashMap<String, Bucket>>);

impl Routes {
    fn of(pipes: Vec<Pipe>) -> Self {
        let mut routes = Self::default();
        for pipe in pipes {
            let Some(integration) = pipe.definition.integration.clone() else { continue };
            let buckets = routes.0.entry(integration).or_default();
            let Bucket { stores, directories } =
                buckets.entry(pipe.scope.store.container.clone()).or_default();
            stores.insert(pipe.scope.store.clone());
            let directory = directory_of(&pipe.scope.prefix).to_owned();
            directories.entry(directory).or_default().push(Route { pipe, selection: OnceLock::new() });
        }
        routes
    }

    fn bucket(&self, integration: &str, name: &str) -> Option<&Bucket> {
        self.0.get(integration)?.get(name)
    }

    /// Whether the integration serves buckets of this name in several stores. Most events do not name their store.
    pub(crate) fn is_ambiguous(&self, integration: &str, bucket: &str) -> bool {
        self.bucket(integration, bucket).is_some_and(|bucket| bucket.stores.len() > 1)
    }

    /// Blocks, because it may compile patterns.
    pub(crate) fn pipes_for(&self, integration: &str, bucket: &str, key: &str) -> Vec<&Pipe> {
        let directories = self.bucket(integration, bucket).map(|bucket| &bucket.directories);
        let Some(directories) = directories.filter(|_| key.len() <= MAX_PATH_BYTES) else {
            return Vec::new();
        };
        let parents = std::iter::once("").chain(key.match_indices('/').map(|(slash, _)| &key[..=slash]));
        let candidates = parents.filter_map(|parent| directories.get(parent)).flatten();
        candidates.filter(|route| route.selects(key)).map(|route| &route.pipe).collect()
    }
}

/// Keeps the routes until a pipe changes.
#[derive(Default)]
pub(crate) struct RouteCache(Mutex<(Option<u64>, Arc<Routes>)>);

impl RouteCache {
    /// Blocks.
    pub(crate) fn get(&self, view: &dyn ReadView) -> Result<Arc<Routes>> {
        let revision = pipes::definitions_revision(view)?;
        let mut cached = self.0.lock();
        if revision.is_none() || revision > cached.0 {
            *cached = (revision, Arc::new(Routes::of(pipes::pipes(view)?)));
        }
        Ok(cached.1.clone())
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::pipes::{PipeDefinition, PipeId, Scope};

    use super::*;

    fn pipe(integration: &str, bucket: &str, prefix: &str) -> Pipe {
        let scope = Scope {
            ledger: Default::default(),
            store: StoreIdentity { kind: "s3".into(), endpoint: String::new(), container: bucket.into() },
            folder: String::new(),
            prefix: prefix.into(),
            pattern: Some(".*[.]csv".into()),
            marker_file: Some("DONE".into()),
        };
        let definition = PipeDefinition { integration: Some(integration.into()), ..Default::default() };
        Pipe {
            id: PipeId(1),
            name: prefix.into(),
            user: String::new(),
            definition,
            scope,
            version: 1,
            created_on_ms: 0,
            first_created_on_ms: None,
        }
    }

    #[test]
    fn an_event_touches_only_the_pipes_above_its_key() {
        let mut pipes: Vec<Pipe> =
            ["", "in/", "in/or", "in/re"].map(|prefix| pipe("q", "lake", prefix)).into();
        pipes.extend([pipe("other", "lake", "in/"), pipe("q", "other", "in/")]);
        pipes.extend((0..1_000).map(|n| pipe("q", "lake", &format!("in/{n}/"))));
        let routes = Routes::of(pipes);
        let names =
            |key| routes.pipes_for("q", "lake", key).iter().map(|pipe| &*pipe.name).collect::<Vec<_>>();

        assert_eq!(names("in/orders/a.csv"), ["", "in/", "in/or"]);
        assert_eq!(names("in/DONE"), ["", "in/", "in/or", "in/re"]);
        assert!(names("in/orders/a.json").is_empty());
        let all = routes
            .0
            .values()
            .flat_map(HashMap::values)
            .flat_map(|bucket| bucket.directories.values())
            .flatten();
        assert_eq!(all.filter(|route| route.selection.get().is_some()).count(), 4);
    }
}
