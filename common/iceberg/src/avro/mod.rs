//! Avro files, as far as manifests and manifest lists need them.
//!
//! The files are untrusted, so time, memory and stack depth are bounded. The Iceberg library's reader bounds none of them.

mod edit;
mod schema;
mod value;

use std::borrow::Cow;
use std::collections::BTreeMap;

use iceberg::Result;

pub(crate) use self::edit::Edit;
use self::schema::AvroType;
use self::value::{Budget, Input};
pub(crate) use self::value::{FromValue, Record, Value};
use crate::compression::{MAX_BYTES, corrupt, read_bounded, too_large};
use crate::invalid;

const MAGIC: &[u8] = b"Obj\x01";
const MARKER_BYTES: usize = 16;
const MAX_HEADER_ENTRIES: usize = 1024;
const MAX_HEADER_VALUE_BYTES: usize = 16 << 20;
pub(crate) const SCHEMA_KEY: &str = "avro.schema";

pub(crate) struct AvroFile<'a> {
    header: BTreeMap<&'a [u8], Cow<'a, [u8]>>,
    marker: &'a [u8],
    blocks: &'a [u8],
}

impl<'a> AvroFile<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self> {
        let mut input = Input(bytes.strip_prefix(MAGIC).ok_or_else(|| invalid("not an Avro file"))?);
        let mut header = BTreeMap::new();
        input.items(|input| {
            header.insert(input.bytes()?, Cow::Borrowed(input.bytes()?));
            match header.len() > MAX_HEADER_ENTRIES {
                true => Err(invalid("the Avro header has too many entries")),
                false => Ok(()),
            }
        })?;
        Ok(Self { header, marker: input.take(MARKER_BYTES)?, blocks: input.0 })
    }

    /// A header value in JSON. `None` if it is missing, invalid or too large.
    pub(crate) fn json<T: serde::de::DeserializeOwned>(&self, key: &str) -> Option<T> {
        let value = self.header.get(key.as_bytes()).filter(|value| value.len() <= MAX_HEADER_VALUE_BYTES)?;
        serde_json::from_slice(value).ok()
    }

    pub(crate) fn set_json(&mut self, key: &'a str, value: &impl serde::Serialize) -> Result<()> {
        self.header.insert(key.as_bytes(), serde_json::to_vec(value)?.into());
        Ok(())
    }

    /// Converts every record. `record_bytes` estimates the memory of a result, apart from its values.
    pub(crate) fn records<T>(
        &self,
        record_bytes: usize,
        convert: impl FnMut(&Record<'_>) -> Result<T>,
    ) -> Result<Vec<T>> {
        let schema = self.schema()?;
        self.decode(|_| &schema, record_bytes, convert)
    }

    /// Like [`Self::records`], for a file that ends with the records of `source`, still encoded with its schema.
    pub(crate) fn records_ending_with<T>(
        &self,
        source: &Self,
        record_bytes: usize,
        convert: impl FnMut(&Record<'_>) -> Result<T>,
    ) -> Result<Vec<T>> {
        let first_copy = self.count()?.saturating_sub(source.count()?);
        let (own, copied) = (self.schema()?, source.schema()?);
        self.decode(|index| if index < first_copy { &own } else { &copied }, record_bytes, convert)
    }

    fn schema(&self) -> Result<AvroType> {
        AvroType::parse(
            &self.json(SCHEMA_KEY).ok_or_else(|| invalid("the Avro schema is missing or invalid"))?,
        )
    }

    fn count(&self) -> Result<usize> {
        let (mut blocks, mut count) = (Input(self.blocks), 0usize);
        while !blocks.0.is_empty() {
            count = count.saturating_add(self.next_block(&mut blocks)?.0);
        }
        Ok(count)
    }

    /// The number of its records, and its compressed bytes.
    fn next_block(&self, blocks: &mut Input<'a>) -> Result<(usize, &'a [u8])> {
        let block = (blocks.length()?, blocks.bytes()?);
        match blocks.take(MARKER_BYTES)? == self.marker {
            true => Ok(block),
            false => Err(invalid("an Avro block has the wrong marker")),
        }
    }

    fn decode<'s, T>(
        &self,
        schema_of: impl Fn(usize) -> &'s AvroType,
        record_bytes: usize,
        mut convert: impl FnMut(&Record<'_>) -> Result<T>,
    ) -> Result<Vec<T>> {
        let (mut blocks, mut bytes_left) = (Input(self.blocks), MAX_BYTES);
        let (mut records, mut budget) = (Vec::new(), Budget::default());
        while !blocks.0.is_empty() {
            let (count, compressed) = self.next_block(&mut blocks)?;
            let block = self.decompress(compressed, bytes_left)?;
            bytes_left = bytes_left.checked_sub(block.len()).ok_or_else(too_large)?;
            budget.spend(count.max(1).saturating_mul(record_bytes))?;
            let mut input = Input(&block);
            for _ in 0..count {
                records.push(convert(&input.record(schema_of(records.len()), &mut budget)?)?);
            }
            if !input.0.is_empty() {
                return Err(invalid("an Avro block is longer than its records"));
            }
        }
        Ok(records)
    }

    fn decompress(&self, block: &'a [u8], limit: usize) -> Result<Cow<'a, [u8]>> {
        Ok(match self.header.get(b"avro.codec".as_slice()).map(|codec| &**codec) {
            None | Some(b"null") => block.into(),
            Some(b"deflate") => read_bounded(flate2::bufread::DeflateDecoder::new(block), limit)?.into(),
            Some(b"zstandard") => {
                read_bounded(zstd::Decoder::with_buffer(block).map_err(corrupt)?, limit)?.into()
            }
            Some(b"snappy") => decompress_snappy(block, limit)?.into(),
            Some(other) => {
                return Err(invalid(format!(
                    "the Avro codec '{:.40}' is not supported",
                    String::from_utf8_lossy(other)
                )));
            }
        })
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut file = MAGIC.to_vec();
        put_length(self.header.len(), &mut file);
        for bytes in self.header.iter().flat_map(|(key, value)| [*key, &**value]) {
            put_length(bytes.len(), &mut file);
            file.extend_from_slice(bytes);
        }
        put_length(0, &mut file);
        file.extend_from_slice(self.marker);
        file.extend_from_slice(self.blocks);
        file
    }
}

fn decompress_snappy(block: &[u8], limit: usize) -> Result<Vec<u8>> {
    let (compressed, checksum) = block.split_last_chunk().ok_or_else(|| corrupt("no checksum"))?;
    if snap::raw::decompress_len(compressed).map_err(corrupt)? > limit {
        return Err(too_large());
    }
    let bytes = snap::raw::Decoder::new().decompress_vec(compressed).map_err(corrupt)?;
    let mut crc = flate2::Crc::new();
    crc.update(&bytes);
    if crc.sum() == u32::from_be_bytes(*checksum) { Ok(bytes) } else { Err(corrupt("wrong checksum")) }
}

fn put_length(number: usize, bytes: &mut Vec<u8>) {
    put_long(number as i64, bytes);
}

fn put_long(number: i64, bytes: &mut Vec<u8>) {
    let mut number = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while number > 0x7F {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    /// Reads one block of records whose only field has this type.
    fn read(ty: serde_json::Value, codec: &str, count: usize, block: &[u8]) -> Result<Vec<i64>> {
        let (marker, mut blocks) = ([7; MARKER_BYTES], Vec::new());
        put_length(count, &mut blocks);
        put_length(block.len(), &mut blocks);
        blocks.extend([block, &marker].concat());
        let header = [(b"avro.codec".as_slice(), codec.as_bytes().into())].into();
        let mut file = AvroFile { header, marker: &marker, blocks: &blocks };
        let fields = json!([{"name": "other", "field-id": 1, "type": ty}]);
        file.set_json(SCHEMA_KEY, &json!({"type": "record", "name": "r", "fields": fields}))?;
        AvroFile::parse(&file.to_bytes())?.records(100, |record| record.required(1, "n"))
    }

    #[test]
    fn every_codec_of_iceberg_is_read() {
        let plain = [2, 3].as_slice();
        let mut crc = flate2::Crc::new();
        crc.update(plain);
        let snappy = [snap::raw::Encoder::new().compress_vec(plain).unwrap(), crc.sum().to_be_bytes().into()];
        let deflate = flate2::read::DeflateEncoder::new(plain, flate2::Compression::fast());
        for (codec, block) in [
            ("null", plain.to_vec()),
            ("deflate", read_bounded(deflate, 100).unwrap()),
            ("zstandard", zstd::encode_all(plain, 1).unwrap()),
            ("snappy", snappy.concat()),
        ] {
            assert_eq!(read(json!("long"), codec, 2, &block).unwrap(), [1, -2], "{codec}");
        }
    }

    #[test]
    fn small_files_cannot_exhaust_memory_or_the_stack() {
        let mut endless = Vec::new();
        put_length(1 << 60, &mut endless);
        let zeros = zstd::encode_all(vec![0; 1 << 20].as_slice(), 1).unwrap().repeat(257);
        let link = |n: usize| {
            let ty = if n == 0 { "null".to_owned() } else { format!("t{}", n - 1) };
            json!({"type": "record", "name": format!("t{n}"), "fields": [{"name": "f", "type": ty}]})
        };
        for (result, expected) in [
            (read(json!({"type": "array", "items": "null"}), "null", 1, &endless), "too many values"),
            (read(json!("null"), "null", 1 << 60, &[]), "of memory"),
            (read(json!("bytes"), "null", 1, &endless), "truncated"),
            (read(json!("r"), "null", 1, &[]), "unknown or recursive"),
            (read((0..100).map(link).collect(), "null", 1, &[]), "nested too deeply"),
            (read(json!("long"), "zstandard", 1, &zeros), "when decompressed"),
            (read(json!("long"), "snappy", 1, &[255, 255, 255, 255, 7, 0, 0, 0, 0]), "when decompressed"),
        ] {
            let error = result.unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
