//! The values of a page or dictionary, which rows reference by index.

use std::sync::Arc;

use ::parquet::basic::Encoding;
use arrow::array::{Array, ArrayData, ArrayRef, BinaryArray, StringArray, UInt32Array, make_array};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::DataType;
use bytes::Bytes;

use super::pages::prefixed;
use crate::Padded;
use crate::parquet::deltas::read_deltas;
use crate::parquet::runs::read_bits;
use crate::spec::DecodeSpec;

pub(super) enum Entries {
    /// Fixed-width values.
    Array(ArrayRef),
    Bytes(ByteArrays),
}

impl Entries {
    /// Reads `count` values in a non-dictionary encoding.
    pub(super) fn read(ty: &DataType, encoding: Encoding, values: Bytes, count: usize) -> Option<Self> {
        let buffer = match (ty, encoding) {
            (DataType::Utf8 | DataType::Binary, Encoding::PLAIN) => {
                return ByteArrays::read(values, count, *ty == DataType::Utf8).map(Self::Bytes);
            }
            (_, Encoding::PLAIN) => Buffer::from(values),
            (DataType::Boolean, Encoding::RLE) => read_bits(prefixed(&mut &values[..])?, count)?.into_inner(),
            (DataType::Int32 | DataType::Date32, Encoding::DELTA_BINARY_PACKED) => {
                read_deltas(&values, count, |value| value as i32)?.into()
            }
            (DataType::Int64 | DataType::Timestamp(..), Encoding::DELTA_BINARY_PACKED) => {
                read_deltas(&values, count, |value| value)?.into()
            }
            _ => return None,
        };
        // Building the array rejects a buffer that is too short.
        let array = ArrayData::builder(ty.clone()).len(count).add_buffer(buffer).align_buffers(true).build();
        Some(Self::Array(make_array(array.ok()?)))
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Array(array) => array.len(),
            Self::Bytes(values) => values.starts.len() - 1,
        }
    }

    /// The number of rows that fit in a batch, whichever entries they reference.
    pub(super) fn max_rows(&self) -> usize {
        match self {
            Self::Array(_) => usize::MAX,
            Self::Bytes(values) => (DecodeSpec::BATCH_BYTES / values.longest.max(1)).max(1),
        }
    }

    /// Returns the entries at the given indexes, which must be in range. Returns `None` for invalid UTF-8.
    pub(super) fn take(&self, places: &UInt32Array) -> Option<ArrayRef> {
        match self {
            Self::Array(array) => take(array, places, None).ok(),
            Self::Bytes(values) => values.take(places),
        }
    }
}

/// Length-prefixed values in plain encoding.
pub(super) struct ByteArrays {
    page: Bytes,
    /// The offset of each length prefix, followed by the end offset.
    starts: Vec<u32>,
    longest: usize,
    is_text: bool,
}

impl ByteArrays {
    const LENGTH_BYTES: usize = 4;

    fn read(page: Bytes, count: usize, is_text: bool) -> Option<Self> {
        let end = u32::try_from(page.len()).ok().filter(|_| count <= page.len() / Self::LENGTH_BYTES)?;
        let (mut starts, mut rest, mut longest) = (vec![0; count + 1], &page[..], 0);
        for start in &mut starts[1..] {
            longest = longest.max(prefixed(&mut rest)?.len());
            *start = end - rest.len() as u32;
        }
        Some(Self { page, starts, longest, is_text })
    }

    #[inline(always)]
    fn value(&self, place: u32) -> Padded<'_> {
        let [start, end] = [0, 1].map(|next| self.starts[place as usize + next] as usize);
        Padded::new(&self.page, start + Self::LENGTH_BYTES..end)
    }

    fn take(&self, places: &UInt32Array) -> Option<ArrayRef> {
        let mut data = Vec::with_capacity(places.len() * self.page.len() / self.starts.len());
        let mut offsets = vec![0; places.len() + 1];
        for (row, (end, place)) in offsets[1..].iter_mut().zip(places.values()).enumerate() {
            if places.is_valid(row) {
                self.value(*place).append_to(&mut data);
            }
            *end = data.len() as i32;
        }
        let array =
            BinaryArray::try_new(OffsetBuffer::new(offsets.into()), data.into(), places.nulls().cloned());
        Some(match self.is_text {
            true => Arc::new(StringArray::try_from_binary(array.ok()?).ok()?),
            false => Arc::new(array.ok()?),
        })
    }
}
