//! Ctrl-C during a load: the first requests cancellation, and the second exits.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::shell::{EXIT_INTERRUPTED, print_message};

/// Listens for Ctrl-C until it is dropped.
pub(super) struct Interrupt {
    asked: CancellationToken,
    /// The job that was submitted last.
    job: Arc<Mutex<Option<String>>>,
    _listener: AbortOnDropHandle<()>,
}

impl Interrupt {
    pub(super) fn listen() -> Self {
        let asked = CancellationToken::new();
        let job = Arc::new(Mutex::new(None));
        let listener = tokio::spawn(listen(asked.clone(), Arc::clone(&job)));
        Self { asked, job, _listener: AbortOnDropHandle::new(listener) }
    }

    /// For `--watch`, which runs many jobs or none, and also stops at SIGTERM.
    pub(super) fn listen_for_stop() -> std::io::Result<Self> {
        let (mut interrupts, mut terminations) =
            (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let asked = CancellationToken::new();
        let stop = asked.clone();
        let listener = tokio::spawn(async move {
            tokio::select! {
                _ = interrupts.recv() => {}
                _ = terminations.recv() => {}
            }
            print_message("stopping; press Ctrl-C to exit immediately");
            stop.cancel();
            interrupts.recv().await;
            print_message("exiting: a job may still be running; SHOW JOBS shows its outcome");
            std::process::exit(EXIT_INTERRUPTED);
        });
        Ok(Self { asked, job: Arc::default(), _listener: AbortOnDropHandle::new(listener) })
    }

    pub(super) fn is_asked(&self) -> bool {
        self.asked.is_cancelled()
    }

    /// Records the job to report if a second Ctrl-C exits.
    pub(super) fn begins(&self, job_id: &str) {
        *self.job.lock() = Some(job_id.to_owned());
    }

    /// Completes at the first Ctrl-C.
    pub(super) async fn asked(&self) {
        self.asked.cancelled().await;
    }
}

async fn listen(asked: CancellationToken, job: Arc<Mutex<Option<String>>>) {
    // One subscription serves both signals: a signal that arrives between two subscriptions is lost.
    let Ok(mut interrupts) = signal(SignalKind::interrupt()) else { return };
    interrupts.recv().await;
    asked.cancel();
    print_message("interrupted: cancelling the load; press Ctrl-C again to exit immediately");
    interrupts.recv().await;
    match job.lock().as_deref() {
        Some(job) => {
            print_message(&format!("exiting: job {job} may still be running; SHOW JOBS shows its outcome"))
        }
        None => print_message("exiting before the load started"),
    }
    std::process::exit(EXIT_INTERRUPTED);
}
