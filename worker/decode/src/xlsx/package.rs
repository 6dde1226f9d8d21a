//! Validates a workbook's ZIP package and estimates the memory needed to read it.
//!
//! Calamine has no memory limits and stops reading a part before its checksum. So each part is streamed here first, and calamine
//! gets an archive of only the parts that passed. Images, pivot caches and the like are dropped without being decompressed.

use std::fmt::Display;
use std::io::{BufReader, Cursor, Read};

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};
use zip::{ZipArchive, ZipWriter};

use super::signature::{require_zip, unsupported};
use crate::errors::cut;
use crate::limits::{DecompressLimits, TextLimits};

/// The root elements of the parts that cell values depend on.
const ROOTS: [&[u8]; 5] = [b"Relationships", b"workbook", b"sst", b"styleSheet", b"worksheet"];
/// The root element must start within this many bytes.
const MAX_PROLOG_BYTES: u64 = 64 << 10;
/// The limit for the XML of a cell, and for any other tag or text. Excel allows 32,767 characters in a cell.
const MAX_CELL_BYTES: u64 = 4 << 20;
const MAX_NAME_BYTES: usize = 256;
const MAX_DEPTH: usize = 64;
const MAX_PARTS: usize = 20_000;
/// Calamine's memory for a shared string or a merged range, and for any other list entry, apart from their text.
const SMALL_ENTRY_BYTES: u64 = 48;
const LARGE_ENTRY_BYTES: u64 = 512;

/// Limits on what one workbook may require.
#[derive(Debug, Clone, Copy)]
pub struct WorkbookLimits {
    /// For the file, its shared strings and its styles together.
    pub memory_bytes: u64,
    /// Applies to the XML, and again to the text of the rows.
    pub decompress: DecompressLimits,
    pub text: TextLimits,
}

impl WorkbookLimits {
    /// Checks an amount of memory.
    ///
    /// # Errors
    /// Resource exhausted if it exceeds the limit.
    pub fn check_memory(&self, bytes: u64) -> Result<()> {
        if bytes <= self.memory_bytes {
            return Ok(());
        }
        Err(Error::exhausted(format!(
            "the workbook with its shared strings and styles needs more than {} bytes of memory (a quarter of \
             memory_budget)",
            self.memory_bytes
        ))
        .hint("raise the worker's memory_budget, or save the sheet as CSV"))
    }
}

/// A validated workbook.
#[derive(Debug)]
pub struct Package {
    pub(super) archive: Vec<u8>,
    pub(super) limits: WorkbookLimits,
    pub(super) file_bytes: u64,
    pub(super) has_merged_cells: bool,
    /// The workbook asks to be calculated when it is opened, as those of libraries that cannot calculate do.
    pub(super) awaits_calculation: bool,
    memory_bytes: u64,
}

impl Package {
    /// Validates a whole file.
    ///
    /// # Errors
    /// Bad data if it is damaged or is not a workbook. Resource exhausted if it exceeds a limit.
    pub fn new(file: &[u8], limits: WorkbookLimits) -> Result<Self> {
        let mut source = open_archive(file)?;
        let mut copy = ZipWriter::new(Cursor::new(Vec::with_capacity(file.len())));
        let (file_bytes, mut xml_bytes, mut usage) = (file.len() as u64, 0_u64, Usage::default());
        for index in 0..source.len() {
            let part = source.by_index(index).map_err(damaged)?;
            let name = String::from_utf8_lossy(part.name_raw()).into_owned();
            let (size, stored) = (part.size(), part.compressed_size());
            if !has_known_root(part) {
                check_unused(&name)?;
                continue;
            }
            xml_bytes = xml_bytes.saturating_add(size);
            limits.decompress.check("XLSX", file_bytes, xml_bytes)?;
            usage.bytes += stored.min(file_bytes);
            usage
                .add_part(source.by_index(index).map_err(damaged)?, size, &limits)
                .map_err(|e| e.context(format!("part '{}'", cut(&name))))?;
            copy.raw_copy_file(source.by_index_raw(index).map_err(damaged)?).map_err(damaged)?;
        }
        if usage.sheets == 0 {
            return Err(Error::bad_data("it is a ZIP archive or a document, but not an Excel workbook")
                .hint("if it contains workbooks, extract them first")
                .diagnosed(Code::CONTAINER_ERROR));
        }
        let archive = copy.finish().map_err(damaged)?.into_inner();
        let Usage { has_merged_cells, awaits_calculation, .. } = usage;
        Ok(Self {
            archive,
            limits,
            file_bytes,
            has_merged_cells,
            awaits_calculation,
            memory_bytes: usage.total(),
        })
    }

    /// The estimated memory that is held while a sheet is read.
    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }
}

pub(super) fn damaged(reason: impl Display) -> Error {
    Error::bad_data(format!("the workbook is damaged: {}", cut(&reason.to_string())))
}

fn open_archive(file: &[u8]) -> Result<ZipArchive<Cursor<&[u8]>>> {
    require_zip(file)?;
    // The directory takes several times its size in memory, so count its entries first.
    if memchr::memmem::find_iter(file, b"PK\x01\x02").nth(MAX_PARTS).is_some() {
        return Err(Error::exhausted(format!("the workbook has more than {MAX_PARTS} parts")));
    }
    ZipArchive::new(Cursor::new(file)).map_err(|_| {
        Error::bad_data("the workbook is truncated or damaged: its ZIP directory cannot be read")
    })
}

fn has_known_root(part: impl Read) -> bool {
    let mut reader = Reader::from_reader(BufReader::new(part.take(MAX_PROLOG_BYTES)));
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(root) | Event::Empty(root)) => {
                return ROOTS.iter().any(|known| *known == root.local_name().as_ref());
            }
            Ok(Event::Eof) | Err(_) => return false,
            Ok(_) => {}
        }
    }
}

/// Fails if the workbook cannot be read without a part. Without styles, for example, dates would load as numbers.
fn check_unused(name: &str) -> Result<()> {
    match name.to_ascii_lowercase().replace('\\', "/").as_str() {
        "xl/workbook.bin" => Err(unsupported("a binary Excel workbook (.xlsb)")),
        "content.xml" => Err(unsupported("an OpenDocument file (.ods)")),
        "xl/workbook.xml" | "xl/styles.xml" | "xl/sharedstrings.xml" => {
            Err(damaged(format_args!("part '{name}' cannot be read")))
        }
        _ => Ok(()),
    }
}

/// What calamine keeps in memory.
#[derive(Debug, Default)]
struct Usage {
    bytes: u64,
    /// Each style has its own copy of a font and of a number format.
    styles: u64,
    largest_font_or_format: u64,
    /// Each sheet has its own copy of a path.
    sheets: u64,
    largest_relationship: u64,
    has_merged_cells: bool,
    awaits_calculation: bool,
}

impl Usage {
    fn total(&self) -> u64 {
        self.bytes + 2 * (self.styles * self.largest_font_or_format + self.sheets * self.largest_relationship)
    }

    /// Reads a part to its end, which also verifies its checksum.
    fn add_part(&mut self, part: impl Read, declared_bytes: u64, limits: &WorkbookLimits) -> Result<()> {
        let mut reader = Reader::from_reader(BufReader::with_capacity(64 << 10, part).take(MAX_CELL_BYTES));
        let (mut buffer, mut starts, mut open_cells) = (Vec::new(), Vec::new(), 0);
        loop {
            buffer.clear();
            if open_cells == 0 {
                reader.get_mut().set_limit(MAX_CELL_BYTES);
            }
            let start = reader.buffer_position();
            let event = reader.read_event_into(&mut buffer);
            let end = reader.buffer_position();
            if reader.get_ref().limit() == 0 {
                return Err(Error::exhausted(format!("a cell or tag is larger than {MAX_CELL_BYTES} bytes")));
            }
            if end > declared_bytes {
                return Err(damaged("the part is larger than its declared size"));
            }
            match event.map_err(damaged)? {
                Event::Start(tag) if starts.len() == MAX_DEPTH || tag.name().0.len() > MAX_NAME_BYTES => {
                    return Err(damaged("an element is nested too deeply, or its name is too long"));
                }
                Event::Start(tag) => {
                    self.awaits_calculation |= requests_calculation(&tag);
                    open_cells += usize::from(is_cell(tag.local_name().as_ref()));
                    starts.push(start);
                }
                Event::End(tag) => {
                    let name = tag.local_name();
                    open_cells -= usize::from(is_cell(name.as_ref()));
                    self.add_element(name.as_ref(), end - starts.pop().unwrap_or(start));
                }
                Event::Empty(tag) => {
                    self.awaits_calculation |= requests_calculation(&tag);
                    self.add_element(tag.local_name().as_ref(), end - start);
                }
                Event::Eof if starts.is_empty() => return Ok(()),
                Event::Eof => return Err(damaged("the XML is truncated")),
                _ => {}
            }
            limits.check_memory(self.total())?;
        }
    }

    fn add_element(&mut self, name: &[u8], bytes: u64) {
        match name {
            b"xf" => self.styles += 1,
            b"font" | b"numFmt" => self.largest_font_or_format = self.largest_font_or_format.max(bytes),
            b"sheet" => self.sheets += 1,
            b"Relationship" => self.largest_relationship = self.largest_relationship.max(bytes),
            b"mergeCell" => self.has_merged_cells = true,
            b"si" | b"fill" | b"border" | b"definedName" => {}
            _ => return,
        }
        let is_small = matches!(name, b"si" | b"mergeCell");
        self.bytes += bytes + if is_small { SMALL_ENTRY_BYTES } else { LARGE_ENTRY_BYTES };
    }
}

fn requests_calculation(tag: &BytesStart<'_>) -> bool {
    if !matches!(tag.local_name().as_ref(), b"calcPr") {
        return false;
    }
    let attribute = tag.try_get_attribute("fullCalcOnLoad").ok().flatten();
    attribute.is_some_and(|attribute| matches!(&*attribute.value, b"1" | b"true"))
}

/// Whether an element is a cell or a shared string.
fn is_cell(name: &[u8]) -> bool {
    matches!(name, b"c" | b"si")
}
