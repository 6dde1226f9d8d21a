//! Validates the structure of a footer before the library spends memory and stack on it.
//!
//! Takes the raw metadata (Thrift compact protocol) and returns bytes for the library, or a description of the problem. The
//! library allocates for as many items as a list claims and recurses as deep as the schema is nested, so damaged or malicious
//! bytes could abort the process. This module therefore walks every list to its end and limits the schema depth. The library
//! validates the values.
//!
//! Thrift-generated readers skip a field that has the wrong type, and some writers put custom fields under ids that the format
//! assigns to others. The library would misread such fields, so they are removed.

use std::borrow::Cow;
use std::ops::Range;

/// The maximum nesting depth of groups in a schema.
const MAX_DEPTH: usize = 100;
/// The maximum nesting depth of unknown structs.
const MAX_NESTING: usize = 32;
/// The minimum size of a struct in a list: one field and the stop byte.
const MIN_STRUCT: usize = 3;

/// Type codes of the compact protocol.
pub(super) mod kind {
    pub(in crate::parquet) const TRUE: u8 = 1;
    pub(in crate::parquet) const FALSE: u8 = 2;
    pub(in crate::parquet) const BYTE: u8 = 3;
    pub(in crate::parquet) const I16: u8 = 4;
    pub(in crate::parquet) const I32: u8 = 5;
    pub(in crate::parquet) const I64: u8 = 6;
    pub(in crate::parquet) const DOUBLE: u8 = 7;
    pub(in crate::parquet) const BINARY: u8 = 8;
    pub(in crate::parquet) const LIST: u8 = 9;
    pub(in crate::parquet) const SET: u8 = 10;
    pub(in crate::parquet) const MAP: u8 = 11;
    pub(in crate::parquet) const STRUCT: u8 = 12;
    pub(in crate::parquet) const UUID: u8 = 13;
}

/// The expected type of a field. The library reads known fields as this type, whatever type they declare.
#[derive(Debug, Clone, Copy)]
enum Shape {
    Bool,
    Byte,
    /// An integer of any width. All widths share one encoding.
    Integer,
    Double,
    Binary,
    List(&'static Shape),
    Struct(Fields),
    /// A schema element.
    Element,
    /// Column statistics.
    Statistics,
}

/// Known fields by id. Other fields are skipped.
type Fields = &'static [(i16, Shape)];

use Shape::{Binary, Bool, Byte, Double, Element, Integer, List, Statistics, Struct};

const FILE: Fields = &[
    (1, Integer),
    (2, List(&Element)),
    (3, Integer),
    (4, List(&Struct(ROW_GROUP))),
    (5, List(&Struct(KEY_VALUE))),
    (6, Binary),
    (7, List(&Struct(&[(1, Struct(&[]))]))),
    (8, Struct(&[(1, Struct(AES)), (2, Struct(AES))])),
    (9, Binary),
];
const SCHEMA_ELEMENT: Fields = &[
    (1, Integer),
    (2, Integer),
    (3, Integer),
    (4, Binary),
    (CHILDREN, Integer),
    (6, Integer),
    (7, Integer),
    (8, Integer),
    (9, Integer),
    (10, Struct(LOGICAL_TYPE)),
];
/// The id of the field that holds a schema element's number of children.
const CHILDREN: i16 = 5;
const LOGICAL_TYPE: Fields = &[
    (1, Struct(&[])),
    (2, Struct(&[])),
    (3, Struct(&[])),
    (4, Struct(&[])),
    (5, Struct(&[(1, Integer), (2, Integer)])),
    (6, Struct(&[])),
    (7, Struct(TIME)),
    (8, Struct(TIME)),
    (10, Struct(&[(1, Byte), (2, Bool)])),
    (11, Struct(&[])),
    (12, Struct(&[])),
    (13, Struct(&[])),
    (14, Struct(&[])),
    (15, Struct(&[])),
    (16, Struct(&[(1, Byte)])),
    (17, Struct(&[(1, Binary)])),
    (18, Struct(&[(1, Binary), (2, Integer)])),
];
const TIME: Fields = &[(1, Bool), (2, Struct(&[(1, Struct(&[])), (2, Struct(&[])), (3, Struct(&[]))]))];
const ROW_GROUP: Fields = &[
    (1, List(&Struct(COLUMN))),
    (2, Integer),
    (3, Integer),
    (4, List(&Struct(&[(1, Integer), (2, Bool), (3, Bool)]))),
    (5, Integer),
    (6, Integer),
    (7, Integer),
];
const COLUMN: Fields = &[
    (1, Binary),
    (2, Integer),
    (3, Struct(COLUMN_METADATA)),
    (4, Integer),
    (5, Integer),
    (6, Integer),
    (7, Integer),
    (8, Struct(&[(1, Struct(&[])), (2, Struct(&[(1, List(&Binary)), (2, Binary)]))])),
    (9, Binary),
];
const COLUMN_METADATA: Fields = &[
    (1, Integer),
    (2, List(&Integer)),
    (3, List(&Binary)),
    (4, Integer),
    (5, Integer),
    (6, Integer),
    (7, Integer),
    (8, List(&Struct(KEY_VALUE))),
    (9, Integer),
    (10, Integer),
    (11, Integer),
    (12, Statistics),
    (13, List(&Struct(&[(1, Integer), (2, Integer), (3, Integer)]))),
    (14, Integer),
    (15, Integer),
    (16, Struct(&[(1, Integer), (2, List(&Integer)), (3, List(&Integer))])),
    (17, Struct(&[(1, Struct(BOX)), (2, List(&Integer))])),
];
const OF_STATISTICS: Fields =
    &[(1, Binary), (2, Binary), (3, Integer), (4, Integer), (5, Binary), (6, Binary), (7, Bool), (8, Bool)];
const BOX: Fields =
    &[(1, Double), (2, Double), (3, Double), (4, Double), (5, Double), (6, Double), (7, Double), (8, Double)];
const KEY_VALUE: Fields = &[(1, Binary), (2, Binary)];
const AES: Fields = &[(1, Binary), (2, Binary), (3, Bool)];

impl Shape {
    fn is(self, kind: u8) -> bool {
        match self {
            Bool => matches!(kind, kind::TRUE | kind::FALSE),
            Byte => kind == kind::BYTE,
            Integer => matches!(kind, kind::I16 | kind::I32 | kind::I64),
            Double => kind == kind::DOUBLE,
            Binary => kind == kind::BINARY,
            List(_) => kind == kind::LIST,
            Struct(_) | Element | Statistics => kind == kind::STRUCT,
        }
    }
}

/// Walks the metadata and removes fields that have the wrong type.
///
/// # Errors
/// Describes what is wrong with the metadata.
pub(super) fn repair(metadata: &[u8]) -> Result<Cow<'_, [u8]>, &'static str> {
    repaired(metadata, true)
}

/// Like [`repair`], but also removes column statistics.
///
/// # Errors
/// Describes what is wrong with the metadata.
pub(super) fn without_statistics(metadata: &[u8]) -> Result<Cow<'_, [u8]>, &'static str> {
    repaired(metadata, false)
}

fn repaired(metadata: &[u8], with_statistics: bool) -> Result<Cow<'_, [u8]>, &'static str> {
    let mut walk = Walk::new(metadata);
    walk.with_statistics = with_statistics;
    walk.fields(FILE)?;
    if walk.edits.is_empty() {
        return Ok(Cow::Borrowed(metadata));
    }
    let mut patched = Vec::with_capacity(metadata.len());
    let mut copied = 0;
    for Edit { range, field } in walk.edits {
        patched.extend_from_slice(metadata.get(copied..range.start).ok_or(CUT_OFF)?);
        if let Some((id, kind)) = field {
            // Write the absolute field id instead of the delta from the previous field.
            patched.push(kind);
            let mut id = (i32::from(id) << 1 ^ i32::from(id) >> 15) as u32;
            while id >= 0x80 {
                patched.push(id as u8 | 0x80);
                id >>= 7;
            }
            patched.push(id as u8);
        }
        copied = range.end;
    }
    patched.extend_from_slice(metadata.get(copied..).ok_or(CUT_OFF)?);
    Ok(Cow::Owned(patched))
}

/// A change to the metadata.
struct Edit {
    /// The bytes to remove.
    range: Range<usize>,
    /// The field header that replaces them: its id and type.
    field: Option<(i16, u8)>,
}

pub(super) type Walked<T> = Result<T, &'static str>;

const CUT_OFF: &str = "it is truncated";

/// Reads the compact protocol.
pub(super) struct Walk<'a> {
    all: usize,
    rest: &'a [u8],
    edits: Vec<Edit>,
    /// Whether to keep column statistics.
    with_statistics: bool,
    /// The number of children still expected for each open schema group.
    open: Vec<i64>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { all: bytes.len(), rest: bytes, edits: Vec::new(), with_statistics: true, open: Vec::new() }
    }

    /// The number of bytes read.
    pub(super) fn position(&self) -> usize {
        self.all - self.rest.len()
    }

    /// The unread bytes.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads a string or binary value.
    pub(super) fn binary(&mut self) -> Walked<&'a [u8]> {
        let length = usize::try_from(self.varint()?).map_err(|_| CUT_OFF)?;
        let (value, rest) = self.rest.split_at_checked(length).ok_or(CUT_OFF)?;
        self.rest = rest;
        Ok(value)
    }

    /// Skips the value of a field.
    pub(super) fn skip_field(&mut self, kind: u8) -> Walked<()> {
        // A boolean's value is encoded in its type.
        if matches!(kind, kind::TRUE | kind::FALSE) { Ok(()) } else { self.unknown(kind, 0) }
    }

    pub(super) fn byte(&mut self) -> Walked<u8> {
        let (byte, rest) = self.rest.split_first().ok_or(CUT_OFF)?;
        self.rest = rest;
        Ok(*byte)
    }

    pub(super) fn skip(&mut self, bytes: u64) -> Walked<()> {
        let bytes = usize::try_from(bytes).map_err(|_| CUT_OFF)?;
        self.rest = self.rest.get(bytes..).ok_or(CUT_OFF)?;
        Ok(())
    }

    /// Reads an unsigned varint.
    pub(super) fn varint(&mut self) -> Walked<u64> {
        let mut value = 0u64;
        for place in 0..10 {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f).checked_shl(7 * place).unwrap_or(0);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("a varint is too long")
    }

    pub(super) fn zigzag(&mut self) -> Walked<i64> {
        let value = self.varint()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Returns the id and type of the next field, or `None` at the end of the struct.
    pub(super) fn field(&mut self, last: i16) -> Walked<Option<(i16, u8)>> {
        let head = self.byte()?;
        if head == 0 {
            return Ok(None);
        }
        let id = match head >> 4 {
            0 => i16::try_from(self.zigzag()?).map_err(|_| "a field id is out of range")?,
            step => last.checked_add(i16::from(step)).ok_or("a field id is out of range")?,
        };
        Ok(Some((id, head & 0x0f)))
    }

    /// Walks a struct and returns its [`CHILDREN`] field, if that is an integer.
    fn fields(&mut self, known: Fields) -> Walked<i64> {
        let mut last = 0;
        let mut children = 0;
        // Whether the previous field was removed.
        let mut gap = false;
        loop {
            let start = self.position();
            let Some((id, kind)) = self.field(last)? else { return Ok(children) };
            last = id;
            let shape = known.iter().find(|(known, _)| *known == id).map(|(_, shape)| *shape);
            if shape.is_some_and(|shape| !self.is(shape, kind)) {
                self.skip_field(kind)?;
                self.edits.push(Edit { range: start..self.position(), field: None });
                gap = true;
                continue;
            }
            if std::mem::take(&mut gap) {
                self.edits.push(Edit { range: start..self.position(), field: Some((id, kind)) });
            }
            match shape {
                // A boolean's value is encoded in its type.
                Some(Bool) => {}
                Some(Integer) if id == CHILDREN => children = self.zigzag()?,
                Some(shape) => self.known(shape)?,
                None => self.skip_field(kind)?,
            }
        }
    }

    /// Whether the next value has this shape and should be kept. For a list, this also checks the item type.
    fn is(&self, shape: Shape, kind: u8) -> bool {
        let stays = match (shape, self.rest.first()) {
            (List(item), Some(head)) => head >> 4 == 0 || item.is(head & 0x0f),
            (Statistics, _) => self.with_statistics,
            _ => true,
        };
        shape.is(kind) && stays
    }

    fn known(&mut self, shape: Shape) -> Walked<()> {
        match shape {
            Bool | Byte => self.byte().map(drop),
            Integer => self.varint().map(drop),
            Double => self.skip(8),
            Binary => self.binary().map(drop),
            List(item) => {
                let (_, size) = self.list()?;
                for _ in 0..size {
                    self.known(*item)?;
                }
                Ok(())
            }
            Struct(fields) => self.fields(fields).map(drop),
            Statistics => self.fields(OF_STATISTICS).map(drop),
            Element => {
                let children = self.fields(SCHEMA_ELEMENT)?;
                self.element(children)
            }
        }
    }

    /// Returns a list's item type and length.
    pub(super) fn list(&mut self) -> Walked<(u8, u64)> {
        let head = self.byte()?;
        let kind = head & 0x0f;
        let size = match head >> 4 {
            15 => self.varint()?,
            size => u64::from(size),
        };
        let least = if kind == kind::STRUCT { MIN_STRUCT } else { 1 };
        if size > (self.rest.len() / least) as u64 {
            return Err("a list claims more items than there are bytes");
        }
        Ok((kind, size))
    }

    /// Skips a value of unknown meaning.
    fn unknown(&mut self, kind: u8, depth: usize) -> Walked<()> {
        if depth > MAX_NESTING {
            return Err("it is nested too deeply");
        }
        match kind {
            kind::TRUE | kind::FALSE | kind::BYTE => self.byte().map(drop),
            kind::I16 | kind::I32 | kind::I64 => self.varint().map(drop),
            kind::DOUBLE => self.skip(8),
            kind::BINARY => self.binary().map(drop),
            kind::LIST | kind::SET => {
                let (kind, size) = self.list()?;
                for _ in 0..size {
                    self.unknown(kind, depth + 1)?;
                }
                Ok(())
            }
            kind::MAP => {
                let size = self.varint()?;
                if size == 0 {
                    return Ok(());
                }
                let kinds = self.byte()?;
                for _ in 0..size {
                    self.unknown(kinds >> 4, depth + 1)?;
                    self.unknown(kinds & 0x0f, depth + 1)?;
                }
                Ok(())
            }
            kind::STRUCT => {
                let mut last = 0;
                while let Some((id, kind)) = self.field(last)? {
                    last = id;
                    if !matches!(kind, kind::TRUE | kind::FALSE) {
                        self.unknown(kind, depth + 1)?;
                    }
                }
                Ok(())
            }
            kind::UUID => self.skip(16),
            _ => Err("it has a value of an unknown type"),
        }
    }

    /// Schema elements form a tree in pre-order.
    fn element(&mut self, children: i64) -> Walked<()> {
        if let Some(left) = self.open.last_mut() {
            *left -= 1;
        }
        if children > 0 {
            self.open.push(children);
        }
        while self.open.last().is_some_and(|left| *left <= 0) {
            self.open.pop();
        }
        if self.open.len() > MAX_DEPTH { Err("its schema is nested too deeply") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use ::parquet::arrow::ArrowWriter;
    use arrow::array::{ArrayRef, Int64Array, ListArray, RecordBatch, StringArray};
    use arrow::datatypes::Int32Type;

    use super::*;

    fn footer() -> Vec<u8> {
        let columns: Vec<(&str, ArrayRef)> = vec![
            ("a", Arc::new(Int64Array::from(vec![1, 2]))),
            ("b", Arc::new(StringArray::from(vec!["x", "y"]))),
            ("c", Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>([Some([Some(1)]), None]))),
        ];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let file = writer.into_inner().unwrap();
        let length = u32::from_le_bytes(file[file.len() - 8..file.len() - 4].try_into().unwrap());
        file[file.len() - 8 - length as usize..file.len() - 8].to_vec()
    }

    /// A schema of `groups` nested groups around one leaf.
    fn nested(groups: usize) -> Vec<u8> {
        let mut bytes = vec![0x29, 0xfc];
        let mut count = groups + 1;
        while count >= 0x80 {
            bytes.push(count as u8 | 0x80);
            count >>= 7;
        }
        bytes.push(count as u8);
        for _ in 0..groups {
            // A name and one child.
            bytes.extend([0x48, 1, b'g', 0x15, 2, 0]);
        }
        bytes.extend([0x48, 1, b'l', 0, 0]);
        bytes
    }

    fn check(metadata: &[u8]) -> Result<(), &'static str> {
        repair(metadata).map(drop)
    }

    #[test]
    fn what_a_writer_wrote_is_sound_and_every_part_of_it_is_cut_off() {
        let footer = footer();
        assert_eq!(repair(&footer), Ok(Cow::Borrowed(&footer[..])));
        for length in 0..footer.len() {
            assert!(check(&footer[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn lists_cannot_claim_more_than_there_is() {
        // Fields 2, 4, 9 and 10 as lists of 2^31 - 1 structs, including fields that should not be lists.
        for field in [0x29, 0x49, 0x99, 0xa9] {
            let claimed = [field, 0xfc, 0xff, 0xff, 0xff, 0xff, 0x07, 0, 0];
            assert_eq!(check(&claimed), Err("a list claims more items than there are bytes"));
        }
    }

    #[test]
    fn what_is_known_and_not_of_its_type_is_taken_out() {
        let repaired = |metadata: &[u8]| repair(metadata).map(Cow::into_owned);
        // The library would read field 5 as a list, whatever type it declares.
        assert_eq!(repaired(&[0x55, 2, 0]), Ok(vec![0]));
        // Field 2 is a list of one integer. Field 3 and field 6, a string, follow.
        assert_eq!(
            repaired(&[0x29, 0x15, 2, 0x16, 8, 0x38, 1, b'x', 0]),
            Ok(vec![6, 6, 8, 0x38, 1, b'x', 0])
        );
        // Field 15 is unknown.
        assert_eq!(repaired(&[0xf5, 2, 0]), Ok(vec![0xf5, 2, 0]));
        // The item type of an empty list is irrelevant.
        assert_eq!(repaired(&[0x59, 0, 0]), Ok(vec![0x59, 0, 0]));
    }

    #[test]
    fn statistics_can_be_left_out() {
        let footer = footer();
        let without = without_statistics(&footer).unwrap();
        let read =
            |bytes: &[u8]| ::parquet::file::metadata::ParquetMetaDataReader::decode_metadata(bytes).unwrap();
        assert!(read(&footer).row_group(0).column(0).statistics().is_some());
        let without = read(&without);
        let chunk = without.row_group(0).column(0);
        assert!(chunk.statistics().is_none() && chunk.num_values() == 2);
        assert_eq!(without.row_group(0).num_columns(), 3);
    }

    #[test]
    fn schemas_nest_so_deep_and_no_deeper() {
        assert_eq!(check(&nested(MAX_DEPTH)), Ok(()));
        assert_eq!(check(&nested(MAX_DEPTH + 1)), Err("its schema is nested too deeply"));
        // Structs nested deeper than in any real metadata.
        assert_eq!(check(&[0xac; 100]), Err("it is nested too deeply"));
    }
}
