//! Runs leader-only work, which starts and stops with each of this node's terms as leader.

use std::future::Future;

use stevedore_raft::Status;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::replica::Replica;
use crate::supervisor::propagate_panic;

/// Calls `lead` whenever the node has become leader, has applied all earlier commits, and has a migrated state. Cancels its
/// token when the term or the process ends, after which `lead` must return. If `lead` panics, so does this function.
pub async fn while_leading<F>(
    replica: Replica,
    shutdown: CancellationToken,
    lead: impl Fn(CancellationToken) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    if shutdown.run_until_cancelled(replica.migrated()).await.is_some() {
        in_each_term(replica.status(), shutdown, lead).await;
    }
}

/// [`while_leading`] at any feature level.
pub(crate) async fn in_each_term<F>(
    mut status: watch::Receiver<Status>,
    shutdown: CancellationToken,
    lead: impl Fn(CancellationToken) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    loop {
        let leads = status.borrow_and_update().leads_with_current_state;
        if leads {
            let term = CancellationToken::new();
            // Also ends the term if this future is dropped or panics.
            let _ends_term = term.clone().drop_guard();
            let leading = tokio::spawn(lead(term.clone()));
            let watching = async {
                tokio::select! {
                    () = shutdown.cancelled() => {}
                    _ = status.wait_for(|status| !status.leads_with_current_state) => {}
                }
                term.cancel();
            };
            tokio::join!(watching, async { propagate_panic(leading.await) });
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = status.changed() => if changed.is_err() { return },
        }
    }
}
