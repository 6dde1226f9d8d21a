//! Replaces values in an Avro file, and keeps everything else as its writer encoded it.

use flate2::read::DeflateEncoder;
use iceberg::Result;

use super::schema::{AvroType, Field};
use super::value::{Budget, Input};
use super::{AvroFile, Record, put_length, put_long};
use crate::compression::{MAX_BYTES, read_bounded};
use crate::invalid;

/// Replaces a value of a field of the specification, wherever it occurs in one record.
pub(crate) struct Edit {
    id: i64,
    name: &'static str,
    old: Vec<u8>,
    new: Vec<u8>,
}

impl Edit {
    pub(crate) fn text(id: i32, name: &'static str, old: &str, new: &str) -> Self {
        let encode = |text: &str| {
            let mut bytes = Vec::new();
            put_length(text.len(), &mut bytes);
            bytes.extend_from_slice(text.as_bytes());
            bytes
        };
        Self { id: id.into(), name, old: encode(old), new: encode(new) }
    }

    pub(crate) fn number(id: i32, name: &'static str, old: i64, new: i64) -> Self {
        let encode = |number: i64| {
            let mut bytes = Vec::new();
            put_long(number, &mut bytes);
            bytes
        };
        Self { id: id.into(), name, old: encode(old), new: encode(new) }
    }

    fn applies_to(&self, field: &Field, encoded: &[u8]) -> bool {
        field.id.map_or(field.name == self.name, |id| id == self.id) && self.old == encoded
    }
}

impl AvroFile<'_> {
    /// The file with the edits that `edits_of` returns for each record. `None` if they change nothing.
    pub(crate) fn edited(
        &self,
        mut edits_of: impl FnMut(&Record<'_>) -> Result<Vec<Edit>>,
    ) -> Result<Option<Vec<u8>>> {
        let schema = self.schema()?;
        let (mut old_blocks, mut budget) = (Input(self.blocks), Budget::default());
        let (mut blocks, mut has_changed) = (Vec::new(), false);
        while !old_blocks.0.is_empty() {
            let (count, compressed) = self.next_block(&mut old_blocks)?;
            budget.spend(count)?;
            let old = self.decompress(compressed, MAX_BYTES)?;
            let (mut input, mut new) = (Input(&old), Vec::with_capacity(old.len()));
            for _ in 0..count {
                // Decoding the record first also proves that copying it takes bounded time.
                let edits = edits_of(&Input(input.0).record(&schema, &mut budget)?)?;
                Copier { edits: &edits, output: &mut new }.value(&mut input, &schema, None)?;
            }
            if !input.0.is_empty() {
                return Err(invalid("an Avro block is longer than its records"));
            }
            has_changed |= new != *old;
            let deflated = read_bounded(DeflateEncoder::new(&*new, flate2::Compression::fast()), usize::MAX)?;
            put_length(count, &mut blocks);
            put_length(deflated.len(), &mut blocks);
            blocks.extend(deflated);
            blocks.extend_from_slice(self.marker);
        }
        let mut file = AvroFile { header: self.header.clone(), marker: self.marker, blocks: &blocks };
        file.header.insert(b"avro.codec", b"deflate".as_slice().into());
        Ok(has_changed.then(|| file.to_bytes()))
    }
}

struct Copier<'a> {
    edits: &'a [Edit],
    output: &'a mut Vec<u8>,
}

impl Copier<'_> {
    fn value(&mut self, input: &mut Input<'_>, ty: &AvroType, field: Option<&Field>) -> Result<()> {
        let start = input.0;
        match ty {
            AvroType::Null => {}
            AvroType::Boolean => _ = input.take(1)?,
            AvroType::Float => _ = input.take(4)?,
            AvroType::Double => _ = input.take(8)?,
            AvroType::Fixed(length) => _ = input.take(*length)?,
            AvroType::Integer => _ = input.long()?,
            AvroType::Bytes => _ = input.bytes()?,
            AvroType::Array(item) => return self.items(input, item, false),
            AvroType::Map(item) => return self.items(input, item, true),
            AvroType::Union(branches) => {
                let index = input.length()?;
                put_length(index, self.output);
                let branch =
                    branches.get(index).ok_or_else(|| invalid("an Avro union has no such branch"))?;
                return self.value(input, branch, field);
            }
            AvroType::Record(fields) => {
                return fields.iter().try_for_each(|field| self.value(input, &field.ty, Some(field)));
            }
        }
        let encoded = &start[..start.len() - input.0.len()];
        let edit = field.and_then(|field| self.edits.iter().find(|edit| edit.applies_to(field, encoded)));
        self.output.extend_from_slice(edit.map_or(encoded, |edit| &edit.new));
        Ok(())
    }

    /// Writes the items as one run, because the byte length that a writer may have given a run changes.
    fn items(&mut self, input: &mut Input<'_>, item: &AvroType, has_keys: bool) -> Result<()> {
        let (mut count, mut items) = (0, Vec::new());
        let mut copier = Copier { edits: self.edits, output: &mut items };
        input.items(|input| {
            count += 1;
            if has_keys {
                copier.value(input, &AvroType::Bytes, None)?;
            }
            copier.value(input, item, None)
        })?;
        if count > 0 {
            put_length(count, self.output);
            self.output.extend(items);
        }
        put_length(0, self.output);
        Ok(())
    }
}
