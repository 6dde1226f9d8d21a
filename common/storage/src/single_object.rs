//! Finds the object that a location names in full, for credentials that may read it but not list its bucket.

use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::file_selector::StagePattern;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{ErrorKind, Result};

use crate::Store;

impl Store {
    /// Replaces a listing that is denied from its start with the object whose name is `prefix`, if there is one.
    pub(crate) fn or_single_object(
        &self,
        listing: BoxStream<'static, Result<FileEntry>>,
        prefix: &str,
        pattern: Option<&StagePattern>,
    ) -> BoxStream<'static, Result<FileEntry>> {
        use StoreKind::{Azblob, Cos, Gcs, Oss, S3};
        let may_name_object = !prefix.is_empty() && !prefix.ends_with('/');
        // Any other pattern asks for files that only a listing can find.
        let asks_for_others = pattern.is_some_and(|pattern| !pattern.is_empty());
        if !may_name_object || asks_for_others || !matches!(self.root.kind(), S3 | Azblob | Gcs | Oss | Cos) {
            return listing;
        }
        let (store, name) = (self.clone(), prefix.to_owned());
        let replaced = async move {
            let (first, rest) = listing.into_future().await;
            let Some(first) = first else { return futures::stream::empty().boxed() };
            if first.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
                && let Ok(mut object) = store.head(&name).await
                // An empty object may stand for a directory.
                && object.version.size > 0
            {
                // As in a listing.
                object.version.version.take_if(|_| object.version.etag.is_some());
                return futures::stream::iter([Ok(object)]).boxed();
            }
            futures::stream::iter([first]).chain(rest).boxed()
        };
        futures::stream::once(replaced).flatten().boxed()
    }
}
