//! Matches the paths of a store against the search text, and converts them to the names that a user knows.

use std::collections::BTreeMap;

use regex::bytes::{Regex, RegexBuilder};
use stevedore_bind::names::location_of;
use stevedore_bind::session::handle::DEFAULT_USER;
use stevedore_jobs::loads::addresses::{root_url, unique_url, url, without_query};
use stevedore_parser::ast::LocationRef;
use stevedore_state::accounts::{Object, Rights, Seen};
use stevedore_state::catalog::{self, StageKind};
use stevedore_tables::file_versions::display_name;
use stevedore_tables::stores::Stores;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::location::{Location, internal_identity};
use stevedore_types::privilege::Privilege;
use stevedore_types::uploaded_file::split_upload_path;
use stevedore_types::{Error, Result};

use super::SourceFile;

const MAX_TEXT_BYTES: usize = 2_048;

pub(super) struct Names<'a> {
    text: &'a str,
    pattern: Regex,
    /// The store and path, if the text is `@stage/path`.
    in_stage: Option<(StoreIdentity, String)>,
    /// The stages that the user can see, by the identity that they have if they are internal.
    stages: BTreeMap<StoreIdentity, StageName>,
    /// The URLs of the external stages that the user can see, or `None` if they may see every URL.
    stage_urls: Option<Vec<String>>,
}

struct StageName {
    /// `@stage/`
    root: String,
    /// Whether REVERT accepts it from this user.
    is_usable: bool,
}

impl<'a> Names<'a> {
    pub(super) fn new(text: &'a str, rights: &Rights, stores: &Stores) -> Result<Self> {
        let (text, view) = (text.trim(), &*Seen::by(rights));
        if text.len() > MAX_TEXT_BYTES {
            return Err(Error::invalid(format!("the name is longer than {MAX_TEXT_BYTES} bytes"))
                .hint("search for a part of it"));
        }
        let pattern = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
        let pattern = pattern.map_err(|e| Error::invalid(format!("cannot search for this name: {e}")))?;

        let (mut stages, mut stage_urls) = (BTreeMap::new(), Vec::new());
        for stage in catalog::stages(view)? {
            if let StageKind::External { url: text, .. } = &stage.kind
                && let Ok(base) = Location::parse(text)
            {
                stage_urls.push(url(&base.identity(&BTreeMap::new()), base.path()));
            }
            let is_plain =
                stage.name == stage.name.to_lowercase() && !stage.name.contains(['/', '~', '"', '`']);
            let is_usable = is_plain && rights.may(Privilege::Read, &Object::Stage(stage.id))?;
            stages.insert(
                internal_identity(stage.id),
                StageName { root: format!("@{}/", stage.name), is_usable },
            );
        }
        let user = if rights.has_accounts() { rights.name() } else { DEFAULT_USER };
        let resolve = |text: &str| -> Result<(StoreIdentity, String)> {
            let (location, whole) = (location_of(text, None)?, &**rights.view());
            if let LocationRef::Stage { name, .. } = &location {
                catalog::require_stage(view, name)?;
            }
            let source = stores.resolve(whole, &stores.plan(whole, user, &location, None, None)?.0)?;
            Ok((source.identity, source.prefix))
        };
        stages.insert(resolve("@~/")?.0, StageName { root: "@~/".to_owned(), is_usable: true });
        // Text that is not the path of a stage may still be part of a name.
        let in_stage = if text.starts_with('@') { resolve(text).ok() } else { None };
        let stage_urls = (!rights.may(Privilege::Super, &Object::Everything)?).then_some(stage_urls);
        Ok(Self { text, pattern, in_stage, stages, stage_urls })
    }

    pub(super) fn of_store<'s>(&'s self, store: &'s StoreIdentity) -> StoreNames<'s> {
        let stage = self.stages.get(store);
        let is_internal = store.kind == internal_identity("").kind;
        let stage_urls = self.stage_urls.as_deref().filter(|_| !is_internal);
        let root = match is_internal {
            true => stage.map(|stage| stage.root.clone()),
            false => Some(root_url(store)),
        };
        let prefix = match &self.in_stage {
            Some((of_stage, prefix)) => (of_stage == store).then_some(prefix.as_str()),
            None => {
                root.as_deref().and_then(|root| self.text.strip_prefix(root)).or(self.text.strip_prefix('/'))
            }
        };
        StoreNames { store, pattern: &self.pattern, prefix, root, stage, stage_urls }
    }
}

pub(super) struct StoreNames<'a> {
    pub(super) store: &'a StoreIdentity,
    pattern: &'a Regex,
    /// The path in the search text, if that is a location in this store.
    prefix: Option<&'a str>,
    root: Option<String>,
    stage: Option<&'a StageName>,
    stage_urls: Option<&'a [String]>,
}

impl StoreNames<'_> {
    /// Ignores what is not shown: query strings, and the hashes in the paths of uploads.
    pub(super) fn matches(&self, path: &[u8]) -> bool {
        let has_text = |path: &[u8]| {
            self.pattern.is_match(path)
                || self.prefix.is_some_and(|prefix| path.starts_with(prefix.as_bytes()))
        };
        let shows_text = |path: &str| {
            let shown = self.shown(path);
            shown.len() == path.len() || has_text(shown.as_bytes())
        };
        self.pattern.as_str().is_empty()
            || (has_text(path) && std::str::from_utf8(path).is_ok_and(shows_text))
    }

    /// Removes a file's URL unless the user can see its load or a stage that contains it. Returns `None` if only that URL matched.
    pub(super) fn redact(&self, path: &str, file: SourceFile) -> Option<SourceFile> {
        let url = url(self.store, path);
        if file.can_open_load
            || self.stage_urls.is_none_or(|stages| stages.iter().any(|stage| url.starts_with(stage)))
        {
            return Some(file);
        }
        self.pattern.is_match(file.name.as_bytes()).then_some(SourceFile {
            location: None,
            revert_name: None,
            ..file
        })
    }

    pub(super) fn shown<'p>(&self, name: &'p str) -> &'p str {
        display_name(without_query(self.store, name))
    }

    pub(super) fn location(&self, path: &str) -> Option<String> {
        let root = self.root.as_ref().filter(|_| split_upload_path(path).is_none())?;
        Some(format!("{root}{}", without_query(self.store, path)))
    }

    /// `all` are the stores that any table has read.
    pub(super) fn revert_name(&self, path: &str, all: &BTreeMap<u32, StoreIdentity>) -> String {
        let store = self.store;
        let has_same_url = |other: &StoreIdentity| {
            other != store && other.kind == store.kind && root_url(other) == root_url(store)
        };
        match self.stage {
            _ if store.kind == "fs" => format!("/{path}"),
            _ if split_upload_path(path).is_some() => path.to_owned(),
            Some(StageName { root, is_usable: true }) => format!("{root}{path}"),
            _ if without_query(store, path) != path || all.values().any(has_same_url) => {
                unique_url(store, path)
            }
            _ => url(store, path),
        }
    }
}
