//! Finds the files that Redshift manifests list.
//!
//! A manifest is untrusted. Its URLs only select paths in the store that it was read from, inside the scope that the statement
//! may read. One manifest is in memory at a time.

use std::collections::HashSet;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::location::Location;
use stevedore_types::location::directory_of;
use stevedore_types::manifest::{self, ManifestEntry};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::list::HEAD_CONCURRENCY;
use super::{FileTally, Store};
use stevedore_types::location::azure::AzureUri;

/// The path of an entry, the entry, and its file if it exists.
type Lookup = (String, ManifestEntry, Option<FileEntry>);

/// Tells whether the file at a path may be missing.
pub(crate) type MayBeMissing = Box<dyn Fn(&str) -> Result<bool> + Send + Sync>;

/// The first reason why the files of a manifest cannot all be loaded.
#[derive(Debug)]
pub struct ManifestFault {
    pub manifest: String,
    /// An entry, or the manifest itself.
    pub path: String,
    pub cause: String,
}

pub(crate) struct Manifests {
    store: Store,
    /// The prefix of the URLs that may be read. `None` for an internal stage, whose files have no URLs.
    scope: Option<Location>,
    /// The remaining entries of the current manifest. `None` before the first manifest.
    entries: Option<BoxStream<'static, Result<Lookup>>>,
    /// The path of the current manifest.
    pub(crate) current: String,
    /// The paths of its entries so far.
    seen: HashSet<String>,
    /// If set, faults are collected instead of ending the listing.
    pub(crate) may_be_missing: Option<MayBeMissing>,
    pub(crate) faults: Vec<ManifestFault>,
    missing: FileTally,
    /// Manifests whose files were looked up next to them.
    relocated: FileTally,
}

impl Manifests {
    pub(crate) fn new(store: Store, scope: Option<Location>) -> Self {
        Self {
            store,
            scope,
            entries: None,
            current: String::new(),
            seen: HashSet::new(),
            may_be_missing: None,
            faults: Vec::new(),
            missing: FileTally::default(),
            relocated: FileTally::default(),
        }
    }

    /// The next existing file of the current manifest.
    pub(crate) async fn next(&mut self) -> Result<Option<FileEntry>> {
        while let Some(entries) = &mut self.entries
            && let Some((path, entry, file)) = entries.try_next().await?
        {
            if let (None, Some(may_be_missing)) = (&file, &self.may_be_missing) {
                if !may_be_missing(&path)? {
                    self.fail(&path, Error::not_found("the manifest lists it, but it does not exist"))?;
                }
                continue;
            }
            if let Err(error) = check_entry(&entry, &path, file.as_ref().map(|file| file.version.size)) {
                self.fail(&path, error)?;
            }
            if !self.seen.insert(path.clone()) {
                continue;
            }
            if file.is_some() {
                return Ok(file);
            }
            self.missing.add(&path);
        }
        Ok(None)
    }

    fn context(&self) -> String {
        // A query string may be a signature.
        format!("manifest '{}'", self.current.split('?').next().unwrap_or_default())
    }

    /// Returns the error, unless it is collected as a fault.
    fn fail(&mut self, path: &str, error: Error) -> Result<()> {
        let is_of_content =
            matches!(error.kind(), ErrorKind::BadData | ErrorKind::InvalidInput | ErrorKind::NotFound);
        if self.may_be_missing.is_none() || !is_of_content {
            return Err(error.context(self.context()));
        }
        if self.faults.last().is_none_or(|fault| fault.manifest != self.current) {
            let (manifest, cause) = (self.current.clone(), error.message().to_owned());
            self.faults.push(ManifestFault { manifest, path: path.to_owned(), cause });
        }
        Ok(())
    }

    /// Makes `file` the current manifest.
    pub(crate) async fn open(&mut self, file: &FileEntry) -> Result<()> {
        self.current.clone_from(&file.path);
        let context = self.context();
        let entries =
            self.read(file).await.or_else(|error| self.fail(&file.path, error).map(|()| Vec::new()))?;
        let store = self.store.clone();
        let lookups = stream::iter(entries).map(move |(path, entry)| look_up(store.clone(), path, entry));
        self.seen.clear();
        self.entries = Some(
            lookups.buffered(HEAD_CONCURRENCY).map_err(move |error| error.context(&context)).fuse().boxed(),
        );
        Ok(())
    }

    /// The entries of a manifest, with their paths in the store.
    async fn read(&mut self, file: &FileEntry) -> Result<Vec<(String, ManifestEntry)>> {
        let bytes = self.store.open(&file.path, &file.version).await?.read_all(manifest::MAX_BYTES).await?;
        let parsed = tokio::task::spawn_blocking(move || {
            let entries = manifest::parse(&bytes)?;
            let urls = entries.iter().map(|entry| Location::parse(&entry.url)).collect::<Result<Vec<_>>>();
            urls.map(|urls| (entries, urls))
        });
        let (entries, urls) = parsed.await.map_err(|e| Error::internal(format!("parsing failed: {e}")))??;
        let paths = match urls.first() {
            Some(first)
                if self.is_copy_of(first)
                    && urls.iter().all(|url| url.store_root() == first.store_root()) =>
            {
                self.relocated.add(&file.path);
                relocate(&self.store, directory_of(&file.path), first.path(), &urls).await?
            }
            _ => urls
                .iter()
                .zip(&entries)
                .map(|(url, entry)| self.path_in_scope(url, &entry.url))
                .collect::<Result<_>>()?,
        };
        Ok(paths.into_iter().zip(entries).collect())
    }

    /// Whether the manifest was copied from the store of `url` to a local directory or an internal stage.
    fn is_copy_of(&self, url: &Location) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.kind() == StoreKind::Fs && url.kind() != StoreKind::Fs)
    }

    fn path_in_scope(&self, url: &Location, text: &str) -> Result<String> {
        if url.kind().is_http() && url.path().contains('?') {
            return Err(Error::not_supported("a URL with a query string in a manifest"));
        }
        let contains = |scope: &Location| {
            scope == url
                || (scope.is_folder()
                    && scope.store_root() == url.store_root()
                    && url.path().starts_with(scope.path()))
        };
        // A location does not include the account.
        let is_of_other_account = AzureUri::has_scheme(text) && self.store.path_of_uri(text).is_err();
        if self.scope.as_ref().is_some_and(contains) && !is_of_other_account {
            return Ok(url.path().to_owned());
        }
        Err(Error::denied(format!("'{text}' is outside the stage or bucket of the manifest"))
            .hint("load from a stage or bucket that contains the manifest and all its files"))
    }

    pub(crate) fn notes(&self, name_of: impl Fn(&str) -> String) -> impl Iterator<Item = Note> {
        let notes = [
            self.entries
                .is_none()
                .then(|| Note::new(Code::MANIFEST, "no manifest was found; name it in the path or in FILES")),
            self.relocated.noted(
                Code::RELOCATED_EXPORT,
                "with URLs of another store, which were looked up next to the manifest",
                &name_of,
            ),
            self.missing.noted(
                Code::MANIFEST,
                "skipped, listed in a manifest but missing and not mandatory",
                &name_of,
            ),
        ];
        notes.into_iter().flatten()
    }
}

/// The paths of a copied export in `folder`. The folder corresponds to a directory that all URLs share: the highest one for which
/// the `first` file exists, or else the deepest.
async fn relocate(store: &Store, folder: &str, first: &str, urls: &[Location]) -> Result<Vec<String>> {
    let mut start = 0;
    while let Some(slash) = first[start..].find('/')
        && urls.iter().all(|url| url.path().starts_with(&first[..=start + slash]))
        && existing(store, &format!("{folder}{}", &first[start..])).await?.is_none()
    {
        start += slash + 1;
    }
    Ok(urls.iter().map(|url| format!("{folder}{}", &url.path()[start..])).collect())
}

async fn existing(store: &Store, path: &str) -> Result<Option<FileEntry>> {
    match store.head(&store.join_file("", path)?).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => file.map(Some),
    }
}

async fn look_up(store: Store, path: String, entry: ManifestEntry) -> Result<Lookup> {
    let file = existing(&store, &path).await?;
    Ok((path, entry, file))
}

/// Checks the file at `path` against its entry. `size` is `None` if the file does not exist.
///
/// # Errors
/// A mandatory file is missing, or the size differs from the listed one.
pub fn check_entry(entry: &ManifestEntry, path: &str, size: Option<u64>) -> Result<()> {
    match (size, entry.content_length) {
        (None, _) if entry.mandatory => {
            Err(Error::not_found(format!("the mandatory file '{path}' does not exist"))
                .diagnosed(Code::MISSING_FILE))
        }
        (Some(size), Some(expected)) if size != expected => {
            Err(Error::bad_data(format!("'{path}' has {size} bytes, but its content_length is {expected}"))
                .hint("the file is incomplete or was replaced; export it again"))
        }
        _ => Ok(()),
    }
}
