//! Ctrl-C during a script. A job outlives its client, so it is cancelled first; the script then reports how it ended.

use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_proto::v1;
use stevedore_types::{Error, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::AbortOnDropHandle;

use super::print_message;
use crate::client::Client;

/// The exit code of a process that Ctrl-C ended.
pub(crate) const EXIT_INTERRUPTED: i32 = 130;

/// The state of a script that the Ctrl-C handler needs.
#[derive(Debug, Clone, Default)]
pub(crate) struct ScriptState(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    job_id: Option<String>,
    is_interrupted: bool,
}

impl ScriptState {
    /// Records the job that is about to run, if any. Fails after Ctrl-C, so that no further statement starts.
    pub(super) fn runs(&self, job_id: Option<&str>) -> Result<()> {
        let mut state = self.0.lock();
        state.job_id = job_id.map(str::to_owned);
        if state.is_interrupted { Err(Error::cancelled("interrupted before this statement")) } else { Ok(()) }
    }

    /// Handles Ctrl-C until the result is dropped.
    pub(crate) fn listen(&self, client: Client) -> Result<AbortOnDropHandle<()>> {
        let (mut interrupts, state) = (signal(SignalKind::interrupt())?, Arc::clone(&self.0));
        Ok(AbortOnDropHandle::new(tokio::spawn(async move {
            interrupts.recv().await;
            let job_id = {
                let mut state = state.lock();
                state.is_interrupted = true;
                state.job_id.clone()
            };
            if let Some(job_id) = job_id {
                print_message(&format!(
                    "interrupted: cancelling job {job_id}; press Ctrl-C again to exit immediately"
                ));
                let mut jobs = client.jobs();
                tokio::select! {
                    // If the server accepts the request, the script ends the process with the job's outcome.
                    Err(_) = jobs.cancel_job(v1::CancelJobRequest { job_id }) => {}
                    _ = interrupts.recv() => {}
                }
                print_message("exiting: the job may still be running; SHOW JOBS shows its outcome");
            }
            std::process::exit(EXIT_INTERRUPTED);
        })))
    }
}
