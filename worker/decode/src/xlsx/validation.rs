//! Validates a workbook's ZIP package and estimates the memory needed to read it.
//!
//! Calamine has no memory limits and stops reading a part before its checksum. So each part is streamed here first, and calamine
//! gets an archive of only the parts that passed. Images, pivot caches and the like are dropped without being decompressed.

use std::io::{BufReader, BufWriter, Cursor, Read, Write};

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

use super::legacy;
use super::number_formats::{copy_without_units, defines_number_with_unit};
use super::package::{Package, WorkbookLimits, damaged, damaged_xml};
use super::plain::{self, PlainParts, SheetSurvey};
use super::signature::{is_compound_file, refuse_other_spreadsheet, require_zip, unsupported};
use crate::errors::cut;

/// The root elements of the parts that cell values depend on.
const ROOTS: [&str; 5] = ["Relationships", "workbook", "sst", "styleSheet", "worksheet"];
/// The root element must start within this many bytes.
const MAX_PROLOG_BYTES: u64 = 64 << 10;
/// The limit for the XML of a cell, and for any other tag or text. Excel allows 32,767 characters in a cell.
const MAX_CELL_BYTES: u64 = 4 << 20;
const MAX_NAME_BYTES: usize = 256;
const MAX_DEPTH: usize = 64;
const MAX_PARTS: usize = 20_000;
/// The limit for the XML of all plain sheets without their rows.
const MAX_SKELETON_BYTES: usize = 4 << 20;
/// Calamine's memory for a shared string or a merged range, and for any other list entry, apart from their text.
const SMALL_ENTRY_BYTES: u64 = 48;
const LARGE_ENTRY_BYTES: u64 = 512;

/// What validation has found in a workbook. With it, the same file can be opened again without being parsed.
#[derive(Debug)]
pub struct Validation {
    /// The indexes of the parts that cell values depend on.
    parts: Vec<(usize, Part)>,
    usage: Usage,
    limits: WorkbookLimits,
}

#[derive(Debug)]
enum Part {
    ForCalamine,
    /// Calamine gets it after [`copy_without_units`].
    StylesWithUnits,
    PlainSheet(SheetSurvey),
    /// With their number.
    PlainStrings(usize),
}

impl Validation {
    /// # Errors
    /// As [`Package::new`].
    pub fn of(file: &[u8], limits: WorkbookLimits) -> Result<Self> {
        refuse_other_spreadsheet(file)?;
        if is_compound_file(file) {
            // Its check is quick, and is part of opening it.
            return Ok(Self { parts: Vec::new(), usage: Usage::default(), limits });
        }
        Self::as_plain(file, limits).map_or_else(|| Self::by_library(file, limits), Ok)
    }

    pub(super) fn by_library(file: &[u8], limits: WorkbookLimits) -> Result<Self> {
        Self::with_parts(file, limits, |found, usage| {
            usage.add_part(found.content, found.size, &limits).map(|()| Part::ForCalamine)
        })
    }

    /// Returns `None` unless the workbook is plain and valid.
    fn as_plain(file: &[u8], limits: WorkbookLimits) -> Option<Self> {
        let (mut plain_parts, mut skeleton_bytes, mut has_usual_paths) = (0, 0, false);
        let validation = Self::with_parts(file, limits, |FoundPart { name, root, size, content }, usage| {
            has_usual_paths |= name == "xl/workbook.xml";
            let part = match root {
                "worksheet" => {
                    let sheet = plain::survey_sheet(Declared { content, remaining: size }, plain_parts);
                    skeleton_bytes += sheet.as_ref().map_or(0, |sheet| sheet.skeleton.len());
                    let sheet =
                        sheet.filter(|_| skeleton_bytes <= MAX_SKELETON_BYTES).ok_or_else(not_plain)?;
                    usage.add_part(sheet.skeleton.as_bytes(), u64::MAX, &limits)?;
                    Part::PlainSheet(sheet)
                }
                "sst" if name == "xl/sharedStrings.xml" => {
                    let mut count = 0;
                    let add = |text: &str| {
                        count += 1;
                        usage.add_element("si", ("<si><t></t></si>".len() + text.len()) as u64);
                        limits.check_memory(usage.total()).ok()
                    };
                    plain::read_strings(Declared { content, remaining: size }, add).ok_or_else(not_plain)?;
                    Part::PlainStrings(count)
                }
                "sst" => return Err(not_plain()),
                _ => return usage.add_part(content, size, &limits).map(|()| Part::ForCalamine),
            };
            plain_parts += 1;
            Ok(part)
        });
        let validation = validation.ok().filter(|_| has_usual_paths)?;
        let (mut needed, mut present) = (0, 0);
        for (_, part) in &validation.parts {
            match part {
                Part::ForCalamine | Part::StylesWithUnits => {}
                Part::PlainSheet(sheet) => needed = sheet.strings.max(needed),
                Part::PlainStrings(count) => present = *count,
            }
        }
        (needed <= present).then_some(validation)
    }

    fn with_parts(
        file: &[u8],
        limits: WorkbookLimits,
        mut validate: impl FnMut(FoundPart<'_>, &mut Usage) -> Result<Part>,
    ) -> Result<Self> {
        let mut source = open_archive(file)?;
        let (file_bytes, mut xml_bytes, mut usage) = (file.len() as u64, 0_u64, Usage::default());
        let mut parts = Vec::new();
        for index in 0..source.len() {
            let part = source.by_index(index).map_err(damaged)?;
            let name = String::from_utf8_lossy(part.name_raw()).into_owned();
            let (size, stored) = (part.size(), part.compressed_size());
            let Some(root) = known_root(part) else {
                check_unused(&name)?;
                continue;
            };
            xml_bytes = xml_bytes.saturating_add(size);
            limits.decompress.check("XLSX", file_bytes, xml_bytes)?;
            usage.bytes += stored.min(file_bytes);
            let content = &mut source.by_index(index).map_err(damaged)?;
            let part = validate(FoundPart { name: &name, root, size, content }, &mut usage);
            let part = part.map_err(|e| e.context(format!("part '{}'", cut(&name))))?;
            let has_units = root == "styleSheet" && usage.has_number_with_unit;
            parts.push((index, if has_units { Part::StylesWithUnits } else { part }));
        }
        if usage.sheets == 0 {
            return Err(Error::bad_data("it is a ZIP archive or a document, but not an Excel workbook")
                .hint("if it contains workbooks, extract them first")
                .diagnosed(Code::CONTAINER_ERROR));
        }
        Ok(Self { parts, usage, limits })
    }

    /// Opens the `file` that was validated.
    ///
    /// # Errors
    /// Bad data if its parts cannot be copied.
    pub fn open(&self, file: &[u8]) -> Result<Package> {
        let mut package = self.open_for_detection(file, None)?;
        package.plain.iter_mut().for_each(|plain| plain.middles.fill(None));
        Ok(package)
    }

    /// Like [`Self::open`], but may omit rows that the detection of the options not set in `asked` does not need.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_for_detection(&self, file: &[u8], asked: Option<&FileFormat>) -> Result<Package> {
        if is_compound_file(file) {
            return legacy::open(file, self.limits);
        }
        let mut source = ZipArchive::new(Cursor::new(file)).map_err(damaged)?;
        let [mut copy, mut plain_copy] = [(); 2].map(|()| ZipWriter::new(Cursor::new(Vec::new())));
        let mut plain = PlainParts::default();
        for (index, part) in &self.parts {
            let stored = source.by_index_raw(*index).map_err(damaged)?;
            match part {
                Part::ForCalamine => {
                    copy.raw_copy_file(stored).map_err(damaged)?;
                    continue;
                }
                Part::StylesWithUnits => {
                    let options =
                        SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
                    copy.start_file(String::from_utf8_lossy(stored.name_raw()), options).map_err(damaged)?;
                    drop(stored);
                    copy_without_units(source.by_index(*index).map_err(damaged)?, BufWriter::new(&mut copy))?;
                    continue;
                }
                Part::PlainSheet(sheet) => {
                    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
                    copy.start_file(String::from_utf8_lossy(stored.name_raw()), options).map_err(damaged)?;
                    copy.write_all(sheet.skeleton.as_bytes()).map_err(damaged)?;
                    plain.middles.push(sheet.middle.clone().filter(|_| plain::detects_by_ends(asked)));
                }
                Part::PlainStrings(_) => {
                    plain.strings = Some(plain.middles.len());
                    plain.middles.push(None);
                }
            }
            plain_copy.raw_copy_file(stored).map_err(damaged)?;
        }
        plain.archive = plain_copy.finish().map_err(damaged)?.into_inner();
        Ok(Package {
            archive: copy.finish().map_err(damaged)?.into_inner(),
            plain: Some(plain).filter(|plain| !plain.middles.is_empty()),
            legacy: None,
            limits: self.limits,
            file_bytes: file.len() as u64,
            has_merged_cells: self.usage.has_merged_cells,
            awaits_calculation: self.usage.awaits_calculation,
            memory_bytes: self.usage.total(),
        })
    }
}

/// A part that is to be validated.
struct FoundPart<'a> {
    name: &'a str,
    /// One of [`ROOTS`].
    root: &'static str,
    /// As the archive declares it.
    size: u64,
    content: &'a mut dyn Read,
}

/// Fails if a part is larger than its declared size.
struct Declared<'a> {
    content: &'a mut dyn Read,
    remaining: u64,
}

impl Read for Declared<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let length = self.content.read(buffer)?;
        self.remaining = self.remaining.checked_sub(length as u64).ok_or(std::io::ErrorKind::InvalidData)?;
        Ok(length)
    }
}

fn not_plain() -> Error {
    Error::not_supported("XML that is not plain")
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

fn known_root(part: impl Read) -> Option<&'static str> {
    let mut reader = Reader::from_reader(BufReader::new(part.take(MAX_PROLOG_BYTES)));
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(root) | Event::Empty(root)) => {
                return ROOTS.into_iter().find(|known| *known == root.local_name().into_inner());
            }
            Ok(Event::Eof) | Err(_) => return None,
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
    has_number_with_unit: bool,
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
            match event.map_err(damaged_xml)? {
                Event::Start(tag) if starts.len() == MAX_DEPTH || tag.name().0.len() > MAX_NAME_BYTES => {
                    return Err(damaged("an element is nested too deeply, or its name is too long"));
                }
                Event::Start(tag) => {
                    self.add_attributes(&tag);
                    open_cells += usize::from(is_cell(tag.local_name().into_inner()));
                    starts.push(start);
                }
                Event::End(tag) => {
                    let name = tag.local_name().into_inner();
                    open_cells -= usize::from(is_cell(name));
                    self.add_element(name, end - starts.pop().unwrap_or(start));
                }
                Event::Empty(tag) => {
                    self.add_attributes(&tag);
                    self.add_element(tag.local_name().into_inner(), end - start);
                }
                Event::Eof if starts.is_empty() => return Ok(()),
                Event::Eof => return Err(damaged("the XML is truncated")),
                _ => {}
            }
            limits.check_memory(self.total())?;
        }
    }

    fn add_attributes(&mut self, tag: &BytesStart<'_>) {
        self.awaits_calculation |= requests_calculation(tag);
        self.has_number_with_unit |= defines_number_with_unit(tag);
    }

    fn add_element(&mut self, name: &str, bytes: u64) {
        match name {
            "xf" => self.styles += 1,
            "font" | "numFmt" => self.largest_font_or_format = self.largest_font_or_format.max(bytes),
            "sheet" => self.sheets += 1,
            "Relationship" => self.largest_relationship = self.largest_relationship.max(bytes),
            "mergeCell" => self.has_merged_cells = true,
            "si" | "fill" | "border" | "definedName" => {}
            _ => return,
        }
        let is_small = matches!(name, "si" | "mergeCell");
        self.bytes += bytes + if is_small { SMALL_ENTRY_BYTES } else { LARGE_ENTRY_BYTES };
    }
}

fn requests_calculation(tag: &BytesStart<'_>) -> bool {
    if !matches!(tag.local_name().into_inner(), "calcPr") {
        return false;
    }
    let attribute = tag.try_get_attribute("fullCalcOnLoad").ok().flatten();
    attribute.is_some_and(|attribute| matches!(&*attribute.value, "1" | "true"))
}

/// Whether an element is a cell or a shared string.
fn is_cell(name: &str) -> bool {
    matches!(name, "c" | "si")
}
