//! URLs that identify the files in a ledger, even if no stage leads to them.
//!
//! A URL omits the store's endpoint, and the query string, which may be secret. Where that makes it ambiguous, `#` and a digest
//! of both follow it.

use sha2::{Digest as _, Sha256};
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{StoreLedger, store_identities};
use stevedore_state::view::ReadView;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::quote::literal;
use stevedore_types::{Error, Result, sftp};

/// The URL that a store's paths are relative to.
pub fn root_url(store: &StoreIdentity) -> String {
    if store.kind == sftp::SCHEME {
        return format!("{}/", store.endpoint);
    }
    // The container of a Hugging Face repository starts with its type.
    format!("{}://{}/", store.kind, store.container.rsplit(' ').next().unwrap_or_default())
}

pub fn without_query<'a>(store: &StoreIdentity, path: &'a str) -> &'a str {
    let is_http = matches!(store.kind.as_str(), "http" | "https");
    path.split_once('?').filter(|_| is_http).map_or(path, |(path, _)| path)
}

pub fn url(store: &StoreIdentity, path: &str) -> String {
    root_url(store) + without_query(store, path)
}

pub fn unique_url(store: &StoreIdentity, path: &str) -> String {
    format!("{}#{}", url(store, path), hex::encode(&Sha256::digest(format!("{store}|{path}"))[..8]))
}

/// The store and path of the file in a table's ledger that has this URL. Blocks.
///
/// # Errors
/// Invalid input if several files have it.
pub(crate) fn resolve(
    view: &dyn ReadView,
    table: &Table,
    name: &str,
) -> Result<Option<(StoreIdentity, String)>> {
    if !name.contains("://") {
        return Ok(None);
    }
    let mut found: Option<(StoreIdentity, String)> = None;
    for store in store_identities(view)?.into_values() {
        let Some(given) = name.strip_prefix(&root_url(&store)) else { continue };
        let ledger = StoreLedger::open(view, table, std::slice::from_ref(&store))?;
        ledger.visit_paths(view, given.rsplit_once('#').map_or(given, |(path, _)| path), &mut |path| {
            if path != given && unique_url(&store, path) != name {
                return Ok(());
            }
            let (first, _) = found.get_or_insert_with(|| (store.clone(), path.to_owned()));
            if ledger.covers(view, first)? {
                return Ok(());
            }
            let [one, other] =
                [&*first, &store].map(|store| format!("{} for {store}", literal(&unique_url(store, path))));
            Err(Error::invalid(format!("table '{}' has loaded '{name}' from several endpoints", table.name))
                .hint(format!("write {one}, or {other}")))
        })?;
    }
    Ok(found)
}
