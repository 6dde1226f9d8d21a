//! Declares the order of float columns that all readers know.
//!
//! The library declares `IEEE_754_TOTAL_ORDER`, and has no setting for it. Readers that predate that order ignore the minimum and
//! maximum of such a column, and so read every row group.

use parquet::errors::{ParquetError, Result};
use parquet::file::FOOTER_SIZE;

/// The members of the union `ColumnOrder` in Thrift's compact protocol. Each is followed by two stop bytes.
const TYPE_DEFINED_ORDER: u8 = 0x1c;
const TOTAL_ORDER: u8 = 0x2c;
const ORDER_BYTES: usize = 3;

/// Changes the footer at the end of `file`, whose schema has this many leaves. The list of orders is the footer's last field.
///
/// # Errors
/// The bytes do not end with such a footer.
pub fn declare_type_defined_orders(file: &mut [u8], leaves: usize) -> Result<()> {
    let unexpected = || ParquetError::General("the footer does not end with the column orders".to_owned());
    // The footer's own stop byte follows the list.
    let start = file.len().checked_sub(leaves * ORDER_BYTES + 1 + FOOTER_SIZE).ok_or_else(unexpected)?;
    for order in file[start..].as_chunks_mut::<ORDER_BYTES>().0.iter_mut().take(leaves) {
        match order {
            [member @ (TYPE_DEFINED_ORDER | TOTAL_ORDER), 0, 0] => *member = TYPE_DEFINED_ORDER,
            _ => return Err(unexpected()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Float32Array, Float64Array, Int32Array, RecordBatch};
    use bytes::Bytes;
    use parquet::arrow::ArrowWriter;
    use parquet::basic::{ColumnOrder, SortOrder};
    use parquet::file::metadata::ParquetMetaDataReader;

    use super::*;

    #[test]
    fn floats_get_the_order_of_their_type() {
        let columns: [(_, ArrayRef); 3] = [
            ("a", Arc::new(Float64Array::from(vec![1.5]))),
            ("b", Arc::new(Int32Array::from(vec![1]))),
            ("c", Arc::new(Float32Array::from(vec![2.5]))),
        ];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let mut file = writer.into_inner().unwrap();
        assert!(declare_type_defined_orders(&mut file.clone(), 4).is_err());
        declare_type_defined_orders(&mut file, 3).unwrap();
        let footer = ParquetMetaDataReader::new().parse_and_finish(&Bytes::from(file)).unwrap();
        let orders = footer.file_metadata().column_orders().unwrap();
        assert_eq!(*orders, [ColumnOrder::TYPE_DEFINED_ORDER(SortOrder::SIGNED); 3]);
    }
}
