//! Work that only the leader does: begun with each term of this node's, ended with it.

use std::future::Future;

use stevedore_raft::Status;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::cluster::supervisor::propagate_panic;

/// Calls `lead` whenever the node begins to lead with all that was committed before, and cancels its token when
/// the term or the process ends; `lead` then has to end. If `lead` panics, so does this function.
pub async fn while_leading<F>(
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
