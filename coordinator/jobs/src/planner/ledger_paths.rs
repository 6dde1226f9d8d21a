//! The paths in a table's ledger, which let a complete listing request its pages concurrently.

use std::sync::Arc;

use async_trait::async_trait;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::ledger::StoreLedger;
use stevedore_storage::{KnownPaths, ListPlan};
use stevedore_types::Result;

#[derive(Clone)]
struct LedgerPaths {
    replica: Replica,
    ledger: StoreLedger,
    prefix: String,
}

pub fn complete_listing_plan(replica: &Replica, ledger: StoreLedger, prefix: &str) -> ListPlan {
    let known = LedgerPaths { replica: replica.clone(), ledger, prefix: prefix.to_owned() };
    ListPlan { known: Some(Arc::new(known)), ..ListPlan::default() }
}

#[async_trait]
impl KnownPaths for LedgerPaths {
    async fn after(&self, path: &str, limit: usize) -> Result<Vec<String>> {
        let Self { replica, ledger, prefix } = self.clone();
        let path = path.to_owned();
        blocking(move || ledger.paths(&*replica.local(), &prefix, Some(&path), limit)).await?
    }
}
