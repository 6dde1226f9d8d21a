//! Rewrites the locations in metadata files, after the files have moved. Every function blocks.
//!
//! Files keep their names and whatever else their writers put in them. Rewriting a file again changes nothing.

use flate2::read::{GzEncoder, MultiGzDecoder};
use iceberg::Result;
use serde_json::Value;

use crate::avro::{AvroFile, Edit, Record};
use crate::compression::{MAX_BYTES, read_bounded};
use crate::invalid;
use crate::table_metadata::{GZIP, GZIP_LEVEL};

/// The `content` of a manifest entry for position deletes.
const POSITION_DELETES: i32 = 1;
/// Begins a Puffin file, and begins and ends its footer.
pub const PUFFIN_MAGIC: &[u8; 4] = b"PFA1";
/// The only flag marks a compressed footer, which Java's Iceberg does not write.
const NO_PUFFIN_FLAGS: [u8; 4] = [0; 4];

/// Where files are now.
pub trait Relocation {
    /// The new location of a file or directory; `None` if it has not moved.
    fn moved(&self, location: &str) -> Option<String>;

    /// Rewrites a file of position deletes or deletion vectors, given by its new location. Returns its size, or `None` if that is
    /// unknown.
    fn rewrite_deletes(&mut self, location: &str) -> Option<i64>;

    /// The size of a manifest that has been rewritten, given by its new location.
    fn size(&self, location: &str) -> Option<i64>;
}

/// Rewrites table metadata or any other JSON, which may be compressed. `None` if nothing changes.
pub fn json(bytes: &[u8], relocation: &dyn Relocation) -> Result<Option<Vec<u8>>> {
    if bytes.starts_with(&GZIP) {
        let plain = json(&read_bounded(MultiGzDecoder::new(bytes), MAX_BYTES)?, relocation)?;
        return plain.map(|plain| read_bounded(GzEncoder::new(&*plain, GZIP_LEVEL), usize::MAX)).transpose();
    }
    let mut value = serde_json::from_slice(bytes)?;
    Ok(relocate_strings(&mut value, relocation).then(|| serde_json::to_vec(&value)).transpose()?)
}

fn relocate_strings(value: &mut Value, relocation: &dyn Relocation) -> bool {
    let visit = |has_changed, item: &mut Value| relocate_strings(item, relocation) | has_changed;
    match value {
        Value::String(text) => relocation.moved(text).map(|location| *text = location).is_some(),
        Value::Array(items) => items.iter_mut().fold(false, visit),
        Value::Object(fields) => fields.values_mut().fold(false, visit),
        _ => false,
    }
}

/// Rewrites the footer of a Puffin file, which names the data file of each deletion vector. The vectors keep their offsets. `None` if
/// nothing changes.
pub fn puffin(bytes: &[u8], relocation: &dyn Relocation) -> Result<Option<Vec<u8>>> {
    let (blobs, footer) =
        split_puffin(bytes).ok_or_else(|| invalid("the Puffin footer is damaged or compressed"))?;
    let Some(footer) = json(footer, relocation)? else { return Ok(None) };
    let length = i32::try_from(footer.len()).map_err(|_| invalid("the Puffin footer is too large"))?;
    let parts: [&[u8]; 5] = [blobs, &footer, &length.to_le_bytes(), &NO_PUFFIN_FLAGS, PUFFIN_MAGIC];
    Ok(Some(parts.concat()))
}

/// Returns all that precedes the JSON of the footer, and that JSON.
fn split_puffin(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let rest = bytes.strip_suffix(PUFFIN_MAGIC)?.strip_suffix(&NO_PUFFIN_FLAGS)?;
    let (rest, length) = rest.split_last_chunk()?;
    let length = usize::try_from(i32::from_le_bytes(*length)).ok()?;
    rest.split_at_checked(rest.len().checked_sub(length)?)
}

/// Rewrites a manifest and its position delete files. `None` if nothing changes, as for a manifest list.
pub fn manifest(bytes: &[u8], relocation: &mut dyn Relocation) -> Result<Option<Vec<u8>>> {
    AvroFile::parse(bytes)?.edited(|entry| match entry.optional(2, "data_file")? {
        Some(file) => edits_of_file(file, relocation),
        None => Ok(Vec::new()),
    })
}

/// Rewrites a manifest list, after its manifests. `None` if nothing changes, as for a manifest.
pub fn manifest_list(bytes: &[u8], relocation: &dyn Relocation) -> Result<Option<Vec<u8>>> {
    AvroFile::parse(bytes)?.edited(|entry| {
        let Some(old) = entry.optional::<&str>(500, "manifest_path")? else { return Ok(Vec::new()) };
        let new = relocation.moved(old).unwrap_or_else(|| old.to_owned());
        let length = entry.required(501, "manifest_length")?;
        Ok(vec![
            Edit::text(500, "manifest_path", old, &new),
            Edit::number(501, "manifest_length", length, relocation.size(&new).unwrap_or(length)),
        ])
    })
}

fn edits_of_file(file: &Record<'_>, relocation: &mut dyn Relocation) -> Result<Vec<Edit>> {
    let old: &str = file.required(100, "file_path")?;
    let new = relocation.moved(old).unwrap_or_else(|| old.to_owned());
    let mut edits = vec![Edit::text(100, "file_path", old, &new)];
    if file.optional(134, "content")? != Some(POSITION_DELETES) {
        return Ok(edits);
    }
    let format: &str = file.required(101, "file_format")?;
    if format.eq_ignore_ascii_case("parquet") || format.eq_ignore_ascii_case("puffin") {
        let size = file.required(104, "file_size_in_bytes")?;
        edits.push(Edit::number(
            104,
            "file_size_in_bytes",
            size,
            relocation.rewrite_deletes(&new).unwrap_or(size),
        ));
    }
    let mut relocate = |id, name, old: Option<&str>| {
        edits.extend(old.and_then(|old| Some(Edit::text(id, name, old, &relocation.moved(old)?))));
    };
    relocate(143, "referenced_data_file", file.optional(143, "referenced_data_file")?);
    for (id, name, value_id) in [(125, "lower_bounds", 127), (128, "upper_bounds", 130)] {
        for bound in file.optional::<Vec<&Record<'_>>>(id, name)?.unwrap_or_default() {
            relocate(value_id, "value", str::from_utf8(bound.required(value_id, "value")?).ok());
        }
    }
    Ok(edits)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    struct Moved;

    impl Relocation for Moved {
        fn moved(&self, location: &str) -> Option<String> {
            location.strip_prefix("/old/").map(|rest| format!("/new place/{rest}"))
        }

        fn rewrite_deletes(&mut self, _: &str) -> Option<i64> {
            None
        }

        fn size(&self, _: &str) -> Option<i64> {
            None
        }
    }

    fn deletion_vector(data_file: &str) -> Vec<u8> {
        let footer =
            format!(r#"{{"blobs":[{{"offset":4,"properties":{{"referenced-data-file":"{data_file}"}}}}]}}"#);
        let length = u32::try_from(footer.len()).unwrap().to_le_bytes();
        [&b"PFA1bitmapPFA1"[..], footer.as_bytes(), &length, b"\0\0\0\0PFA1"].concat()
    }

    #[test]
    fn a_deletion_vector_follows_its_data_file() {
        let old = deletion_vector("/old/a.parquet");
        let new = deletion_vector("/new place/a.parquet");
        assert_eq!(puffin(&old, &Moved).unwrap().unwrap(), new);
        assert_eq!(puffin(&new, &Moved).unwrap(), None);
        for start in 15..old.len() {
            assert!(puffin(&old[start..], &Moved).is_err());
        }
    }
}
