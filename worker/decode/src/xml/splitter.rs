//! Splits an XML document into blocks of whole row elements.
//!
//! Buffers at most one block and one row or tag. Unbalanced tags fail the file, because the start of the next row is then
//! unknown. Several top-level elements are allowed, as in logs and concatenated documents.

use std::fmt::Display;
use std::sync::Arc;

use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use super::MAX_DEPTH;
use super::surroundings::Surroundings;
use super::tokens::{Token, first_token};
use crate::blocks::elements::lines;
use crate::blocks::{LARGEST_BLOCK, PIECE, TextBlock, last_line};
use crate::errors::cut;
use crate::findings::Findings;
use crate::limits::TextLimits;
use crate::parse::lossy_head;
use crate::text::splitter::{EachBlock, Splitter};

/// Tracks the open elements and recognizes rows.
#[derive(Debug, Default)]
struct Structure {
    row_tag: String,
    /// The names of the open elements, concatenated, and the start of each.
    names: Vec<u8>,
    starts: Vec<usize>,
    /// The number of elements around the open row.
    row_depth: Option<usize>,
    first_row: Option<Vec<u8>>,
    has_nested_elements: bool,
    /// Whether an element is named like `orders` for the ROW_TAG `order`, which shows that the tag is not mistyped.
    has_list: bool,
}

impl Structure {
    /// Consumes a token and returns whether it completes a row. An error leaves the state unchanged.
    fn step(&mut self, token: Token<'_>) -> Result<bool, String> {
        match token {
            Token::Start { name, is_empty, .. } => {
                self.open(name)?;
                Ok(is_empty && self.close())
            }
            Token::End(name) => match self.innermost() {
                Some(open) if open == name => Ok(self.close()),
                Some(open) => Err(format!("expected </{}>, found </{}>", shown(open), shown(name))),
                None => Err(format!("</{}> has no start tag", shown(name))),
            },
            Token::Text { is_blank: false } | Token::CData if self.starts.is_empty() => {
                Err("there is text outside the root element".to_owned())
            }
            _ => Ok(false),
        }
    }

    fn innermost(&self) -> Option<&[u8]> {
        self.starts.last().map(|start| &self.names[*start..])
    }

    fn open(&mut self, name: &[u8]) -> Result<(), String> {
        let depth = self.starts.len();
        if depth == MAX_DEPTH {
            return Err(format!("elements are nested more than {MAX_DEPTH} levels deep"));
        }
        if depth == 0 && name.eq_ignore_ascii_case(b"html") {
            return Err("the root element is that of an HTML page".to_owned());
        }
        if self.row_depth.is_none() && self.is_row(name) {
            let first = self.first_row.get_or_insert_with(|| name.to_vec());
            if self.row_tag.is_empty() && first != name {
                return Err(format!(
                    "the root contains both <{}> and <{}>, so ROW_TAG is required",
                    shown(first),
                    shown(name)
                ));
            }
            self.row_depth = Some(depth);
        }
        if self.first_row.is_none() {
            self.has_nested_elements |= depth > 0;
            self.has_list |=
                name.strip_suffix(b"s").is_some_and(|item| item.ends_with(self.row_tag.as_bytes()));
        }
        self.starts.push(self.names.len());
        self.names.extend_from_slice(name);
        Ok(())
    }

    fn close(&mut self) -> bool {
        self.names.truncate(self.starts.pop().unwrap_or_default());
        self.row_depth.take_if(|depth| *depth == self.starts.len()).is_some()
    }

    fn is_row(&self, name: &[u8]) -> bool {
        if self.row_tag.is_empty() {
            return self.starts.len() == 1;
        }
        let mut end = self.names.len();
        let parents =
            self.starts.iter().rev().map(|start| &self.names[*start..std::mem::replace(&mut end, *start)]);
        let mut path = std::iter::once(name).chain(parents);
        self.row_tag.rsplit('/').filter(|step| !step.is_empty()).all(|step| {
            matches!(path.next().and_then(|name| name.strip_suffix(step.as_bytes())), Some([] | [.., b':']))
        })
    }
}

fn shown(name: &[u8]) -> String {
    cut(&lossy_head(name)).into_owned()
}

#[derive(Debug, Default)]
pub(crate) struct XmlSplitter {
    limits: TextLimits,
    structure: Structure,
    buffer: Vec<u8>,
    /// The line of the buffer's first byte.
    line: u64,
    /// The offset of the next token.
    at: usize,
    /// The offset of the open row, or else of the next token.
    needed_from: usize,
    /// The size of the incomplete token at the last attempt. Waiting until it doubles keeps the time linear.
    incomplete: usize,
    rows: Vec<(u32, u32)>,
    input_bytes: u64,
    surroundings: Option<Surroundings>,
    /// Whether `surroundings` gets the current token.
    is_observed: bool,
}

impl XmlSplitter {
    pub(crate) fn new(format: &FileFormat, limits: TextLimits, findings: Option<Arc<Findings>>) -> Self {
        let structure = Structure { row_tag: format.row_tag.clone(), ..Structure::default() };
        Self { limits, structure, line: 1, surroundings: findings.map(Surroundings::new), ..Self::default() }
    }

    /// Consumes the complete tokens in the buffer.
    fn scan(&mut self) -> Result<()> {
        while let Some((token, length)) =
            first_token(&self.buffer[self.at..]).map_err(|reason| self.invalid(reason))?
        {
            let was_outside = self.structure.row_depth.is_none();
            let ends_row = self.structure.step(token).map_err(|reason| self.invalid(reason))?;
            if let Some(surroundings) = &mut self.surroundings {
                let starts_row = was_outside && (ends_row || self.structure.row_depth.is_some());
                if was_outside {
                    self.is_observed = !starts_row || surroundings.wants_row();
                }
                if self.is_observed {
                    surroundings.step(token, starts_row);
                }
            }
            self.at += length;
            if ends_row {
                self.rows.push((self.needed_from as u32, self.at as u32));
            }
            if self.structure.row_depth.is_none() {
                self.needed_from = self.at;
            }
        }
        self.incomplete = self.buffer.len() - self.at;
        Ok(())
    }

    fn invalid(&self, reason: impl Display) -> Error {
        let at = self.buffer.len() - self.buffer[self.at..].trim_ascii_start().len();
        Error::bad_data(format!(
            "cannot read the XML at line {}: {reason}",
            self.line + lines(&self.buffer[..at])
        ))
    }

    fn is_over_limit(&self) -> bool {
        self.buffer.len() - self.needed_from > self.limits.record_bytes()
    }

    fn check_end(&self) -> Result<()> {
        let Structure { row_tag, first_row, has_nested_elements, has_list, .. } = &self.structure;
        match self.structure.innermost() {
            _ if self.incomplete > 0 => {
                Err(self.invalid("the file ends inside a tag, comment or CDATA section"))
            }
            Some(open) => Err(self.invalid(format!("the file ends before </{}>", shown(open)))),
            None if first_row.is_none() && *has_nested_elements && !has_list => {
                Err(Error::bad_data(format!("no element matches ROW_TAG '{row_tag}'")))
            }
            None => Ok(()),
        }
    }

    /// Emits the text that is no longer needed, with its rows.
    fn emit(&mut self, each: &mut EachBlock<'_>) -> Result<()> {
        if self.needed_from == 0 && self.input_bytes == 0 {
            return Ok(());
        }
        let rest = self.buffer.split_off(self.needed_from);
        let bytes = std::mem::replace(&mut self.buffer, rest);
        self.at -= std::mem::take(&mut self.needed_from);
        let first_line = self.line;
        self.line += lines(&bytes);
        each(TextBlock {
            first_line,
            last_line: last_line(self.line, &bytes, b'\n'),
            bytes: bytes.into(),
            input_bytes: std::mem::take(&mut self.input_bytes),
            elements: Some(std::mem::take(&mut self.rows)),
            header: None,
        })
    }
}

impl Splitter for XmlSplitter {
    fn count_input(&mut self, bytes: u64) {
        self.input_bytes += bytes;
    }

    fn push(&mut self, text: &[u8], each: &mut EachBlock<'_>) -> Result<()> {
        for piece in text.chunks(PIECE) {
            self.buffer.extend_from_slice(piece);
            if self.buffer.len() - self.at >= 2 * self.incomplete || self.is_over_limit() {
                self.scan()?;
            }
            if self.is_over_limit() {
                return Err(Error::exhausted(format!(
                    "the element that starts on line {} is larger than {} bytes (limit max_record_bytes)",
                    self.line + lines(&self.buffer[..self.needed_from]),
                    self.limits.record_bytes()
                ))
                .hint("check that ROW_TAG names the element of a single row"));
            }
            if self.needed_from >= self.limits.block_bytes.clamp(1, LARGEST_BLOCK) {
                self.emit(each)?;
            }
        }
        Ok(())
    }

    fn finish(&mut self, each: &mut EachBlock<'_>) -> Result<()> {
        let end = self.scan().and_then(|()| self.check_end());
        self.surroundings.iter().for_each(Surroundings::report);
        self.emit(each).and(end)
    }

    fn rescue(&mut self, each: &mut EachBlock<'_>) -> Result<()> {
        // The caller reports the first error.
        let _ = self.scan();
        self.emit(each)
    }
}
