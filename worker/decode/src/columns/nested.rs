//! Builders for composite columns (VECTOR, ARRAY, TUPLE, MAP) from JSON text. Text that is not JSON may be a Databend-style
//! literal ([`crate::variant::literal`]) or a PostgreSQL array.
//!
//! Every push appends exactly one entry, so the children stay aligned after an invalid element. The list or map keeps the
//! elements read so far under a NULL, and the row is dropped later.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, FixedSizeListArray, Float32Array, ListArray, MapArray, NullBufferBuilder, StructArray,
};
use arrow::buffer::{OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{DataType, Field, Fields};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::{Builder, Capacity, Marks, ValueRules, builder};
use crate::cells::{Cell, Cells};
use crate::csv::cells::CsvCells;
use crate::findings::{Finding, Presence};
use crate::json::floats::is_float_word;
use crate::json::scan::{for_each_element, for_each_entry};
use crate::json::text::JsonText;
use crate::json::unescape::unescape;
use crate::ndjson::cells::JsonCells;
use crate::parse::lossless::{CHANGED, float_keeps};
use crate::parse::number::parse_float;
use crate::parse::{Reason, WRONG_SIZE};

/// A builder that takes one JSON value at a time.
trait JsonBuilder: Builder {
    fn max_nesting(&self) -> usize;

    fn ty(&self) -> &SqlType;
}

/// Appends a run of fields to a composite column.
fn append<C: Cells>(column: &mut impl JsonBuilder, cells: &C, marks: &mut Marks<'_>) {
    let (mut scratch, mut converter) = (Vec::new(), JsonText::default());
    for row in 0..cells.rows() {
        match cells.json(row, &mut scratch) {
            Cell::Text(text) => {
                match converter.convert(text, C::JSON_IS_VALID, column.ty(), column.max_nesting()) {
                    Ok(json) => {
                        if let Err(reason) = column.push_json(json) {
                            marks.bad(row, text, reason);
                        }
                        continue;
                    }
                    Err(Some(reason)) => marks.bad(row, text, reason),
                    Err(None) => marks.bad_text(row, text),
                }
            }
            Cell::Null => marks.null(row),
            Cell::Default => marks.default(row),
            Cell::Bad(text, reason) => marks.bad(row, text, reason),
        }
        column.push_null();
    }
}

macro_rules! appends {
    ($column:ty) => {
        fn append_csv(&mut self, cells: &CsvCells<'_>, marks: &mut Marks<'_>) {
            append(self, cells, marks);
        }

        fn append_json(&mut self, cells: &JsonCells<'_>, marks: &mut Marks<'_>) {
            append(self, cells, marks);
        }
    };
}

macro_rules! nesting {
    ($($column:ty),*) => {$(
        impl JsonBuilder for $column {
            fn max_nesting(&self) -> usize { self.max_nesting }

            fn ty(&self) -> &SqlType { &self.ty }
        }
    )*};
}
nesting!(VectorColumn, ListColumn, StructColumn, MapColumn);

fn unfit() -> Error {
    Error::internal("a composite column was built with the wrong type")
}

fn broken(_: crate::json::scan::JsonError) -> Reason {
    "invalid JSON"
}

/// A VECTOR(n) column.
pub(crate) struct VectorColumn {
    size: usize,
    ty: SqlType,
    values: Vec<f32>,
    nulls: NullBufferBuilder,
    max_nesting: usize,
    nan: Vec<u8>,
    lossless: bool,
    inferred: bool,
}

impl VectorColumn {
    pub(crate) fn new(size: u16, rules: &ValueRules) -> Self {
        Self {
            size: usize::from(size),
            ty: SqlType::Vector(size),
            values: Vec::new(),
            nulls: NullBufferBuilder::new(0),
            max_nesting: rules.max_nesting,
            nan: rules.text.nan.clone(),
            lossless: rules.text.lossless,
            inferred: rules.text.inferred,
        }
    }

    fn read(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw.first() != Some(&b'[') {
            return Err("expected an array of numbers");
        }
        let most = self.values.len() + self.size;
        for_each_element(raw, |element| {
            if self.values.len() == most {
                return Err(WRONG_SIZE);
            }
            if !matches!(element.first(), Some(b'-' | b'0'..=b'9')) || is_float_word(element) {
                return Err("expected an array of numbers");
            }
            let value = parse_float(element, &self.nan)?;
            if self.lossless && !float_keeps(element, value, self.inferred) {
                return Err(CHANGED);
            }
            self.values.push(value);
            Ok(())
        })
        .map_err(broken)??;
        if self.values.len() == most { Ok(()) } else { Err(WRONG_SIZE) }
    }
}

impl Builder for VectorColumn {
    appends!(VectorColumn);

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw == b"null" {
            self.push_null();
            return Ok(());
        }
        let before = self.values.len();
        let done = self.read(raw);
        if done.is_ok() {
            self.nulls.append_non_null();
        } else {
            self.values.truncate(before);
            self.push_null();
        }
        done
    }

    fn push_null(&mut self) {
        self.values.resize(self.values.len() + self.size, 0.0);
        self.nulls.append_null();
    }

    fn len(&self) -> usize {
        self.nulls.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        let DataType::FixedSizeList(field, size) = self.ty.to_arrow() else { return Err(unfit()) };
        let values = Arc::new(Float32Array::from(std::mem::take(&mut self.values)));
        Ok(Arc::new(FixedSizeListArray::try_new(field, size, values, self.nulls.finish())?))
    }
}

/// An ARRAY(T) column.
pub(crate) struct ListColumn {
    ty: SqlType,
    field: Arc<Field>,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
    element: Box<dyn Builder>,
    max_nesting: usize,
}

impl ListColumn {
    pub(crate) fn new(ty: &SqlType, element: &SqlType, rules: &ValueRules) -> Result<Self> {
        let DataType::List(field) = ty.to_arrow() else { return Err(unfit()) };
        Ok(Self {
            ty: ty.clone(),
            field,
            offsets: vec![0],
            nulls: NullBufferBuilder::new(0),
            element: builder(element, &rules.nested(), Capacity::default())?,
            max_nesting: rules.max_nesting,
        })
    }
}

impl Builder for ListColumn {
    appends!(ListColumn);

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        let done = match raw.first() {
            Some(b'n') => {
                self.push_null();
                return Ok(());
            }
            Some(b'[') => for_each_element(raw, |element| self.element.push_json(element))
                .map_err(broken)
                .and_then(|done| done),
            _ => Err("expected an array"),
        };
        self.offsets.push(self.element.len() as i32);
        self.nulls.append(done.is_ok());
        done
    }

    fn push_null(&mut self) {
        self.offsets.push(self.element.len() as i32);
        self.nulls.append_null();
    }

    fn len(&self) -> usize {
        self.nulls.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        let offsets = OffsetBuffer::new(ScalarBuffer::from(std::mem::replace(&mut self.offsets, vec![0])));
        let elements = self.element.finish(None)?;
        Ok(Arc::new(ListArray::try_new(self.field.clone(), offsets, elements, self.nulls.finish())?))
    }
}

/// A TUPLE column.
pub(crate) struct StructColumn {
    ty: SqlType,
    fields: Fields,
    children: Vec<Box<dyn Builder>>,
    nulls: NullBufferBuilder,
    max_nesting: usize,
    rules: ValueRules,
    /// Unmatched keys that were already reported.
    unmatched: Vec<Vec<u8>>,
    presence: Vec<Presence>,
}

/// The number of names that a note shows.
const MAX_UNMATCHED: usize = 10;

impl StructColumn {
    pub(crate) fn new(ty: &SqlType, fields: &[(String, SqlType)], rules: &ValueRules) -> Result<Self> {
        let DataType::Struct(arrow) = ty.to_arrow() else { return Err(unfit()) };
        let nested = |name: &str| ValueRules { path: format!("{}.{name}", rules.path), ..rules.nested() };
        let children = fields
            .iter()
            .map(|(name, ty)| builder(ty, &nested(name), Capacity::default()))
            .collect::<Result<_>>()?;
        Ok(Self {
            ty: ty.clone(),
            fields: arrow,
            children,
            nulls: NullBufferBuilder::new(0),
            max_nesting: rules.max_nesting,
            rules: rules.clone(),
            unmatched: Vec::new(),
            presence: vec![Presence::default(); fields.len()],
        })
    }

    /// Returns the value of each field, matched by position or by name. An exact name is preferred to a case-insensitive match,
    /// and the last duplicate wins.
    fn values<'a>(&mut self, raw: &'a [u8]) -> Result<Vec<Option<&'a [u8]>>, Reason> {
        let mut found: Vec<Option<&[u8]>> = vec![None; self.fields.len()];
        if raw.first() == Some(&b'[') {
            let mut n = 0;
            for_each_element(raw, |element| {
                if let Some(slot) = found.get_mut(n) {
                    *slot = Some(element);
                }
                n += 1;
                Ok::<_, Reason>(())
            })
            .map_err(broken)??;
            return if n == found.len() {
                Ok(found)
            } else {
                Err("the number of elements does not match the number of tuple fields")
            };
        }
        if raw.first() != Some(&b'{') {
            return Err("expected an object");
        }
        let mut exact = vec![false; found.len()];
        let (mut name, mut drops_value) = (Vec::new(), false);
        let mut reason = "it has a field that is not in the type that schema evolution inferred";
        for_each_entry(raw, |key, value| {
            name.clear();
            if let Err(invalid) = unescape(key, &mut name) {
                key.clone_into(&mut name);
                reason = invalid;
            }
            let mut is_taken = false;
            for (i, field) in self.fields.iter().enumerate() {
                let field = field.name().as_bytes();
                if field == name.as_slice() {
                    (found[i], exact[i], is_taken) = (Some(value), true, true);
                } else if !self.rules.case_sensitive && !exact[i] && field.eq_ignore_ascii_case(&name) {
                    (found[i], is_taken) = (Some(value), true);
                }
            }
            if !is_taken && value != b"null" {
                drops_value = true;
                self.report_unmatched(&name);
            }
        })
        .map_err(broken)?;
        if drops_value && self.rules.text.inferred && !self.rules.rescues {
            return Err(reason);
        }
        Ok(found)
    }

    fn report_unmatched(&mut self, key: &[u8]) {
        if let Some(findings) = &self.rules.findings
            && self.unmatched.len() < MAX_UNMATCHED
            && !self.unmatched.iter().any(|known| known == key)
        {
            findings.add(
                Finding::UnmatchedField,
                &format!("{}.{}", self.rules.path, String::from_utf8_lossy(key)),
            );
            self.unmatched.push(key.to_vec());
        }
    }
}

impl Builder for StructColumn {
    appends!(StructColumn);

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw == b"null" {
            self.push_null();
            return Ok(());
        }
        let values = match self.values(raw) {
            Ok(values) => values,
            Err(reason) => {
                self.push_null();
                return Err(reason);
            }
        };
        let mut done = Ok(());
        for ((child, presence), value) in self.children.iter_mut().zip(&mut self.presence).zip(values) {
            presence.is_present |= value.is_some();
            presence.is_absent |= value.is_none();
            match value {
                Some(value) => done = done.and(child.push_json(value)),
                None => child.push_null(),
            }
        }
        self.nulls.append(done.is_ok());
        done
    }

    fn push_null(&mut self) {
        for child in &mut self.children {
            child.push_null();
        }
        self.nulls.append_null();
    }

    fn len(&self) -> usize {
        self.nulls.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        if let Some(findings) = &self.rules.field_findings {
            for (field, presence) in self.fields.iter().zip(&self.presence) {
                findings.add_field(format!("{}.{}", self.rules.path, field.name()), *presence);
            }
        }
        let len = self.nulls.len();
        let children = self.children.iter_mut().map(|child| child.finish(None)).collect::<Result<_>>()?;
        Ok(Arc::new(StructArray::try_new_with_length(
            self.fields.clone(),
            children,
            self.nulls.finish(),
            len,
        )?))
    }
}

/// A MAP(K, V) column.
pub(crate) struct MapColumn {
    ty: SqlType,
    entries: Arc<Field>,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
    key: Box<dyn Builder>,
    value: Box<dyn Builder>,
    max_nesting: usize,
    quoted: Vec<u8>,
}

impl MapColumn {
    pub(crate) fn new(ty: &SqlType, key: &SqlType, value: &SqlType, rules: &ValueRules) -> Result<Self> {
        let DataType::Map(entries, _) = ty.to_arrow() else { return Err(unfit()) };
        Ok(Self {
            ty: ty.clone(),
            entries,
            offsets: vec![0],
            nulls: NullBufferBuilder::new(0),
            key: builder(key, &rules.nested(), Capacity::default())?,
            value: builder(value, &rules.nested(), Capacity::default())?,
            max_nesting: rules.max_nesting,
            quoted: Vec::new(),
        })
    }

    fn read(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw.first() != Some(&b'{') {
            return Err("expected an object");
        }
        let mut entries: Vec<(&[u8], &[u8])> = Vec::new();
        for_each_entry(raw, |key, value| entries.push((key, value))).map_err(broken)?;
        // For duplicate keys, the last value wins and takes the position of the first.
        let mut seen: HashMap<&[u8], usize> = HashMap::with_capacity(entries.len());
        let mut unique: Vec<(&[u8], &[u8])> = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            match seen.get(key) {
                Some(at) => unique[*at].1 = value,
                None => {
                    seen.insert(key, unique.len());
                    unique.push((key, value));
                }
            }
        }
        for (key, value) in unique {
            self.quoted.clear();
            self.quoted.push(b'"');
            self.quoted.extend_from_slice(key);
            self.quoted.push(b'"');
            if let Err(reason) = self.key.push_json(&self.quoted) {
                // The key was appended as NULL, which a map cannot hold. `finish` fixes that.
                self.value.push_null();
                return Err(reason);
            }
            self.value.push_json(value)?;
        }
        Ok(())
    }
}

impl Builder for MapColumn {
    appends!(MapColumn);

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw == b"null" {
            self.push_null();
            return Ok(());
        }
        let done = self.read(raw);
        self.offsets.push(self.key.len() as i32);
        self.nulls.append(done.is_ok());
        done
    }

    fn push_null(&mut self) {
        self.offsets.push(self.key.len() as i32);
        self.nulls.append_null();
    }

    fn len(&self) -> usize {
        self.nulls.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        let DataType::Struct(fields) = self.entries.data_type() else { return Err(unfit()) };
        let offsets = OffsetBuffer::new(ScalarBuffer::from(std::mem::replace(&mut self.offsets, vec![0])));
        let mut keys = self.key.finish(None)?;
        if keys.null_count() > 0 {
            // NULL keys occur only in maps that are NULL themselves.
            keys = arrow::array::make_array(keys.to_data().into_builder().nulls(None).build()?);
        }
        let values = self.value.finish(None)?;
        let entries = StructArray::try_new(fields.clone(), vec![keys, values], None)?;
        Ok(Arc::new(MapArray::try_new(self.entries.clone(), offsets, entries, self.nulls.finish(), false)?))
    }
}
