//! Runs a store's operations on its connection, which exists only while there is work.
//!
//! An operation runs in its own task and waits only for the server, never for its caller or for another connection. A holder can
//! therefore always finish its operations and pass the lease on, so even a limit of one connection cannot deadlock.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use russh::Preferred;
use russh::keys::Algorithm;
use stevedore_types::connection_lease::{LeasePhase, LeaseVerdict};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::account::Account;
use super::lease::{Lease, LeaseArbiter, POLL_INTERVAL};
use super::session::Session;
use super::sign_in::{SignInError, sign_in};
use super::transport::Transport;

/// Each has at most one open handle, and servers limit those.
const MAX_OPERATIONS: usize = 32;
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection starts new operations while others wait for its lease.
const TURN: Duration = Duration::from_secs(2);
/// After a failure to connect, operations get the same error for this long, so that their retries do not flood the server.
const FAILURE_LIFETIME: Duration = Duration::from_secs(1);

type Operation = Box<dyn FnOnce(Result<Arc<Session>>) -> BoxFuture<'static, ()> + Send>;

#[derive(Default)]
struct Queue {
    operations: VecDeque<Operation>,
    has_driver: bool,
    failure: Option<(Instant, Error)>,
}

pub(super) struct Dispatcher {
    account: Account,
    arbiter: Arc<dyn LeaseArbiter>,
    queue: Mutex<Queue>,
    submitted: Notify,
    host_key_types: tokio::sync::Mutex<Vec<Algorithm>>,
}

impl Dispatcher {
    pub(super) fn new(account: Account, arbiter: Arc<dyn LeaseArbiter>) -> Arc<Self> {
        let host_key_types = Preferred::DEFAULT.key.to_vec().into();
        Arc::new(Self { account, arbiter, queue: Mutex::default(), submitted: Notify::new(), host_key_types })
    }

    /// Runs an operation, and repeats it once if the connection fails.
    pub(super) async fn run<T, F>(
        self: &Arc<Self>,
        operation: impl FnOnce(Arc<Session>) -> F + Clone + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        match self.run_once(operation.clone()).await {
            Err(error) if error.is_retryable() => sleep(FAILURE_LIFETIME).await,
            result => return result,
        }
        self.run_once(operation).await
    }

    async fn run_once<T, F>(
        self: &Arc<Self>,
        operation: impl FnOnce(Arc<Session>) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.submit(Box::new(|session| {
            Box::pin(async move {
                // Once started, an operation runs to its end, so that it closes its handle.
                let result = match session {
                    _ if sender.is_closed() => return,
                    Ok(session) => operation(session).await,
                    Err(error) => Err(error),
                };
                let _ = sender.send(result);
            })
        }))?;
        receiver.await.map_err(|_| self.account.connection_error("the connection or its lease was lost"))?
    }

    fn submit(self: &Arc<Self>, operation: Operation) -> Result<()> {
        let mut queue = self.queue.lock();
        if let Some((time, error)) = &queue.failure
            && time.elapsed() < FAILURE_LIFETIME
        {
            return Err(error.clone());
        }
        queue.operations.push_back(operation);
        if !queue.has_driver {
            queue.has_driver = true;
            tokio::spawn(Arc::clone(self).drive().boxed());
        }
        self.submitted.notify_one();
        Ok(())
    }

    /// Makes one connection after another, until the queue is empty.
    async fn drive(self: Arc<Self>) {
        loop {
            let lease = Lease::new(Arc::clone(&self.arbiter), &self.account);
            let (phase, failure) = match self.take_turn(&lease).await {
                Ok(()) => (LeasePhase::Closed, None),
                Err(SignInError::Other(error)) => (LeasePhase::Closed, Some(error)),
                Err(SignInError::PasswordRejected) => {
                    (LeasePhase::PasswordRejected, Some(self.account.password_error()))
                }
            };
            lease.enter(phase);
            // A lease expires without a report, but a rejection must reach the leader.
            while lease.update().await.is_err() && phase == LeasePhase::PasswordRejected {
                self.fail_queued(self.account.password_error());
            }
            if let Some(error) = failure {
                self.fail_queued(error);
            }
            let mut queue = self.queue.lock();
            if queue.operations.is_empty() {
                queue.has_driver = false;
                return;
            }
        }
    }

    fn fail_queued(&self, error: Error) {
        // The code tells pipes that no file is at fault.
        let error = error.diagnosed(Code::STORE_UNAVAILABLE);
        let mut queue = self.queue.lock();
        for operation in queue.operations.drain(..) {
            tokio::spawn(operation(Err(error.clone())));
        }
        queue.failure = Some((Instant::now(), error));
    }

    async fn take_turn(&self, lease: &Lease) -> Result<(), SignInError> {
        self.account.private_key().await?;
        loop {
            match lease.update().await? {
                LeaseVerdict::Granted | LeaseVerdict::Contended => break,
                LeaseVerdict::NotGranted => sleep(POLL_INTERVAL).await,
                LeaseVerdict::PasswordRejected => return Err(self.account.password_error().into()),
            }
        }
        lease.enter(LeasePhase::SigningIn);
        let work = async {
            let connected = timeout(SIGN_IN_TIMEOUT, self.connect()).await;
            let (transport, session) =
                connected.map_err(|_| self.account.connection_error("timed out"))??;
            lease.enter(LeasePhase::Connected);
            self.serve(Arc::new(session), lease).await;
            transport.close().await;
            Ok(())
        };
        lease.hold(work.boxed()).await?
    }

    async fn connect(&self) -> Result<(Transport, Session), SignInError> {
        let mut transport = Transport::open(&self.account, &mut self.host_key_types.lock().await).await?;
        sign_in(&mut transport.ssh, &self.account).await?;
        let session = Session::start(&transport, &self.account).await?;
        Ok((transport, session))
    }

    /// Runs operations until the connection breaks, is idle, or has had its turn.
    async fn serve(&self, session: Arc<Session>, lease: &Lease) {
        let started_at = Instant::now();
        let mut active_at = started_at;
        let mut running = JoinSet::new();
        loop {
            while running.len() < MAX_OPERATIONS
                && let Some(operation) = self.queue.lock().operations.pop_front()
            {
                running.spawn(operation(Ok(Arc::clone(&session))));
            }
            let idle_timeout = if lease.is_contended() { POLL_INTERVAL } else { IDLE_TIMEOUT };
            if running.is_empty() && active_at.elapsed() >= idle_timeout {
                break;
            }
            tokio::select! {
                Some(_) = running.join_next() => active_at = Instant::now(),
                () = self.submitted.notified() => {}
                () = sleep(POLL_INTERVAL) => {}
            }
            if session.is_broken() || (lease.is_contended() && started_at.elapsed() >= TURN) {
                break;
            }
        }
        // The library leaves a request that is sent just as the connection ends to its timeout, so a broken session is not awaited.
        while !running.is_empty() && !session.is_broken() {
            let _ = timeout(POLL_INTERVAL, running.join_next()).await;
        }
    }
}
