//! Rescues the fields of NDJSON, JSON and XML records.

use stevedore_types::sql_type::SqlType;

use super::RescueWriter;
use super::nested::entries;
use crate::columns::{Builder, Marks};
use crate::ndjson::cells::JsonCells;
use crate::spec::DecodeSpec;

/// Appends the objects of a run of records. `slots` has the slot of each column.
pub(crate) fn append_json(
    spec: &DecodeSpec,
    slots: &[Option<usize>],
    cells: &JsonCells<'_>,
    builder: &mut dyn Builder,
    marks: &mut Marks<'_>,
) {
    let JsonCells { bytes, records, .. } = cells;
    let (mut writer, mut taken, mut scratch) = (RescueWriter::new(spec), Vec::new(), Vec::new());
    for row in 0..records.rows() {
        // Values are identified by their address, so that the decoder alone decides which name matches a column.
        taken.clear();
        taken.extend(slots.iter().zip(&spec.columns).filter_map(|(slot, column)| {
            let value = &bytes[records.value(row, (*slot)?)?.start..];
            Some((value.as_ptr(), column.ty.as_ref().unwrap_or(&SqlType::Variant)))
        }));
        taken.sort_unstable_by_key(|(address, _)| *address);
        writer.append(row, builder, marks, |out| {
            let Some(record) = records.record(row) else { return };
            write_members(out, bytes[record.start..record.end].trim_ascii(), &taken, cells, &mut scratch);
        });
    }
}

/// `taken` has the addresses of the loaded values in order, with the types of their columns.
fn write_members(
    out: &mut RescueWriter<'_>,
    object: &[u8],
    taken: &[(*const u8, &SqlType)],
    cells: &JsonCells<'_>,
    scratch: &mut Vec<u8>,
) {
    entries(object, |_, key, value| {
        out.member(key, |out| match taken.binary_search_by_key(&value.as_ptr(), |(address, _)| *address) {
            Ok(column) => out.remainder(value, taken[column].1),
            Err(_) if cells.format.flatten_objects && value.starts_with(b"{") => {
                out.object(|out| write_members(out, value, taken, cells, scratch));
            }
            Err(_) if cells.is_in_null_if(value, scratch) => {}
            Err(_) => out.value(value),
        });
    });
}
