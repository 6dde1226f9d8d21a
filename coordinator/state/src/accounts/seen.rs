//! A view of the state filtered by privileges: objects on which the user has none appear not to exist.
//!
//! Code that lists objects reads through this view, so it need not know who is asking.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::{Object, Rights};
use crate::catalog::{Connection, Database, Stage};
use crate::external_catalogs::ExternalCatalog;
use crate::keys;
use crate::pipes::Pipe;
use crate::procedures::Procedure;
use crate::tasks::{Run, Task};
use crate::transactions::ClientTransaction;
use crate::view::{KeyValue, ReadView};
use crate::worker_groups::KnownGroup;

/// A view that hides the objects that a user may not see.
pub struct Seen(Rights);

impl Seen {
    /// Returns the view for the holder of `rights`.
    pub fn by(rights: &Rights) -> Arc<dyn ReadView> {
        if rights.is_unlimited() { rights.view().clone() } else { Arc::new(Self(rights.clone())) }
    }

    fn shows(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        fn of<T: DeserializeOwned>(key: &[u8], value: &[u8]) -> Result<T> {
            keys::decode(key, value)
        }
        let object = match key {
            [b'C', b'd', ..] => Object::Database(of::<Database>(key, value)?.id),
            [b'C', b'n', ..] => Object::Table(of(key, value)?),
            [b'C', b'w', ..] => Object::View(of(key, value)?),
            [b'C', b's', ..] => Object::Stage(of::<Stage>(key, value)?.id),
            [b'C', b'c', ..] => Object::Connection(of::<Connection>(key, value)?.id),
            [b'E', b'c', ..] => of::<ExternalCatalog>(key, value)?.object(None, None),
            [b'I', b'p', ..] => Object::Pipe(of::<Pipe>(key, value)?.id),
            [b'S', b'n', ..] => Object::Stream(of(key, value)?),
            [b'T', b'p', ..] => Object::Procedure(of::<Procedure>(key, value)?.definition.name),
            [b'T', b't', ..] => Object::Task(of::<Task>(key, value)?.id),
            [b'T', b'r', ..] => Object::Task(of::<Run>(key, value)?.task),
            [b'M', b'w', ..] => Object::Warehouse(of::<KnownGroup>(key, value)?.group),
            [b'X', b'i', ..] => {
                let own = of::<ClientTransaction>(key, value)?.user == self.0.name();
                return Ok(own || self.0.may(Privilege::Super, &Object::Everything)?);
            }
            _ => return Ok(true),
        };
        self.0.sees(&object)
    }
}

impl ReadView for Seen {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match self.0.view().get(key)? {
            Some(value) if self.shows(key, &value)? => Ok(Some(value)),
            _ => Ok(None),
        }
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<KeyValue>> {
        let mut shown = Vec::new();
        let mut after = after.map(<[u8]>::to_vec);
        // Fill the page, because callers treat a short page as the last one.
        while shown.len() < limit {
            let page = self.0.view().scan(prefix, after.as_deref(), limit)?;
            let is_last = page.len() < limit;
            after = page.last().map(|(key, _)| key.to_vec());
            for (key, value) in page {
                if shown.len() < limit && self.shows(&key, &value)? {
                    shown.push((key, value));
                }
            }
            if is_last {
                break;
            }
        }
        Ok(shown)
    }

    fn whole(&self) -> Option<&dyn ReadView> {
        Some(&**self.0.view())
    }
}

/// Returns the unfiltered state. Used to resolve the dependencies of an object that the user may use.
pub fn whole(view: &dyn ReadView) -> &dyn ReadView {
    view.whole().unwrap_or(view)
}
