//! Detects when the reader of the output has closed the pipe.

use std::io::{ErrorKind, Write};

/// A writer that records whether it was written to and whether it was closed.
pub(super) struct Watched<'a> {
    out: &'a mut (dyn Write + Send),
    /// Whether the other end of the pipe was closed.
    pub(super) is_closed: bool,
    /// Whether anything was written.
    pub(super) is_begun: bool,
}

impl<'a> Watched<'a> {
    pub(super) fn new(out: &'a mut (dyn Write + Send)) -> Self {
        Self { out, is_closed: false, is_begun: false }
    }

    fn noted<T>(&mut self, result: std::io::Result<T>) -> std::io::Result<T> {
        self.is_closed |= matches!(&result, Err(error) if error.kind() == ErrorKind::BrokenPipe);
        result
    }
}

impl Write for Watched<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.is_begun = true;
        let written = self.out.write(bytes);
        self.noted(written)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        let flushed = self.out.flush();
        self.noted(flushed)
    }
}
