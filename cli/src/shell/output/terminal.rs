//! Escapes control characters in CSV, TSV and JSON output to a terminal. Pipes and files get the values unchanged.

use std::io::{self, IsTerminal, Write};

use stevedore_types::printable::printable;

use super::Format;

/// Wraps a writer that leads to standard output. Each write must consist of whole UTF-8 characters.
pub(crate) struct Escaping<W> {
    out: W,
    is_on: bool,
}

impl<W: Write> Escaping<W> {
    pub(crate) fn new(out: W, format: Format) -> Self {
        // Tables escape each cell, since their layout depends on it.
        let is_raw = matches!(format, Format::Csv | Format::Tsv | Format::Json);
        Self { out, is_on: is_raw && io::stdout().is_terminal() }
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_on {
            return self.out.write(bytes);
        }
        self.out.write_all(printable(&String::from_utf8_lossy(bytes), &['\n', '\t']).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_terminal_gets_escapes() {
        for (is_on, expected) in [(true, "é\t\\u{1b}[2J\n"), (false, "é\t\u{1b}[2J\n")] {
            let mut writer = Escaping { out: Vec::new(), is_on };
            writer.write_all("é\t\u{1b}[2J\n".as_bytes()).unwrap();
            assert_eq!(writer.out, expected.as_bytes());
        }
    }
}
