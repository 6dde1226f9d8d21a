//! The message queues from which pipes receive events.

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::store_kind::StoreKind;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum QueueKind {
    Sqs,
    AzureQueue,
    #[strum(serialize = "PUBSUB")]
    PubSub,
}

impl QueueKind {
    pub const ALL: [Self; 3] = *Self::VARIANTS.as_array().unwrap();

    /// The TYPE of a notification integration.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// The type of the connection that provides the credentials.
    pub fn storage_type(self) -> StoreKind {
        match self {
            Self::Sqs => StoreKind::S3,
            Self::AzureQueue => StoreKind::Azblob,
            Self::PubSub => StoreKind::Gcs,
        }
    }
}
