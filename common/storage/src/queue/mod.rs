//! Clients for the message queues to which stores send their events.
//!
//! A client uses the credentials of a storage connection and obeys the egress policy. It retries only briefly, because a
//! message that is not deleted is delivered again. Errors name the queue and contain no secret.

mod address;
mod azure;
mod pubsub;
mod sqs;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use stevedore_types::Result;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::secret::Secret;

use self::transport::Transport;
use crate::{StoragePolicy, StorageSpec};

const CONCURRENT_DELETES: usize = 32;

#[derive(Debug)]
pub struct Message {
    pub body: String,
    pub receipt: Receipt,
}

/// Identifies one delivery of a message.
#[derive(Debug)]
pub struct Receipt(String);

pub struct Queue(Transport);

impl Queue {
    /// Takes the options of a connection of type [`QueueKind::storage_type`]. Sends no request.
    ///
    /// # Errors
    /// Invalid input; permission denied if the policy blocks the URL, or if the credentials must not be sent there.
    pub fn new(
        kind: QueueKind,
        url: &str,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Secret<String>>,
        policy: StoragePolicy,
    ) -> Result<Self> {
        let root = format!("{}://credentials-only/", kind.storage_type().as_str());
        let spec = StorageSpec::from_parts(&root, params, secrets, policy)?;
        let url = address::parse(kind, url)?;
        address::check_allowed(kind, &url, &spec)?;
        Transport::new(kind, url, &spec).map(Self)
    }

    /// In normalized form.
    pub fn url(&self) -> &str {
        self.0.url.as_str()
    }

    /// Returns some messages, which the queue then hides for a while. With `long_poll`, waits for one if the service can.
    pub async fn receive(&self, long_poll: bool) -> Result<Vec<Message>> {
        match self.0.kind {
            QueueKind::Sqs => sqs::receive(&self.0, long_poll).await,
            QueueKind::AzureQueue => azure::receive(&self.0).await,
            QueueKind::PubSub => pubsub::receive(&self.0, long_poll).await,
        }
    }

    /// Deletes any number of messages. After an error, some of them may remain.
    pub async fn delete(&self, receipts: &[Receipt]) -> Result<()> {
        let per_request = match self.0.kind {
            QueueKind::Sqs => sqs::MAX_MESSAGES,
            QueueKind::AzureQueue => 1,
            QueueKind::PubSub => pubsub::MAX_MESSAGES,
        };
        let requests: Vec<_> = receipts.chunks(per_request).map(|chunk| self.delete_chunk(chunk)).collect();
        let mut results = stream::iter(requests).buffer_unordered(CONCURRENT_DELETES);
        while let Some(result) = results.next().await {
            result?;
        }
        Ok(())
    }

    async fn delete_chunk(&self, receipts: &[Receipt]) -> Result<()> {
        match self.0.kind {
            QueueKind::Sqs => sqs::delete(&self.0, receipts).await,
            QueueKind::AzureQueue => azure::delete(&self.0, &receipts[0]).await,
            QueueKind::PubSub => pubsub::delete(&self.0, receipts).await,
        }
    }
}
