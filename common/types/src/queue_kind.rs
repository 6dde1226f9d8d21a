//! The message queues from which pipes receive events.

use serde::{Deserialize, Serialize};

use crate::storage_type::StorageType;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueKind {
    Sqs,
    AzureQueue,
    PubSub,
}

impl QueueKind {
    pub const ALL: [Self; 3] = [Self::Sqs, Self::AzureQueue, Self::PubSub];

    /// The TYPE of a notification integration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sqs => "SQS",
            Self::AzureQueue => "AZURE_QUEUE",
            Self::PubSub => "PUBSUB",
        }
    }

    /// The type of the connection that provides the credentials.
    pub fn storage_type(self) -> StorageType {
        match self {
            Self::Sqs => StorageType::S3,
            Self::AzureQueue => StorageType::Azblob,
            Self::PubSub => StorageType::Gcs,
        }
    }
}
