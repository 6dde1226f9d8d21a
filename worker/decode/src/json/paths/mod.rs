//! Extracts the values at many paths in one pass over each JSON document.
//!
//! Returns a VARIANT column for each path, with the results of [`crate::variant::path_of`]. No document causes an error, so paths
//! can be extracted for rows that never need them.

mod columns;
mod scanner;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
pub use columns::PathColumns;
pub(crate) use scanner::{Location, PathScanner};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::variant::PathStep;

/// How values are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Form {
    AsWritten,
    /// As in `$1`: with sorted, unique keys and no whitespace.
    Sorted,
    /// For a FLATTEN that sorts only what it extracts from the elements.
    SortedUnlessArray,
    /// As after `try_parse_json`: canonical, and NULL if any part of the document is invalid. No name may contain a backslash.
    Parsed,
    /// For a path without steps: the document as a VARCHAR if it is invalid, and otherwise NULL.
    InvalidText,
}

impl Form {
    pub fn sql_type(self) -> SqlType {
        if self == Self::InvalidText { SqlType::String } else { SqlType::Variant }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path {
    pub steps: Vec<PathStep>,
    pub form: Form,
}

/// Paths merged into a tree.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct PathSet {
    /// Each with the node at which it ends.
    paths: Vec<(Path, usize)>,
    /// The first is the root.
    nodes: Vec<Node>,
    flattened: Option<Flattened>,
}

/// An array whose elements have their own paths extracted in the same pass.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
struct Flattened {
    /// The index of the array's path.
    path: usize,
    node: usize,
    elements: Arc<PathSet>,
    /// From here on, the nodes are those of `elements`.
    first_node: usize,
}

impl Flattened {
    fn item(&self) -> FieldRef {
        Arc::new(Field::new_struct("item", self.elements.fields(), true))
    }

    fn fields(&self) -> Fields {
        vec![Field::new("text", DataType::Utf8, true), Field::new_list("elements", self.item(), true)].into()
    }
}

/// The steps that continue from a value, each with its node. Both lists are sorted for binary search.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Hash)]
struct Node {
    members: Vec<(String, usize)>,
    elements: Vec<(usize, usize)>,
}

impl Node {
    /// Comparing lengths first rules out most names without reading them.
    fn search(&self, name: &[u8]) -> std::result::Result<usize, usize> {
        self.members.binary_search_by(|(known, _)| (known.len(), known.as_bytes()).cmp(&(name.len(), name)))
    }

    fn member(&self, name: &[u8]) -> Option<usize> {
        Some(self.members[self.search(name).ok()?].1)
    }

    /// Returns the node of a step, which is `unused` if the step is new.
    fn add(&mut self, step: &PathStep, unused: usize) -> usize {
        match step {
            PathStep::Field(name) => match self.search(name.as_bytes()) {
                Ok(at) => return self.members[at].1,
                Err(at) => self.members.insert(at, (name.clone(), unused)),
            },
            PathStep::Index(index) => match self.elements.binary_search_by_key(index, |(known, _)| *known) {
                Ok(at) => return self.elements[at].1,
                Err(at) => self.elements.insert(at, (*index, unused)),
            },
        }
        unused
    }
}

impl PathSet {
    pub fn new(paths: impl IntoIterator<Item = Path>) -> Arc<Self> {
        Self::with_elements(paths, None)
    }

    /// Also extracts paths from the elements at the path with [`Form::SortedUnlessArray`], unless another path indexes it.
    ///
    /// Its column is then a struct. Each row has either the text of the value, or a list with the paths of each element.
    pub fn with_elements(paths: impl IntoIterator<Item = Path>, elements: Option<Arc<Self>>) -> Arc<Self> {
        let mut set = Self { paths: Vec::new(), nodes: vec![Node::default()], flattened: None };
        for path in paths {
            let mut node = 0;
            for step in &path.steps {
                let unused = set.nodes.len();
                node = set.nodes[node].add(step, unused);
                set.nodes.extend((node == unused).then(Node::default));
            }
            set.paths.push((path, node));
        }
        let array = set.paths.iter().position(|(path, node)| {
            path.form == Form::SortedUnlessArray && set.nodes[*node].elements.is_empty()
        });
        if let Some((path, elements)) = array.zip(elements) {
            let first_node = set.nodes.len();
            set.nodes.extend(elements.nodes.iter().map(|node| Node {
                members:
                    node.members.iter().map(|(name, child)| (name.clone(), first_node + child)).collect(),
                elements: node.elements.iter().map(|(index, child)| (*index, first_node + child)).collect(),
            }));
            set.flattened = Some(Flattened { path, node: set.paths[path].1, elements, first_node });
        }
        Arc::new(set)
    }

    pub fn count(&self) -> usize {
        self.paths.len()
    }

    fn parses_text(&self) -> bool {
        self.paths.iter().any(|(path, _)| matches!(path.form, Form::Parsed | Form::InvalidText))
    }

    /// The location of one path in a scanned document.
    #[inline]
    pub(crate) fn location(&self, path: usize, locations: &[Location]) -> Location {
        locations[self.paths[path].1]
    }

    /// Whether a scanned document has any of the paths, even with the value `null`.
    pub(crate) fn has_any(&self, locations: &[Location]) -> bool {
        self.paths.iter().any(|(_, node)| locations[*node].range().is_some())
    }

    /// The fields of a struct that holds the extracted columns.
    pub fn fields(&self) -> Fields {
        let field = |index: usize| match &self.flattened {
            Some(array) if array.path == index => Field::new_struct(index.to_string(), array.fields(), true),
            _ => self.paths[index].0.form.sql_type().to_field(&index.to_string(), true),
        };
        (0..self.count()).map(field).collect()
    }

    /// Takes JSON documents, or the struct that a decoder returns for [`crate::spec::DecodeSpec::row_paths`].
    ///
    /// # Errors
    /// Internal for any other array.
    pub fn extract(self: &Arc<Self>, documents: &dyn Array) -> Result<Vec<ArrayRef>> {
        match (documents.as_struct_opt(), documents.as_string_opt()) {
            (Some(extracted), _) => Ok(extracted.columns().to_vec()),
            (_, Some(documents)) => self.scan(documents).finish(),
            _ => Err(Error::internal(format!("JSON documents have the type {}", documents.data_type()))),
        }
    }

    fn scan(self: &Arc<Self>, documents: &StringArray) -> PathColumns {
        let mut columns = PathColumns::new(self, documents.len());
        for (row, bounds) in documents.value_offsets().windows(2).enumerate() {
            if documents.is_null(row) {
                columns.append_null();
            } else {
                columns.append_padded(documents.value(row), &documents.value_data()[bounds[0] as usize..]);
            }
        }
        columns
    }
}
