//! Adds up what the pipes of each stage need from its budget of requests. Only the leader's memory has the sums.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use stevedore_state::pipes::Scope;
use stevedore_types::file_identity::StoreIdentity;

/// Of one pipe, or of all pipes of a stage.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    /// Pipes without events.
    pub(crate) polling_pipes: u64,
    /// The requests of one sweep.
    pub(crate) sweep_requests: u64,
}

type Members = Mutex<Vec<Weak<Mutex<Demand>>>>;

#[derive(Default)]
pub(crate) struct Budgets {
    stages: Mutex<HashMap<(StoreIdentity, String), Weak<Members>>>,
}

impl Budgets {
    pub(crate) fn join(&self, scope: &Scope) -> Membership {
        let mut stages = self.stages.lock();
        stages.retain(|_, members| members.strong_count() > 0);
        let known = stages.entry((scope.store.clone(), scope.folder.clone())).or_default();
        let members = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&members);
        let own = Arc::default();
        members.lock().retain(|member| member.strong_count() > 0);
        members.lock().push(Arc::downgrade(&own));
        Membership { own, members }
    }
}

/// A pipe counts until this is dropped.
pub(crate) struct Membership {
    own: Arc<Mutex<Demand>>,
    members: Arc<Members>,
}

impl Membership {
    pub(crate) fn set_demand(&self, demand: Demand) {
        *self.own.lock() = demand;
    }

    pub(crate) fn stage_demand(&self) -> Demand {
        let mut total = Demand::default();
        for member in self.members.lock().iter().filter_map(Weak::upgrade) {
            let demand = *member.lock();
            total.polling_pipes += demand.polling_pipes;
            total.sweep_requests += demand.sweep_requests;
        }
        total
    }
}
