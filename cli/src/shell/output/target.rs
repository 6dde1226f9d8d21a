//! Chooses the format and compression of an output file by its name.

use std::io::Write;
use std::path::Path;

use clap::ValueEnum;
use flate2::Compression;
use flate2::write::GzEncoder;
use stevedore_types::local_file::NewFile;
use stevedore_types::{Error, Result};

use super::Format;

/// Extensions that promise a format which the shell cannot write. Any other unknown one, such as `txt`, gets a drawn table.
const UNWRITABLE: &[&str] = &[
    "7z", "arrow", "arrows", "avro", "br", "bz2", "db", "duckdb", "feather", "geojson", "htm", "html", "ipc",
    "lz4", "ods", "orc", "pdf", "pkl", "pq", "psv", "snappy", "sqlite", "tar", "tgz", "xls", "xlsb", "xlsm",
    "xlsx", "xml", "xz", "yaml", "yml", "zip", "zst", "zstd",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) format: Format,
    pub(crate) is_gzip: bool,
}

impl Target {
    /// With `stated`, the name has no effect: a script may have relied on that.
    pub(crate) fn choose(file: Option<&Path>, stated: Option<Format>) -> Result<Self> {
        let (Some(file), None) = (file, stated) else {
            return Ok(Self { format: stated.unwrap_or(Format::Table), is_gzip: false });
        };
        let is_gzip = extension(file) == "gz";
        let extension = if is_gzip { extension(&file.with_extension("")) } else { extension(file) };
        if UNWRITABLE.contains(&extension.as_str()) {
            return Err(Error::not_supported(format!("writing a .{extension} file with --output")).hint(
                "end the name in .csv, .tsv, .json, .md or .parquet, and add .gz to compress it; Excel opens CSV; \
                 --format writes its format under any name",
            ));
        }
        Ok(Self { format: Format::from_str(&extension, true).unwrap_or(Format::Table), is_gzip })
    }

    pub(crate) fn create(self, path: &Path) -> Result<TargetFile> {
        let file = NewFile::create(path)?;
        Ok(match self.is_gzip {
            true => TargetFile::Gzip(Box::new(GzEncoder::new(file, Compression::default()))),
            false => TargetFile::Plain(file),
        })
    }
}

/// Like [`NewFile`], it appears only when it is finished.
pub(crate) enum TargetFile {
    Plain(NewFile),
    Gzip(Box<GzEncoder<NewFile>>),
}

impl TargetFile {
    pub(crate) fn writer(&mut self) -> &mut (dyn Write + Send) {
        match self {
            Self::Plain(file) => file,
            Self::Gzip(encoder) => encoder,
        }
    }

    pub(crate) fn finish(self) -> Result<()> {
        match self {
            Self::Plain(file) => file.finish(),
            Self::Gzip(encoder) => encoder.finish()?.finish(),
        }
    }
}

fn extension(file: &Path) -> String {
    file.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gives_its_format_or_is_refused() {
        for (name, stated, expected) in [
            ("a.CSV", None, Some((Format::Csv, false))),
            ("a.b.ndjson.gz", None, Some((Format::Json, true))),
            ("a.txt", None, Some((Format::Table, false))),
            ("a.xlsx", None, None),
            ("a.xml.gz", None, None),
            ("a.csv.zst", None, None),
            ("a.xlsx", Some(Format::Csv), Some((Format::Csv, false))),
            ("a.csv.gz", Some(Format::Json), Some((Format::Json, false))),
        ] {
            let target = Target::choose(Some(Path::new(name)), stated).ok();
            assert_eq!(target.map(|target| (target.format, target.is_gzip)), expected, "{name}");
        }
    }
}
