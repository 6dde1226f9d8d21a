//! Code shared by the fuzz targets: the harness, options and columns derived from a few bytes, and drivers that call the
//! decoders as a worker does.
//!
//! The input of a decoder target is [`KNOBS`] bytes that choose options, followed by the file. A target fails on an uncaught
//! panic (library panics that the decoders catch do not count), a violated property, memory use above the limits in [`memory`],
//! or the fuzzer's timeout.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic is how a target fails")]

pub mod columnar;
pub mod knobs;
#[allow(unsafe_code, reason = "implements `GlobalAlloc`")]
pub mod memory;
pub mod seeds;
pub mod targets;
pub mod text;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, Once};

/// How many bytes at the start of an input choose options.
pub const KNOBS: usize = 32;

static LAST_PANIC: Mutex<String> = Mutex::new(String::new());

/// Runs one input. Panics that the code under test catches are not failures, so this replaces the fuzzer's panic hook, which
/// would abort the process immediately.
pub fn run(body: impl FnOnce()) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        std::panic::set_hook(Box::new(|panic| {
            let trace = std::backtrace::Backtrace::capture();
            if let Ok(mut last) = LAST_PANIC.lock() {
                *last = format!("{panic}\n{trace}");
            }
        }));
    });
    if catch_unwind(AssertUnwindSafe(body)).is_err() {
        eprintln!("{}", LAST_PANIC.lock().map(|last| last.clone()).unwrap_or_default());
        std::process::abort();
    }
}

/// Splits an input into the option bytes and the rest.
pub fn split(input: &[u8]) -> (&[u8], &[u8]) {
    input.split_at(input.len().min(KNOBS))
}
