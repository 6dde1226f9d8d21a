//! Walks the elements of JSON text, depth first, without building a tree. A walk holds only offsets, so it can be resumed.

use std::fmt::Write;
use std::ops::Range;

use arrow::array::{ArrayBuilder, Int64Builder, StringBuilder};
use stevedore_decode::json::paths::PathColumns;
use stevedore_decode::variant::scan::{skip_space, skip_string, skip_value, try_unescape};
use stevedore_decode::variant::{Duplicates, PathStep, path_of};
use stevedore_types::{Error, Result};

use super::{ElementColumn, JsonOptions};
use crate::functions::parse_path;

pub(super) struct JsonWalk {
    options: JsonOptions,
    start: Vec<PathStep>,
    /// The arrays and objects around the next element, innermost last.
    open: Vec<Container>,
    /// The path of the last element, if that column is produced.
    path: String,
    /// Holds a key that has escapes.
    key: String,
    duplicates: Duplicates,
    /// The rows of the columns whose key or path has no text, in order.
    pub(super) errors: Vec<(usize, Error)>,
    /// The text columns that are produced, in order.
    pub(super) texts: Vec<(ElementColumn, StringBuilder)>,
    pub(super) indexes: Option<Int64Builder>,
    pub(super) paths: Option<PathColumns>,
}

struct Container {
    text: Range<usize>,
    /// The offset after the opening bracket or the last comma.
    next: usize,
    /// The index of the next element; `None` in an object.
    index: Option<i64>,
    path_length: usize,
    /// Why a key in its path has no text.
    path_error: Option<Error>,
    /// The position of the next member of an object.
    member: usize,
    /// The positions of the members that are skipped, because the last of duplicate keys wins.
    replaced: Vec<usize>,
}

impl JsonWalk {
    pub(super) fn new(options: &JsonOptions, outputs: &[ElementColumn]) -> Result<Self> {
        let texts = outputs.iter().filter(|output| {
            !matches!(output, ElementColumn::Seq | ElementColumn::Index | ElementColumn::ValuePath(_))
        });
        Ok(Self {
            options: options.clone(),
            start: parse_path("FLATTEN", &options.path)?,
            open: Vec::new(),
            path: options.path.clone(),
            key: String::new(),
            duplicates: Duplicates::default(),
            errors: Vec::new(),
            texts: texts.map(|output| (*output, StringBuilder::new())).collect(),
            indexes: outputs.contains(&ElementColumn::Index).then(Int64Builder::new),
            paths: options.value_paths.as_ref().map(|paths| PathColumns::new(paths, 0)),
        })
    }

    /// Starts on a value. The previous one must have been read to its end.
    pub(super) fn begin(&mut self, json: &str) {
        self.path.truncate(self.options.path.len());
        if let Some(value) = path_of(json, &self.start) {
            let start = value.as_ptr().addr() - json.as_ptr().addr();
            self.enter(json, start..start + value.len(), None);
        }
    }

    fn enter(&mut self, json: &str, text: Range<usize>, path_error: Option<Error>) {
        let index = match json.as_bytes().get(text.start) {
            Some(b'[') if self.options.arrays => Some(0),
            Some(b'{') if self.options.objects => None,
            _ => return,
        };
        let object = json.get(text.clone()).filter(|_| index.is_none());
        let replaced = object.map_or_else(Vec::new, |object| self.duplicates.replaced(object));
        let path_length = self.path.len();
        self.open.push(Container {
            next: text.start + 1,
            text,
            index,
            path_length,
            path_error,
            member: 0,
            replaced,
        });
    }

    /// Appends the next element to the columns and returns its size, or `None` after the last. `buffer` starts with `json`.
    pub(super) fn append_next(&mut self, json: &str, buffer: &[u8]) -> Option<usize> {
        let (key, value) = loop {
            match self.open.last_mut()?.advance(json, buffer, self.paths.as_mut()) {
                Some(element) => break element,
                None => self.open.pop(),
            };
        };
        let container = self.open.last_mut()?;
        let mut key_error = None;
        let key = key.map(|raw| {
            try_unescape(raw, &mut self.key).unwrap_or_else(|reason| {
                key_error = Some(Error::invalid(format!("invalid key '{raw:.100}' in FLATTEN: {reason}")));
                raw
            })
        });
        let path_error = key_error.as_ref().or(container.path_error.as_ref()).cloned();
        let mut bytes = self
            .options
            .value_paths
            .as_ref()
            .map_or(0, |paths| value.len() + paths.count() * size_of::<i32>());
        for (column, builder) in &mut self.texts {
            let (text, error) = match column {
                ElementColumn::Key => (key, &key_error),
                ElementColumn::Path => {
                    self.path.truncate(container.path_length);
                    push_step(&mut self.path, key, container.index.unwrap_or(0));
                    (Some(self.path.as_str()), &path_error)
                }
                ElementColumn::This => (json.get(container.text.clone()), &None),
                _ => (json.get(value.clone()), &None),
            };
            if let Some(error) = error {
                self.errors.push((builder.len(), error.clone()));
            }
            bytes += text.map_or(0, str::len);
            builder.append_option(text);
        }
        if let Some(indexes) = &mut self.indexes {
            indexes.append_option(container.index);
        }
        container.index = container.index.map(|index| index + 1);
        if self.options.recursive {
            self.enter(json, value, path_error);
        }
        Some(bytes)
    }

    /// Appends the key and the index of an array's element whose paths are already extracted.
    #[inline]
    pub(super) fn append_extracted(&mut self, index: u32) {
        self.texts.iter_mut().for_each(|(_, builder)| builder.append_null());
        self.indexes.iter_mut().for_each(|indexes| indexes.append_value(index.into()));
    }

    pub(super) fn append_nulls(&mut self) {
        self.texts.iter_mut().for_each(|(_, builder)| builder.append_null());
        self.indexes.iter_mut().for_each(Int64Builder::append_null);
        self.paths.iter_mut().for_each(PathColumns::append_null);
    }
}

impl Container {
    /// The still escaped key and the position of the next element, whose paths it appends.
    fn advance<'a>(
        &mut self,
        json: &'a str,
        buffer: &[u8],
        mut paths: Option<&mut PathColumns>,
    ) -> Option<(Option<&'a str>, Range<usize>)> {
        let bytes = json.as_bytes().get(..self.text.end)?;
        let (mut start, mut key) = (skip_space(bytes, self.next), None);
        while self.index.is_none() && key.is_none() {
            let end = skip_string(bytes, start);
            key = Some(json.get(start + 1..end - 1)?);
            start = skip_space(bytes, skip_space(bytes, end) + 1);
            if self.replaced.binary_search(&self.member).is_ok() {
                (start, key) = (skip_space(bytes, skip_space(bytes, skip_value(bytes, start)) + 1), None);
            }
            self.member += 1;
        }
        let scanned = paths
            .as_mut()
            .filter(|_| start < bytes.len())
            .and_then(|paths| paths.try_append(buffer, start..bytes.len()));
        let end = scanned.unwrap_or_else(|| skip_value(bytes, start));
        if let Some(paths) = paths.filter(|_| scanned.is_none() && start < end) {
            paths.append_text(json.get(start..end).unwrap_or_default());
        }
        self.next = skip_space(bytes, end) + 1;
        (start < end).then_some((key, start..end))
    }
}

/// Extends a path so that `get_path` accepts it.
fn push_step(path: &mut String, key: Option<&str>, index: i64) {
    match key {
        None => _ = write!(path, "[{index}]"),
        Some(key) if !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || c == '_') => {
            path.extend([if path.is_empty() { "" } else { "." }, key]);
        }
        Some(key) => {
            path.push_str("['");
            path.extend(
                key.chars().flat_map(|c| matches!(c, '\'' | '\\').then_some('\\').into_iter().chain([c])),
            );
            path.push_str("']");
        }
    }
}
