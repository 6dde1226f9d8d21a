//! Turns the stored bytes of a file into blocks: unpacks, transcodes and splits them. Each member of an archive is a text of its
//! own, with its own byte order mark, header and line numbers.

use std::sync::Arc;

use bytes::Bytes;
use stevedore_types::file_format::{Compression, FileFormat};
use stevedore_types::{Error, Result};

use super::footer_check::FooterCheck;
use super::member_directories::MemberDirectories;
use super::splitter::{Splitter, splitter};
use super::utf8_check::Utf8Check;
use crate::blocks::TextBlock;
use crate::charset::{Transcoder, invalid_encoding};
use crate::decompress::{StoredFile, Unpacked, needs_unpacking, unpack};
use crate::errors;
use crate::limits::{ARCHIVE_SAMPLE_BYTES, DecompressLimits, TextLimits};
use crate::spec::DecodeSpec;

/// A block, and the part of its file that it belongs to.
#[derive(Debug)]
pub struct MemberBlock {
    pub block: TextBlock,
    /// The [label](crate::spec::Member::label) of the member. All of its blocks share one allocation.
    pub member: Option<Arc<str>>,
}

impl From<TextBlock> for MemberBlock {
    fn from(block: TextBlock) -> Self {
        Self { block, member: None }
    }
}

/// A callback that receives blocks. It may block.
pub type EachMemberBlock<'a> = dyn FnMut(MemberBlock) -> Result<()> + 'a;

/// The text of one file or member.
#[derive(Debug)]
struct Text {
    utf8: Utf8Check,
    transcoder: Transcoder,
    splitter: Box<dyn Splitter>,
    output: Output,
}

#[derive(Debug, Default)]
struct Output {
    /// The label of the encoding, for errors.
    encoding: String,
    member: Option<Arc<str>>,
    /// An upper bound on the records so far.
    records: usize,
    footer: Option<FooterCheck>,
    directories: Option<MemberDirectories>,
}

impl Output {
    fn emit(&mut self, block: TextBlock, each: &mut EachMemberBlock<'_>) -> Result<()> {
        if let Some(header) = block.header.as_ref().filter(|header| !header.fields().is_empty())
            && header.texts.last().is_some_and(|names| std::str::from_utf8(names).is_err())
        {
            return Err(invalid_encoding(header.line, &self.encoding));
        }
        self.records += block.max_records();
        if let Some(directories) = self.directories.take_if(|_| !block.bytes.is_empty()) {
            directories.report(&block);
        }
        if let Some(footer) = &mut self.footer {
            footer.push(&block);
        }
        each(MemberBlock { block, member: self.member.clone() })
    }

    fn check_footer(&mut self) {
        if let Some(footer) = self.footer.take() {
            footer.finish();
        }
    }
}

impl Text {
    fn new(spec: &Arc<DecodeSpec>, limits: TextLimits) -> Result<Self> {
        Ok(Self {
            utf8: Utf8Check::new(spec),
            transcoder: Transcoder::for_format(&spec.format)?,
            splitter: splitter(spec, limits),
            output: Output {
                encoding: spec.format.encoding.clone(),
                footer: FooterCheck::new(spec),
                ..Output::default()
            },
        })
    }

    fn push(&mut self, bytes: &[u8], is_last: bool, each: &mut EachMemberBlock<'_>) -> Result<()> {
        let each = &mut |block| self.output.emit(block, each);
        if !bytes.is_empty() {
            self.transcoder.push(bytes, &mut |text| self.splitter.push(text, each))?;
        }
        if is_last {
            self.transcoder.finish(&mut |text| self.splitter.push(text, each))?;
            self.splitter.finish(each)?;
            self.output.check_footer();
        }
        Ok(())
    }

    /// Like `push`, without copying text that needs no transcoding.
    fn push_shared(&mut self, bytes: &Bytes, is_last: bool, each: &mut EachMemberBlock<'_>) -> Result<()> {
        self.utf8.push(bytes)?;
        match self.transcoder.pass(bytes).filter(|_| !bytes.is_empty()) {
            Some(text) if is_last => {
                self.splitter.finish_with(&text, &mut |block| self.output.emit(block, each))?;
                self.output.check_footer();
                Ok(())
            }
            Some(text) => self.splitter.push_shared(&text, &mut |block| self.output.emit(block, each)),
            None => self.push(bytes, is_last, each),
        }
    }

    /// Whether this is a member of which enough has been read.
    fn is_sampled(&self, spec: &DecodeSpec) -> bool {
        self.output.member.is_some()
            && spec.records_per_member.is_some_and(|records| self.output.records > records)
    }
}

/// Turns the stored bytes of a file into blocks of records.
#[derive(Debug)]
pub struct TextInput {
    spec: Arc<DecodeSpec>,
    limits: TextLimits,
    path: String,
    decompress: DecompressLimits,
    text: Text,
    /// The bytes of members beyond their samples.
    unsampled: u64,
}

impl TextInput {
    /// Creates the input for a stream without a name. `codec` replaces the format's COMPRESSION.
    ///
    /// # Errors
    /// Invalid input for an unknown encoding.
    pub fn new(
        format: &FileFormat,
        codec: Compression,
        decompress: DecompressLimits,
        text: TextLimits,
    ) -> Result<Self> {
        let spec = DecodeSpec::new(FileFormat { compression: codec, ..format.clone() }, Vec::new());
        Self::for_file(&Arc::new(spec), "", decompress, text)
    }

    /// Creates the input for the file at `path`.
    ///
    /// # Errors
    /// Invalid input for an unknown encoding.
    pub fn for_file(
        spec: &Arc<DecodeSpec>,
        path: &str,
        decompress: DecompressLimits,
        limits: TextLimits,
    ) -> Result<Self> {
        Ok(Self {
            spec: Arc::clone(spec),
            limits,
            path: path.to_owned(),
            decompress,
            text: Text::new(spec, limits)?,
            unsampled: 0,
        })
    }

    /// Emits the blocks of a file, which may be slices of its chunks. The memory that this holds is bounded regardless of the
    /// compression ratio. Returns a note on the archive members that were skipped.
    ///
    /// # Errors
    /// The stream is damaged or truncated, a limit is exceeded, or `each` fails. The records before that are emitted.
    pub fn read(
        mut self,
        mut file: StoredFile<'_>,
        each: &mut EachMemberBlock<'_>,
    ) -> Result<Option<String>> {
        let result = if needs_unpacking(&self.path, &self.spec.format, &file.head()?)? {
            self.read_packed(file, each)
        } else {
            self.read_plain(file, each).map(|()| None)
        };
        if result.is_err() && !self.has_sample() {
            // If `each` failed, it will fail again. Report the first error.
            let _ = self.text.splitter.rescue(&mut |block| self.text.output.emit(block, each));
        }
        if self.has_sample() { Ok(None) } else { result }
    }

    fn read_plain(&mut self, mut file: StoredFile<'_>, each: &mut EachMemberBlock<'_>) -> Result<()> {
        loop {
            let chunk = file.next(usize::MAX)?;
            // A file in one chunk can become one block. Its store may still report at the end that it has changed.
            let is_last = chunk.is_empty() || (chunk.len() as u64 == file.size && file.has_ended()?);
            self.text.splitter.count_input(chunk.len() as u64);
            self.text.push_shared(&chunk, is_last, each)?;
            if is_last {
                return Ok(());
            }
        }
    }

    fn read_packed(
        &mut self,
        file: StoredFile<'_>,
        each: &mut EachMemberBlock<'_>,
    ) -> Result<Option<String>> {
        let (spec, path) = (Arc::clone(&self.spec), self.path.clone());
        let selection =
            unpack(file, &path, &spec.format, self.decompress, &mut |event| self.add(event, each))?;
        if let Some(findings) = &spec.findings {
            selection.report_to(findings);
        }
        // After the last member, this accounts for the remaining input bytes.
        self.text.push(&[], true, each)?;
        Ok(selection.note())
    }

    fn add(&mut self, event: Unpacked<'_>, each: &mut EachMemberBlock<'_>) -> Result<()> {
        let is_sampled = self.text.is_sampled(&self.spec);
        match event {
            Unpacked::Read(bytes) => self.text.splitter.count_input(bytes as u64),
            Unpacked::Begin(path) => {
                self.text.output.member = Some(errors::member(path).into());
                self.text.output.directories = MemberDirectories::new(path, &self.spec);
            }
            Unpacked::Data(bytes) if is_sampled => self.unsampled += bytes.len() as u64,
            Unpacked::Data(bytes) => {
                self.text.utf8.push(bytes)?;
                self.text.push(bytes, false, each)?;
            }
            Unpacked::End => {
                if !is_sampled {
                    self.text.push(&[], true, each)?;
                }
                self.text = Text::new(&self.spec, self.limits)?;
            }
        }
        if self.has_sample() { Err(Error::cancelled("the sample is complete")) } else { Ok(()) }
    }

    /// Whether the sample that [`DecodeSpec::records_per_member`] asks for is complete.
    fn has_sample(&self) -> bool {
        self.unsampled > ARCHIVE_SAMPLE_BYTES
    }
}
