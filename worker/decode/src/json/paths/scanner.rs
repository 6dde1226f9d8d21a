//! Validates a JSON value and locates the nodes of a [`PathSet`] in it.
//!
//! Objects at the same path usually repeat their names, order and spacing. So the text before each member's value is first
//! compared with the text that the last object had there, and is parsed only if it differs.

use std::ops::Range;
use std::sync::Arc;

use wide::u8x16;

use super::{Flattened, Node, PathSet};
use crate::json::scan::{find_container_end, skip_space, skip_string, skip_value};
use crate::json::unescape::unescape;
use crate::variant::MAX_NESTING;

/// The longest text that is predicted.
const GAP_BYTES: usize = 32;
/// The most that is read at once.
const PADDING_BYTES: usize = 64;
/// The number of members that are predicted for each node.
const MAX_GAPS: usize = 512;
/// Values on no path are predicted too. They share this many extra nodes, which have no steps.
const SKIP_NODES: usize = 64;
/// An array that needs more locations than this, or more than one for every four bytes, is left as text. That bounds memory.
const MAX_ELEMENT_LOCATIONS: usize = 1 << 16;

/// The start and end of a value. The default stands for a missing one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Location(u32, u32);

impl Location {
    #[inline(always)]
    pub(crate) fn range(self) -> Option<Range<usize>> {
        (self.1 > 0).then_some(self.0 as usize..self.1 as usize)
    }
}

/// What follows a [`Gap`].
#[derive(Debug, Clone, Copy)]
enum Next {
    Node(u32),
    SkippedValue,
    EndOfObject,
}

/// The text between two values of an object: a brace or comma, a name, a colon and whitespace.
#[derive(Debug, Clone, Copy)]
struct Gap {
    /// Starts with the text.
    bytes: [u8; GAP_BYTES],
    len: u32,
    next: Next,
}

impl Gap {
    #[inline(always)]
    fn is_at(&self, bytes: &[u8], at: usize) -> bool {
        let Some(found) = bytes.get(at..at + GAP_BYTES) else { return false };
        let (found, known) = (found.as_chunks().0, self.bytes.as_chunks().0);
        let same =
            |half: usize| u8x16::from_array(found[half]).simd_eq(u8x16::from_array(known[half])).to_bitmask();
        same(0).trailing_ones() >= self.len || (same(0) | same(1) << 16).trailing_ones() >= self.len
    }
}

#[derive(Debug)]
pub(crate) struct PathScanner {
    set: Arc<PathSet>,
    /// For each node, those of the last object.
    gaps: Vec<Vec<Gap>>,
    name: Vec<u8>,
    max_nesting: usize,
    validates_all: bool,
    /// The locations of each element of the flattened arrays since the caller cleared them. A document has its range of these
    /// in place of the location of [`Flattened::first_node`].
    pub(crate) elements: Vec<Location>,
}

impl PathScanner {
    pub(crate) fn new(set: &Arc<PathSet>, max_nesting: usize) -> Self {
        let (gaps, max_nesting) =
            (vec![Vec::new(); set.nodes.len() + SKIP_NODES], max_nesting.min(MAX_NESTING));
        Self {
            set: Arc::clone(set),
            gaps,
            name: Vec::new(),
            max_nesting,
            validates_all: true,
            elements: Vec::new(),
        }
    }

    /// A VARIANT is valid already, so this scanner only looks for the end of the arrays and objects that no path enters.
    pub(crate) fn for_variants(set: &Arc<PathSet>) -> Self {
        Self { validates_all: false, ..Self::new(set, MAX_NESTING) }
    }

    /// The number of locations for each document.
    pub(crate) fn width(&self) -> usize {
        self.set.nodes.len()
    }

    /// Returns the end of the value at the start of `within`. `locations` must all be missing.
    ///
    /// Returns `None` if the value is invalid or nested too deeply, or if a requested name is repeated or ambiguous.
    #[inline]
    pub(crate) fn scan(
        &mut self,
        buffer: &[u8],
        within: Range<usize>,
        locations: &mut [Location],
    ) -> Option<usize> {
        // The bytes after the value only let its end be read in whole words.
        let bytes = &buffer[..buffer.len().min(within.end + PADDING_BYTES)];
        let mut walk = Walk {
            nodes: &self.set.nodes,
            gaps: &mut self.gaps,
            name: &mut self.name,
            locations,
            validates_all: self.validates_all,
            flattened: self.set.flattened.as_ref(),
            elements: &mut self.elements,
        };
        walk.value(bytes, within.start, 0, self.max_nesting).filter(|end| *end <= within.end)
    }
}

/// Its methods take the start of a value and the nesting that is still allowed, and return the end of the value.
struct Walk<'a> {
    nodes: &'a [Node],
    gaps: &'a mut [Vec<Gap>],
    name: &'a mut Vec<u8>,
    locations: &'a mut [Location],
    validates_all: bool,
    flattened: Option<&'a Flattened>,
    elements: &'a mut Vec<Location>,
}

impl Walk<'_> {
    #[inline(always)]
    fn value(&mut self, bytes: &[u8], at: usize, node: usize, nesting: usize) -> Option<usize> {
        let end = self.read(bytes, at, node, nesting)?;
        let earlier = std::mem::replace(&mut self.locations[node], Location(at as u32, end as u32));
        earlier.range().is_none().then_some(end)
    }

    #[inline(always)]
    fn read(&mut self, bytes: &[u8], at: usize, node: usize, nesting: usize) -> Option<usize> {
        match bytes.get(at)? {
            b'{' => self.object(bytes, at, node, nesting.checked_sub(1)?),
            b'[' => self.array(bytes, at, node, nesting.checked_sub(1)?),
            _ => Some(skip_value(bytes, at, 0).ok()?.0),
        }
    }

    /// A collision only causes wrong predictions.
    #[inline(always)]
    fn skip_node(&self, parent: usize, position: usize) -> usize {
        self.nodes.len() + (parent * 21 + position) % SKIP_NODES
    }

    fn object(&mut self, bytes: &[u8], mut at: usize, node: usize, nesting: usize) -> Option<usize> {
        if !self.validates_all && self.nodes.get(node).is_none_or(|node| node.members.is_empty()) {
            return find_container_end(bytes, at + 1);
        }
        let mut position = 0;
        loop {
            let (end, next) = match self.gaps[node].get(position) {
                Some(gap) if gap.is_at(bytes, at) => (at + gap.len as usize, gap.next),
                _ => self.learn_gap(bytes, at, node, position)?,
            };
            // The prediction may cover only some of the whitespace.
            let start =
                if bytes.get(end).is_some_and(|byte| *byte > b' ') { end } else { skip_space(bytes, end) };
            at = match next {
                Next::Node(child) => self.value(bytes, start, child as usize, nesting)?,
                Next::SkippedValue => self.read(bytes, start, self.skip_node(node, position), nesting)?,
                Next::EndOfObject => return Some(end),
            };
            position += 1;
        }
    }

    fn array(&mut self, bytes: &[u8], start: usize, node: usize, nesting: usize) -> Option<usize> {
        let mut wanted = self.nodes.get(node).map_or(&[][..], |node| &node.elements).iter().peekable();
        let (mut at, mut index) = (skip_space(bytes, start + 1), 0);
        if *bytes.get(at)? == b']' {
            return Some(at + 1);
        }
        let mut element_node =
            self.flattened.filter(|array| array.node == node).map(|array| array.first_node);
        let first = self.elements.len();
        loop {
            if !self.validates_all && element_node.is_none() && wanted.peek().is_none() {
                return find_container_end(bytes, at);
            }
            let child = wanted.next_if(|(wanted, _)| *wanted == index).map(|(_, child)| *child);
            let end = match child.or(element_node) {
                Some(child) => self.value(bytes, at, child, nesting)?,
                None => self.read(bytes, at, self.skip_node(node, 0), nesting)?,
            };
            if let Some(root) = element_node {
                self.elements.extend(self.locations[root..].iter_mut().map(std::mem::take));
                if self.elements.len() - first > MAX_ELEMENT_LOCATIONS.min((end - start) / 4) {
                    self.elements.truncate(first);
                    element_node = None;
                }
            }
            at = skip_space(bytes, end);
            match bytes.get(at)? {
                b',' => (at, index) = (skip_space(bytes, at + 1), index + 1),
                b']' => break,
                _ => return None,
            }
        }
        if let Some(root) = element_node {
            self.locations[root] = Location(first as u32, self.elements.len() as u32);
        }
        Some(at + 1)
    }

    #[inline(never)]
    fn learn_gap(&mut self, bytes: &[u8], at: usize, node: usize, position: usize) -> Option<(usize, Next)> {
        let (end, next) = self.parse_gap(bytes, at, node, position == 0)?;
        if let Some(text) = bytes[at..].first_chunk() {
            let (gap, gaps) = (Gap { bytes: *text, len: (end - at) as u32, next }, &mut self.gaps[node]);
            if position < gaps.len() {
                gaps[position] = gap;
            } else if position == gaps.len() && position < MAX_GAPS {
                gaps.push(gap);
            }
        }
        Some((end, next))
    }

    fn parse_gap(&mut self, bytes: &[u8], at: usize, node: usize, is_first: bool) -> Option<(usize, Next)> {
        let at = skip_space(bytes, at + usize::from(is_first));
        let quote = match bytes.get(at)? {
            b'}' => return Some((at + 1, Next::EndOfObject)),
            _ if is_first => at,
            b',' => skip_space(bytes, at + 1),
            _ => return None,
        };
        bytes.get(quote).filter(|byte| **byte == b'"')?;
        let (end, has_escapes) = skip_string(bytes, quote + 1).ok()?;
        let (name, colon) = (&bytes[quote + 1..end - 1], skip_space(bytes, end));
        bytes.get(colon).filter(|byte| **byte == b':')?;
        let member = |name: &[u8]| self.nodes.get(node)?.member(name);
        let mut child = member(name);
        if has_escapes {
            // A path also matches a name as it is written, so this member could belong to two nodes.
            if child.is_some() {
                return None;
            }
            self.name.clear();
            unescape(name, self.name).ok()?;
            child = member(self.name);
        }
        Some((
            skip_space(bytes, colon + 1),
            child.map_or(Next::SkippedValue, |child| Next::Node(child as u32)),
        ))
    }
}
