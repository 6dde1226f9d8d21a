//! Marks the start of a full load of AWS DMS, which only the name of a file shows.

use arrow::array::{BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::nullif;
use stevedore_types::Result;

use super::reads_resync;
use crate::spec::{DecodeSpec, DecodedBatch};

const FIRST_FILE: &str = "LOAD00000001.";

/// Keeps `_resync` only in the first record of a full load, which the decoders cannot identify. The times of
/// its other records may be later, and would void the records before them.
///
/// `path` is `None` for a part that does not start its file.
pub fn keep_first_resync(decoded: &mut DecodedBatch, spec: &DecodeSpec, path: Option<&str>) -> Result<()> {
    let name = path.and_then(|path| path.rsplit('/').next());
    let is_first_file = name.is_some_and(|name| name.starts_with(FIRST_FILE));
    for (index, _) in spec.columns.iter().enumerate().filter(|(_, column)| reads_resync(column, spec)) {
        let numbers = &decoded.row_numbers;
        let cleared = BooleanBuffer::collect_bool(numbers.len(), |row| !is_first_file || numbers[row] > 0);
        let mut arrays = decoded.batch.columns().to_vec();
        arrays[index] = nullif(&arrays[index], &BooleanArray::from(cleared))?;
        decoded.batch = RecordBatch::try_new(decoded.batch.schema(), arrays)?;
    }
    Ok(())
}
