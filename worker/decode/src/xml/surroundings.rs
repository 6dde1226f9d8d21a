//! Reports the data of a document that is outside its rows.
//!
//! Elements with the same path share a node, so memory does not depend on the size of the document.

use std::sync::Arc;

use super::tokens::{Token, as_str, data_attributes};
use crate::findings::{Finding, Findings};

const MAX_NODES: usize = 1000;
/// Per node.
const MAX_ATTRIBUTES: usize = 16;
/// The node above the root element.
const DOCUMENT: usize = 0;

#[derive(Debug, Default)]
struct Node {
    name: String,
    children: Vec<usize>,
    attributes: Vec<String>,
    occurrences: u64,
    has_text: bool,
    is_row: bool,
}

#[derive(Debug)]
pub(super) struct Surroundings {
    findings: Arc<Findings>,
    nodes: Vec<Node>,
    /// The nodes of the open elements, or `None` beyond [`MAX_NODES`].
    open: Vec<Option<usize>>,
}

impl Surroundings {
    pub(super) fn new(findings: Arc<Findings>) -> Self {
        Self { findings, nodes: vec![Node::default()], open: vec![Some(DOCUMENT)] }
    }

    /// Takes the tokens outside rows, and those of the first row of each parent.
    pub(super) fn step(&mut self, token: Token<'_>, starts_row: bool) {
        let parent = self.open.last().copied().flatten();
        match token {
            Token::Start { name, attributes, is_empty } => {
                let node = parent.and_then(|parent| self.child(parent, as_str(name)));
                if let Some(node) = node {
                    self.nodes[node].add(attributes, starts_row);
                }
                self.open.extend((!is_empty).then_some(node));
            }
            Token::End(_) => drop(self.open.pop()),
            Token::Text { is_blank: false } | Token::CData => {
                parent.into_iter().for_each(|parent| self.nodes[parent].has_text = true);
            }
            Token::Text { .. } | Token::Ignored => {}
        }
    }

    /// Whether a row that starts now would be the first at its path.
    pub(super) fn wants_row(&self) -> bool {
        let parent = self.open.last().copied().flatten();
        parent.is_some_and(|parent| !self.children(&self.nodes[parent]).any(|child| child.is_row))
    }

    fn child(&mut self, parent: usize, name: &str) -> Option<usize> {
        let known = self.nodes[parent].children.iter().copied().find(|child| self.nodes[*child].name == name);
        let new = self.nodes.len();
        if known.is_some() || new == MAX_NODES {
            return known;
        }
        self.nodes[parent].children.push(new);
        self.nodes.push(Node { name: name.to_owned(), ..Node::default() });
        Some(new)
    }

    fn children<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Node> {
        node.children.iter().map(|child| &self.nodes[*child])
    }

    fn fields<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a String> {
        node.attributes.iter().chain(self.children(node).map(|child| &child.name))
    }

    /// Tests a node and its descendants.
    fn any(&self, node: &Node, test: &dyn Fn(&Node) -> bool) -> bool {
        test(node) || self.children(node).any(|child| self.any(child, test))
    }

    pub(super) fn report(&self) {
        self.children(&self.nodes[DOCUMENT]).for_each(|root| self.report_parent(root, true));
    }

    fn report_parent(&self, parent: &Node, is_root: bool) {
        if parent.is_row {
            return;
        }
        // What occurs once describes the document. What repeats with the parent tells its rows from others.
        let of_values =
            if parent.occurrences > 1 && !is_root { Finding::ParentValues } else { Finding::Metadata };
        for attribute in &parent.attributes {
            let finding = if is_root { Finding::Metadata } else { Finding::ParentValues };
            self.findings.add(finding, &format!("{attribute} of <{}>", parent.name));
        }
        for child in self.children(parent) {
            if self.any(child, &|node| node.is_row) {
                self.report_parent(child, false);
            } else if self.any(child, &|node| node.has_text || !node.attributes.is_empty()) {
                let has_records = self.any(child, &|node| self.is_record(node, parent));
                self.findings.add(
                    if has_records { Finding::OtherElements } else { of_values },
                    &format!("<{}>", child.name),
                );
            }
        }
    }

    /// Whether an element with fields repeats within `parent`, or shares most of them with the rows.
    fn is_record(&self, node: &Node, parent: &Node) -> bool {
        let row = self.nodes.iter().find(|node| node.is_row);
        let is_shared = |field: &&String| row.is_some_and(|row| self.fields(row).any(|own| own == *field));
        let fields = self.fields(node).count();
        (fields > 0 && node.occurrences > parent.occurrences)
            || 2 * self.fields(node).filter(is_shared).count() > fields
    }
}

impl Node {
    fn add(&mut self, attributes: &[u8], is_row: bool) {
        self.occurrences += 1;
        self.is_row |= is_row;
        for (name, _) in data_attributes(attributes).map_while(Result::ok) {
            if self.attributes.len() < MAX_ATTRIBUTES && self.attributes.iter().all(|known| known != name) {
                self.attributes.push(name.to_owned());
            }
        }
    }
}
