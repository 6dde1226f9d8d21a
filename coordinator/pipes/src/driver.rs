//! Runs the tasks of all pipes on the leader, and restarts those of a pipe whenever its record changes.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_cluster::background::{self, NEVER, Pacer, Turns};
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::panic_as_error;
use stevedore_cluster::watched;
use stevedore_jobs::scheduler::job_driver::Driver as Scheduler;
use stevedore_state::Command;
use stevedore_state::pipes::{self, Pipe, PipeCommand};
use stevedore_tables::stores::Stores;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use tokio_util::sync::CancellationToken;

use crate::binding::{Binding, CONCURRENT_BINDINGS};
use crate::bound::Binder;
use crate::budget::Budgets;
use crate::lister::{CONCURRENT_LISTINGS, Lister};
use crate::loader::Loader;
use crate::stage_monitor::StageMonitor;
use crate::{events, keyed_metrics, pipe_metrics, warning_metrics};

const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// The lifetime of a turn to bind or to list.
const MAX_TURN: Duration = Duration::from_secs(1);

/// Runs until shutdown.
/// Boxed, so that it is compiled in this crate and not in its caller's.
pub fn run(
    replica: Replica,
    binder: Arc<dyn Binder>,
    scheduler: Arc<Scheduler>,
    stores: Arc<Stores>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let leader = replica.clone();
    let driver = Driver {
        replica,
        binder,
        scheduler,
        binding_turns: Turns::new(CONCURRENT_BINDINGS, MAX_TURN),
        listing_turns: Turns::new(CONCURRENT_LISTINGS, MAX_TURN),
        batch_turns: Turns::for_statements(),
        budgets: Arc::default(),
    };
    Box::pin(while_leading(leader, shutdown, move |term| {
        term.run_until_cancelled_owned(driver.clone().lead(stores.clone())).map(drop)
    }))
}

#[derive(Clone)]
struct Driver {
    replica: Replica,
    binder: Arc<dyn Binder>,
    scheduler: Arc<Scheduler>,
    binding_turns: Turns,
    listing_turns: Turns,
    batch_turns: Turns,
    budgets: Arc<Budgets>,
}

impl Driver {
    async fn lead(self, stores: Arc<Stores>) {
        let replica = &self.replica;
        let sweeping = async {
            let mut pacer = Pacer::new(replica, "deleting the records of dropped pipes");
            loop {
                pacer.run(sweep_dropped(replica)).await;
            }
        };
        tokio::join!(
            background::for_each(replica, watched::pipes(), Some, |pipe| self.clone().run_pipe(pipe)),
            background::for_each(replica, watched::stages(), Some, |stage| {
                StageMonitor::run(replica.clone(), self.binder.clone(), stage)
            }),
            events::receive(replica.clone(), stores),
            warning_metrics::run(replica),
            keyed_metrics::run(replica, &self.scheduler),
            sweeping,
        );
    }

    async fn run_pipe(self, pipe: Pipe) {
        let Self { replica, binder, scheduler, binding_turns, listing_turns, batch_turns, budgets } = self;
        let binding = Arc::new(Binding::new(replica.clone(), binder.clone(), binding_turns));
        let listing = async {
            if !pipe.definition.auto_ingest {
                return;
            }
            let budget = budgets.join(&pipe.scope);
            let mut lister =
                Lister::new(replica.clone(), binding.clone(), listing_turns, budget, pipe.clone());
            let mut pacer = Pacer::new(&replica, format!("listing pipe '{}'", pipe.name));
            loop {
                pacer.run(panic_as_error(lister.step())).await;
            }
        };
        let loading = async {
            let mut loader = Loader::new(
                replica.clone(),
                binder,
                binding.clone(),
                scheduler.clone(),
                batch_turns,
                pipe.clone(),
            );
            let mut pacer = Pacer::new(&replica, format!("loading pipe '{}'", pipe.name));
            loop {
                pacer.run(panic_as_error(loader.step())).await;
            }
        };
        tokio::join!(listing, loading, pipe_metrics::run(&replica, &scheduler, &pipe));
    }
}

async fn sweep_dropped(replica: &Replica) -> Result<UnixMillis> {
    let dropped = pipes::dropped_pipes(&*replica.local())?;
    if dropped.is_empty() {
        return Ok(NEVER);
    }
    for id in dropped {
        replica.propose(Command::Pipe(PipeCommand::SweepDropped { id })).await?;
    }
    replica.timer().sleep(SWEEP_PAUSE).await;
    Ok(0)
}
