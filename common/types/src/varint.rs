//! Unsigned LEB128, as in Protocol Buffers, Thrift, Parquet and ORC.

/// Reads from a source of bytes. Returns `None` if that ends, or the number has more than ten bytes.
#[inline]
pub fn read_with(mut next_byte: impl FnMut() -> Option<u8>) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = next_byte()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[inline]
pub fn read(bytes: &mut &[u8]) -> Option<u64> {
    read_with(|| bytes.split_off_first().copied())
}

#[inline]
pub fn write(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}
