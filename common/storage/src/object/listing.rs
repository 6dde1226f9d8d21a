//! Lists all objects under a raw prefix.

use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::FileEntry;

use super::ObjectBackend;
use super::pages::{self, Page, PageSource, Position};
use crate::list_plan::ListPlan;

pub(super) fn list(
    backend: ObjectBackend,
    prefix: String,
    plan: ListPlan,
) -> BoxStream<'static, Result<FileEntry>> {
    let Some(store) = backend.pages.clone() else { return list_in_memory(backend, prefix) };
    let folder = prefix.trim_end_matches('/').to_owned();
    let may_be_hidden = backend.may_hide(&prefix) && plan.after.is_none();
    let listed = pages::list(Arc::new(Prefix { backend: backend.clone(), store, prefix }), plan);
    if !may_be_hidden {
        return without_folder_markers(folder, listed);
    }
    let name = folder.clone();
    let hidden = stream::once(async move { backend.find(&name).await });
    let hidden = hidden.try_filter_map(|entry| ready(Ok(entry)));
    without_folder_markers(folder, hidden.chain(listed).boxed())
}

/// The library lists by whole segments, so this filters by the raw prefix, and sorts for a stable order.
fn list_in_memory(backend: ObjectBackend, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
    let folder = prefix.rfind('/').map(|slash| Path::from_iter(prefix[..slash].split('/')));
    let listed = backend.store.list(folder.as_ref());
    stream::once(async move {
        let mut found: Vec<FileEntry> = listed
            .map_ok(|meta| backend.entry(&meta))
            .map_err(|e| backend.label.explain(e, ""))
            .try_filter(|entry| ready(entry.path.starts_with(&prefix)))
            .try_collect()
            .await?;
        found.sort_by(|a, b| a.path.cmp(&b.path));
        Ok::<_, Error>(stream::iter(found.into_iter().map(Ok)))
    })
    .try_flatten()
    .boxed()
}

struct Prefix {
    backend: ObjectBackend,
    store: Arc<dyn PaginatedListStore>,
    prefix: String,
}

#[async_trait]
impl PageSource for Prefix {
    async fn page(&self, Position { after, token }: Position) -> Result<Page> {
        let options = PaginatedListOptions { offset: after.clone(), page_token: token, ..Default::default() };
        let prefix = Some(self.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let page = self.store.list_paginated(prefix, options).await;
        let page = page.map_err(|error| self.backend.label.explain_listing(error))?;
        Ok(Page {
            entries: page.result.objects.iter().map(|meta| self.backend.entry(meta)).collect(),
            next: page.page_token.map(|token| Position { after, token: Some(token) }),
        })
    }
}

/// Drops the empty objects that represent directories. Their names end with a slash, except on Azure. There, a marker is an
/// empty object that equals the prefix or is followed by objects under it.
fn without_folder_markers(
    folder: String,
    entries: BoxStream<'static, Result<FileEntry>>,
) -> BoxStream<'static, Result<FileEntry>> {
    let state = (entries, None::<FileEntry>, folder);
    stream::try_unfold(state, |(mut entries, mut held, folder)| async move {
        loop {
            let next = entries.try_next().await?;
            let is_marker = |entry: &FileEntry, next: Option<&FileEntry>| {
                entry.version.size == 0
                    && (entry.path.ends_with('/')
                        || entry.path == folder
                        || next.is_some_and(|n| {
                            n.path.strip_prefix(entry.path.as_str()).is_some_and(|rest| rest.starts_with('/'))
                        }))
            };
            let out = held.take().filter(|entry| !is_marker(entry, next.as_ref()));
            let ended = next.is_none();
            held = next;
            match out {
                Some(entry) => return Ok(Some((entry, (entries, held, folder)))),
                None if ended => return Ok(None),
                None => {}
            }
        }
    })
    .boxed()
}
