//! Joins columns of finished fields into lines.

use arrow::buffer::{Buffer, ScalarBuffer};

/// Shorter fields are copied with this many bytes, so that no branch depends on their length. The next field overwrites the excess.
const COPIED_BYTES: usize = 32;

/// The fields of one column, as they are written.
pub(super) struct Fields {
    pub(super) offsets: ScalarBuffer<i32>,
    pub(super) bytes: Buffer,
    /// What is written in place of an empty field.
    pub(super) for_empty: Vec<u8>,
}

impl Fields {
    fn written_bytes(&self) -> usize {
        let empty = self.offsets.windows(2).filter(|ends| ends[0] == ends[1]).count();
        (self.offsets[self.offsets.len() - 1] - self.offsets[0]) as usize + empty * self.for_empty.len()
    }
}

/// Appends one line for each row.
pub(super) fn join(columns: &[Fields], rows: usize, [between, at_end]: [&[u8]; 2], lines: &mut Vec<u8>) {
    let ends = std::iter::repeat_n(between, columns.len().saturating_sub(1)).chain([at_end]);
    let delimiter_bytes = rows * ends.clone().map(<[u8]>::len).sum::<usize>();
    let mut length = lines.len();
    let total = length + delimiter_bytes + columns.iter().map(Fields::written_bytes).sum::<usize>();
    lines.resize(total + COPIED_BYTES, 0);
    let slices =
        columns.iter().zip(ends).map(|(column, end)| (&column.offsets[..], &column.bytes[..], column, end));
    let (slices, out) = (Vec::from_iter(slices), lines.as_mut_slice());
    for row in 0..rows {
        for (offsets, bytes, column, end) in &slices {
            let (start, count) = (offsets[row] as usize, (offsets[row + 1] - offsets[row]) as usize);
            length += match bytes[start..].first_chunk::<COPIED_BYTES>() {
                Some(padded) if (1..=COPIED_BYTES).contains(&count) => {
                    out[length..length + COPIED_BYTES].copy_from_slice(padded);
                    count
                }
                _ if count == 0 => copy(&column.for_empty, &mut out[length..]),
                _ => copy(&bytes[start..start + count], &mut out[length..]),
            };
            length += match end {
                [byte] => {
                    out[length] = *byte;
                    1
                }
                bytes => copy(bytes, &mut out[length..]),
            };
        }
    }
    lines.truncate(length);
}

#[inline(always)]
fn copy(bytes: &[u8], out: &mut [u8]) -> usize {
    out[..bytes.len()].copy_from_slice(bytes);
    bytes.len()
}
