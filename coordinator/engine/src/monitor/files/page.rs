//! Collects results until a page is full or its time is up, and records where to continue.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use stevedore_tables::stores::Stores;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

use super::{FileFilter, FilePage, SourceFile};
use crate::monitor::paging::page_limit;

const TIME_LIMIT: Duration = Duration::from_millis(600);
/// Tokens are encrypted, because a path may have a secret query string.
const TOKEN_OWNER: &str = "file search";

/// Sorts in the order of the search.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Source {
    Pipe(String),
    /// Its database, name and id, and the number of a store.
    Table(String, String, u64, u32),
}

/// A position within a source. The default is its start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) path: String,
    /// The first event of `path` that is still to be returned, if any.
    pub(super) event: Option<usize>,
}

pub(super) struct PageBuilder {
    start: Option<(Source, Position)>,
    end: Option<(Source, Position)>,
    files: Vec<SourceFile>,
    limit: usize,
    deadline: Instant,
}

impl PageBuilder {
    pub(super) fn resume(filter: &FileFilter, stores: &Stores) -> Result<Self> {
        let open = |token: &str| {
            let sealed = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
            serde_json::from_str(stores.open(TOKEN_OWNER, &sealed).ok()?.expose()).ok()
        };
        let invalid = || Error::invalid("invalid page_token").hint("omit it to start the search again");
        Ok(Self {
            start: filter.page_token.as_deref().map(|token| open(token).ok_or_else(invalid)).transpose()?,
            end: None,
            files: Vec::new(),
            limit: page_limit(filter.limit)?,
            deadline: Instant::now() + TIME_LIMIT,
        })
    }

    /// Returns `None` if the source belongs to other pages.
    pub(super) fn start_in(&self, source: &Source) -> Option<Position> {
        match &self.start {
            _ if self.end.is_some() => None,
            Some((first, position)) if source <= first => (source == first).then(|| position.clone()),
            _ => Some(Position::default()),
        }
    }

    /// Adds the result for an event of a path. If the page is full, ends it there and returns false.
    pub(super) fn push(&mut self, source: &Source, path: &str, event: usize, file: SourceFile) -> bool {
        if self.files.len() < self.limit {
            self.files.push(file);
        } else {
            self.end = Some((source.clone(), Position { path: path.to_owned(), event: Some(event) }));
        }
        self.end.is_none()
    }

    /// Notes that the search has passed a path. Returns false if the page has ended, or ends here because its time is up.
    pub(super) fn advance(&mut self, source: &Source, path: &str) -> bool {
        if self.end.is_none() && Instant::now() >= self.deadline {
            self.end = Some((source.clone(), Position { path: path.to_owned(), event: None }));
        }
        self.end.is_none()
    }

    pub(super) fn finish(self, stores: &Stores) -> Result<FilePage> {
        let seal = |end| -> Result<String> {
            let sealed = stores.seal(TOKEN_OWNER, &Secret::new(serde_json::json!(end).to_string()))?;
            Ok(BASE64_URL_SAFE_NO_PAD.encode(serde_json::json!(sealed).to_string()))
        };
        Ok(FilePage { files: self.files, next_page_token: self.end.map(seal).transpose()? })
    }
}
