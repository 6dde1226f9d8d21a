//! Hashes of strings and BINARY, and their hexadecimal and base64 encodings. Values of other types are hashed in their string
//! form.

use std::fmt::Write as _;

use arrow::array::ArrayRef;
use arrow::datatypes::UInt64Type;
use aws_lc_rs::digest::{SHA224, SHA256, SHA384, SHA512, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::Digest as _;
use siphasher::sip::SipHasher13;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use twox_hash::{XxHash32, XxHash64};

use super::call::Call;
use super::definition::{Definition, Inputs, Kind};

pub(super) fn definitions() -> Vec<Definition> {
    let text = |_: &Inputs<'_>| Ok(SqlType::String);
    let binary = |_: &Inputs<'_>| Ok(SqlType::Binary);
    let from_hex = Definition::new("unhex", &[Kind::Text], binary, |call| {
        let source = call.text(0)?;
        call.binaries(|row| {
            let value = source.at(row);
            hex::decode(value).map(Some).map_err(|reason| call.wrong(value, reason))
        })
    })
    .or(&["from_hex"]);
    let from_base64 = Definition::new("from_base64", &[Kind::Text], binary, |call| {
        let source = call.text(0)?;
        call.binaries(|row| {
            let value = source.at(row);
            STANDARD.decode(value).map(Some).map_err(|reason| call.wrong(value, reason))
        })
    });
    let to_binary = Definition::new("to_binary", &[Kind::Bytes], binary, |call| {
        Ok(arrow::compute::cast(&call.full(0)?, &call.returns.to_arrow())?)
    });
    vec![
        to_binary.lenient("try_to_binary", &[]),
        to_binary,
        Definition::new("md5", &[Kind::Bytes], text, |call| {
            digests(call, |bytes, out| push_hex(&md5::Md5::digest(bytes), out))
        }),
        Definition::new("sha", &[Kind::Bytes], text, |call| {
            digests(call, |bytes, out| {
                push_hex(&<sha1::Sha1 as sha1::Digest>::digest(bytes), out);
            })
        })
        .or(&["sha1"]),
        Definition::new("sha2", &[Kind::Bytes, Kind::Int], text, sha2_of),
        Definition::new(
            "crc32",
            &[Kind::Bytes],
            |_| Ok(SqlType::UInt32),
            |call| numbers(call, |bytes| crc32fast::hash(bytes).into()),
        ),
        Definition::new(
            "xxhash32",
            &[Kind::Bytes],
            |_| Ok(SqlType::UInt32),
            |call| numbers(call, |bytes| XxHash32::oneshot(0, bytes).into()),
        ),
        Definition::new(
            "xxhash64",
            &[Kind::Bytes],
            |_| Ok(SqlType::UInt64),
            |call| numbers(call, |bytes| XxHash64::oneshot(0, bytes)),
        ),
        Definition::new(
            "siphash64",
            &[Kind::Bytes],
            |_| Ok(SqlType::UInt64),
            |call| numbers(call, |bytes| SipHasher13::new().hash(bytes)),
        )
        .or(&["siphash"]),
        // Formats a number in hexadecimal, and hex-encodes the bytes of any other value.
        Definition::new("to_hex", &[Kind::Any], text, to_hex).or(&["hex"]),
        Definition::new("hex_encode", &[Kind::Bytes, Kind::Int], text, hex_encode).optional(1),
        from_hex.lenient("try_unhex", &["try_from_hex"]),
        from_hex,
        Definition::new("to_base64", &[Kind::Bytes], text, |call| {
            digests(call, |bytes, out| {
                STANDARD.encode_string(bytes, out);
            })
        }),
        from_base64.lenient("try_from_base64", &[]),
        from_base64,
    ]
}

fn digests(call: &Call<'_>, write: impl Fn(&[u8], &mut String)) -> Result<ArrayRef> {
    let source = call.bytes(0)?;
    call.texts(|row, out| {
        write(source.at(row), out);
        Ok(true)
    })
}

fn numbers(call: &Call<'_>, hash: impl Fn(&[u8]) -> u64) -> Result<ArrayRef> {
    let source = call.bytes(0)?;
    call.values::<UInt64Type>(|row| Ok(Some(hash(source.at(row)))))
}

#[inline]
fn push_hex(bytes: &[u8], out: &mut String) {
    // Unlike a table, arithmetic is vectorized.
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    let (blocks, rest) = bytes.as_chunks::<16>();
    for block in blocks {
        let mut digits = [[0; 2]; 16];
        for (pair, byte) in digits.iter_mut().zip(block) {
            *pair = [digit(byte >> 4), digit(byte & 15)];
        }
        out.extend(str::from_utf8(digits.as_flattened()));
    }
    for byte in rest {
        out.extend([char::from(digit(byte >> 4)), char::from(digit(byte & 15))]);
    }
}

/// AWS-LC is faster on processors without SHA instructions.
fn sha2_of(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, lengths) = (call.bytes(0)?, call.int(1)?);
    call.texts(|row, out| {
        let bytes = source.at(row);
        match lengths.at(row) {
            0 | 256 => push_hex(digest(&SHA256, bytes).as_ref(), out),
            224 => push_hex(digest(&SHA224, bytes).as_ref(), out),
            384 => push_hex(digest(&SHA384, bytes).as_ref(), out),
            512 => push_hex(digest(&SHA512, bytes).as_ref(), out),
            other => {
                return Err(Error::invalid(format!(
                    "invalid sha2 length {other}; valid lengths are 224, 256, 384 and 512 bits"
                )));
            }
        }
        Ok(true)
    })
}

/// As in Snowflake, a number is encoded as its text, and letters are in upper case unless the second argument is 0.
fn hex_encode(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, cases) = (call.bytes(0)?, call.optional_int(1)?);
    call.texts(|row, out| {
        push_hex(source.at(row), out);
        match cases.as_ref().map_or(1, |cases| cases.at(row)) {
            0 => {}
            1 => out.make_ascii_uppercase(),
            other => return Err(call.wrong(other, "the case must be 0 (lower) or 1 (upper)")),
        }
        Ok(true)
    })
}

fn to_hex(call: &Call<'_>) -> Result<ArrayRef> {
    let call = &call.read_as(0, |from| match from {
        SqlType::Binary => SqlType::Binary,
        ty if ty.is_integer() => SqlType::Int64,
        _ => SqlType::String,
    })?;
    if let Ok(source) = call.int(0) {
        return call.texts(|row, out| Ok(write!(out, "{:x}", source.at(row)).is_ok()));
    }
    digests(call, push_hex)
}
