//! The thread that writes records, so that request handlers never wait for the disk or for a reader of standard output.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use metrics::counter;
use stevedore_types::clock::Clock;
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;

use super::files::Files;
use super::record::{Record, display_text, first_word};
use crate::config::{AuditConfig, AuditTarget};

/// The capacity of the queue, in records.
const QUEUE: usize = 4_096;
/// Bytes written at a time.
const BATCH: usize = 256 << 10;
/// How often to check for old files while the log is idle.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(3_600);
pub(super) const DROPPED: &str = "stevedore_audit_records_dropped_total";

/// A record's statement text, before masking.
#[derive(Debug, Default)]
pub(super) enum Text {
    #[default]
    None,
    Statement(String),
    /// Text that could not be parsed as a statement. Any part of it may be a secret.
    Unreadable(String),
}

#[derive(Debug)]
enum Message {
    Record(Box<Record>, Text),
    /// Acknowledged once all earlier messages are written.
    Written(oneshot::Sender<()>),
}

/// A handle to the writer thread, which exits when the last handle is dropped.
#[derive(Debug)]
pub(super) struct Queue {
    messages: SyncSender<Message>,
    /// Records dropped since the thread last checked.
    dropped: Arc<AtomicU64>,
}

impl Queue {
    /// Starts the thread.
    ///
    /// # Errors
    /// Internal if the thread cannot be spawned.
    pub(super) fn start(config: AuditConfig, folder: PathBuf, clock: Arc<dyn Clock>) -> Result<Self> {
        counter!(DROPPED).increment(0);
        let (messages, queued) = sync_channel(QUEUE);
        let dropped = Arc::new(AtomicU64::new(0));
        let writer = Writer {
            files: Files::new(folder, config.keep_bytes, config.keep_ms),
            to_stdout: config.target == AuditTarget::Stdout,
            clock,
            dropped: dropped.clone(),
            lost: 0,
            is_stdout_lost: false,
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || writer.run(&queued))
            .map_err(|e| Error::internal(format!("starting the audit log: {e}")))?;
        Ok(Self { messages, dropped })
    }

    /// Queues a record, or counts it as dropped if the queue is full.
    pub(super) fn push(&self, record: Box<Record>, text: Text) {
        if self.messages.try_send(Message::Record(record, text)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            counter!(DROPPED).increment(1);
        }
    }

    /// Waits up to `max_wait` for the queued records to be written.
    pub(super) async fn written(&self, max_wait: Duration) {
        let (reply, written) = oneshot::channel();
        // If the queue is full, the writer is too far behind to wait for.
        if self.messages.try_send(Message::Written(reply)).is_ok() {
            let _ = tokio::time::timeout(max_wait, written).await;
        }
    }
}

struct Writer {
    files: Files,
    to_stdout: bool,
    clock: Arc<dyn Clock>,
    dropped: Arc<AtomicU64>,
    /// Records lost since the last successful write.
    lost: u64,
    is_stdout_lost: bool,
}

impl Writer {
    fn run(mut self, queued: &Receiver<Message>) {
        loop {
            let first = match queued.recv_timeout(CLEANUP_INTERVAL) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    if let Err(error) = self.files.delete_old_at(self.clock.now_ms()) {
                        tracing::debug!(%error, "old files of the audit log were not deleted");
                    }
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let (mut lines, mut records, mut waiting) = (Vec::new(), 0, Vec::new());
            let mut next = Some(first);
            while let Some(message) = next {
                match message {
                    Message::Record(record, text) => {
                        records += 1;
                        add_line(&mut lines, *record, &text);
                    }
                    Message::Written(reply) => waiting.push(reply),
                }
                next = if lines.len() < BATCH { queued.try_recv().ok() } else { None };
            }
            if records > 0 {
                self.write(&lines, records);
            }
            for reply in waiting {
                // The requester may have stopped waiting.
                let _ = reply.send(());
            }
        }
    }

    fn write(&mut self, lines: &[u8], records: u64) {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            tracing::warn!(
                dropped,
                "the audit log dropped records: they arrived faster than they could be written"
            );
        }
        match self.files.write(lines, self.clock.now_ms()) {
            Ok(()) if self.lost > 0 => {
                tracing::warn!(
                    lost = self.lost,
                    "the audit log is writable again; records were lost in the meantime"
                );
                self.lost = 0;
            }
            Ok(()) => {}
            Err(error) => {
                // Log this once, however long it lasts. The metric has the count.
                if self.lost == 0 {
                    tracing::error!(%error, "the audit log cannot be written: statements continue without being recorded");
                }
                self.lost += records;
                counter!(DROPPED).increment(records);
            }
        }
        if self.to_stdout {
            let mut stdout = io::stdout().lock();
            let written = stdout.write_all(lines).and_then(|()| stdout.flush());
            if let Err(error) = &written
                && !self.is_stdout_lost
            {
                tracing::error!(%error, "the audit log cannot be written to standard output");
            }
            self.is_stdout_lost = written.is_err();
        }
    }
}

fn add_line(lines: &mut Vec<u8>, mut record: Record, text: &Text) {
    match text {
        Text::None => {}
        Text::Statement(sql) => record.statement = Some(display_text(sql)),
        Text::Unreadable(sql) => record.action = record.action.or_else(|| first_word(sql).map(str::to_owned)),
    }
    let before = lines.len();
    match serde_json::to_writer(&mut *lines, &record) {
        Ok(()) => lines.push(b'\n'),
        // Strings and numbers always serialize.
        Err(_) => lines.truncate(before),
    }
}
