//! Decodes run-length encoded signed integers one at a time.

use super::lengths::{Bytes, closest_width, width_of};

/// Calls `each` with the values of a stream, until the data is damaged or the callback stops.
pub(super) fn each_signed(stream: &[u8], version_2: bool, each: &mut dyn FnMut(i64) -> Option<()>) {
    let mut bytes = Bytes(stream);
    let run = if version_2 { run_v2 } else { run_v1 };
    while !bytes.0.is_empty() && run(&mut bytes, each).is_some() {}
}

fn signed(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

fn in_steps(first: i64, step: i64, count: usize, each: &mut dyn FnMut(i64) -> Option<()>) -> Option<()> {
    let mut value = first;
    for _ in 0..count {
        each(value)?;
        value = value.wrapping_add(step);
    }
    Some(())
}

fn run_v1(bytes: &mut Bytes<'_>, each: &mut dyn FnMut(i64) -> Option<()>) -> Option<()> {
    let control = bytes.byte()? as i8;
    if control < 0 {
        for _ in 0..control.unsigned_abs() {
            each(signed(bytes.varint()?))?;
        }
        return Some(());
    }
    let step = i64::from(bytes.byte()? as i8);
    let first = signed(bytes.varint()?);
    in_steps(first, step, usize::from(control.unsigned_abs()) + 3, each)
}

fn run_v2(bytes: &mut Bytes<'_>, each: &mut dyn FnMut(i64) -> Option<()>) -> Option<()> {
    let first = bytes.byte()?;
    let kind = first >> 6;
    if kind == 0 {
        let value = signed(bytes.big_endian(u32::from(first >> 3 & 7) + 1)?);
        return in_steps(value, 0, usize::from(first & 7) + 3, each);
    }
    let code = first >> 1 & 31;
    let count = (usize::from(first & 1) << 8 | usize::from(bytes.byte()?)) + 1;
    let mut values = Vec::with_capacity(count);
    match kind {
        1 => bytes.packed(width_of(code), count, &mut |value| values.push(signed(value)))?,
        2 => {
            let (third, fourth) = (bytes.byte()?, bytes.byte()?);
            let base_bytes = u32::from(third >> 5) + 1;
            let base = bytes.big_endian(base_bytes)?;
            let sign = 1u64 << (8 * base_bytes - 1);
            let base = if base & sign == 0 { base as i64 } else { -((base & !sign) as i64) };
            let width = width_of(code);
            let mut packed = Vec::with_capacity(count);
            bytes.packed(width, count, &mut |value| packed.push(value))?;
            let patch = width_of(third & 31);
            let entry = closest_width(patch + u32::from(fourth >> 5) + 1);
            let mut place = 0usize;
            bytes.packed(entry, usize::from(fourth & 31), &mut |value| {
                let gap = value.checked_shr(patch).unwrap_or(0);
                place = place.saturating_add(gap as usize);
                let high = if patch == 64 { value } else { value & ((1 << patch) - 1) };
                if let Some(value) = packed.get_mut(place) {
                    *value |= high.checked_shl(width).unwrap_or(0);
                }
            })?;
            values.extend(packed.into_iter().map(|value| base.wrapping_add(value as i64)));
        }
        _ => {
            let first = signed(bytes.varint()?);
            let step = signed(bytes.varint()?);
            if code == 0 {
                return in_steps(first, step, count, each);
            }
            values.push(first);
            let mut value = first.wrapping_add(step);
            if count > 1 {
                values.push(value);
            }
            bytes.packed(width_of(code), count.saturating_sub(2), &mut |more| {
                let more = more as i64;
                value = value.wrapping_add(if step < 0 { more.wrapping_neg() } else { more });
                values.push(value);
            })?;
        }
    }
    values.into_iter().try_for_each(each)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(stream: &[u8], version_2: bool) -> Vec<i64> {
        let mut values = Vec::new();
        each_signed(stream, version_2, &mut |value| {
            values.push(value);
            Some(())
        });
        values
    }

    /// Based on the examples in the specification, with signed values.
    #[test]
    fn every_kind_of_run_is_read() {
        assert_eq!(read(&[0x61, 0xff, 0xc8, 0x01], false), (1..=100).rev().collect::<Vec<i64>>());
        assert_eq!(read(&[0xfd, 0x04, 0x03, 0x00], false), [2, -2, 0]);
        assert_eq!(read(&[0x0a, 0x27, 0x10], true), [5000; 5]);
        let direct = [0x5e, 0x03, 0x5c, 0xa1, 0xab, 0x1e, 0xde, 0xad, 0xbe, 0xef];
        assert_eq!(read(&direct, true), [0x5ca1, 0xab1e, 0xdead, 0xbeef].map(signed));
        let falling = [0xc6, 0x09, 0x04, 0x01, 0x22, 0x42, 0x42, 0x46];
        assert_eq!(read(&falling, true), [2, 1, -1, -3, -7, -9, -13, -15, -19, -25]);
        let patched = [
            0x8e, 0x13, 0x2b, 0x21, 0x07, 0xd0, 0x1e, 0x00, 0x14, 0x70, 0x28, 0x32, 0x3c, 0x46, 0x50, 0x5a,
            0x64, 0x6e, 0x78, 0x82, 0x8c, 0x96, 0xa0, 0xaa, 0xb4, 0xbe, 0xfc, 0xe8,
        ];
        let values: Vec<i64> = (0..20)
            .map(|n| match n {
                0 => 2030,
                1 => 2000,
                2 => 2020,
                3 => 1_000_000,
                n => 2000 + 10 * n,
            })
            .collect();
        assert_eq!(read(&patched, true), values);
        // A truncated run ends the values.
        assert_eq!(read(&[0x0a, 0x27, 0x10, 0x5e], true), [5000; 5]);
    }
}
