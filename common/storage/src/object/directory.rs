//! Lists a page of a directory with one delimited request.

use object_store::list::PaginatedListOptions;
use stevedore_types::error::Result;

use super::ObjectBackend;
use crate::backend::Backend;
use crate::directory::{DirectoryPage, PageRequest, page_of_listing};
use crate::listing_response;

pub(super) async fn page(backend: &ObjectBackend, request: PageRequest) -> Result<DirectoryPage> {
    let Some(pages) = &backend.pages else {
        return page_of_listing(backend.list(request.prefix.clone()), &request).await;
    };
    let PageRequest { prefix, token, limit } = request;
    let mut files = Vec::new();
    if token.is_none() && backend.may_hide(&prefix) {
        files.extend(backend.find(&prefix).await?);
    }
    let options = PaginatedListOptions {
        delimiter: Some("/".into()),
        max_keys: Some(limit),
        page_token: token,
        ..Default::default()
    };
    let listed =
        pages.list_paginated(Some(prefix.as_str()).filter(|prefix| !prefix.is_empty()), options).await;
    let listed = listed.map_err(|error| backend.label.explain_listing(error))?;
    // Escaping has preserved the trailing slashes.
    let directories: Vec<String> = listed
        .result
        .common_prefixes
        .iter()
        .map(|path| listing_response::raw(path.as_ref()).into_owned())
        .collect();
    files.extend(listed.result.objects.iter().map(|meta| backend.entry(meta)));
    // These objects represent directories.
    files.retain(|file| {
        !file.path.ends_with('/')
            && (file.version.size > 0 || !directories.contains(&format!("{}/", file.path)))
    });
    Ok(DirectoryPage { directories, files, next_page_token: listed.page_token })
}
