//! Turns the stored bytes of a file into blocks: unpacks, transcodes and splits them. Each member of an archive is a text of its
//! own, with its own byte order mark, header and line numbers.

use std::sync::Arc;

use bytes::Bytes;
use stevedore_types::Result;
use stevedore_types::file_format::{Compression, FileFormat};

use super::footer_check::FooterCheck;
use super::member_directories::MemberDirectories;
use super::splitter::{Splitter, splitter};
use super::utf8_check::Utf8Check;
use crate::blocks::TextBlock;
use crate::charset::{Transcoder, invalid_encoding};
use crate::decompress::{Unpacked, UnpackedMembers, Unpacker};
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
    unpacker: Unpacker,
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
            unpacker: Unpacker::new(path, &spec.format, decompress),
            text: Text::new(spec, limits)?,
            unsampled: 0,
        })
    }

    /// Uses the members of a zip archive that other threads have decompressed.
    pub fn take_members_from(&mut self, members: UnpackedMembers) {
        self.unpacker.take_members_from(members);
    }

    /// Consumes the next bytes and emits the completed blocks, or all if the bytes are the last. The memory that one call holds
    /// is bounded regardless of the compression ratio. Blocks may be slices of `input`.
    ///
    /// # Errors
    /// The stream is damaged or truncated, a limit is exceeded, or `each` fails. The records before that are emitted.
    pub fn read(&mut self, input: &Bytes, is_last: bool, each: &mut EachMemberBlock<'_>) -> Result<()> {
        if self.is_done() {
            return Ok(());
        }
        self.text.splitter.count_input(input.len() as u64);
        let result = match self.unpacker.passes(input, is_last)? {
            true => self.text.push_shared(input, is_last, each),
            false => self.unpack(input, is_last, each),
        };
        if result.is_err() {
            // If `each` failed, it will fail again. Report the first error.
            let _ = self.text.splitter.rescue(&mut |block| self.text.output.emit(block, each));
        }
        result
    }

    fn unpack(&mut self, input: &[u8], is_last: bool, each: &mut EachMemberBlock<'_>) -> Result<()> {
        self.unpacker.push(input, is_last, &mut |event| {
            let is_sampled = self.text.is_sampled(&self.spec);
            match event {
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
            Ok(())
        })?;
        if let Some(findings) = self.spec.findings.as_ref().filter(|_| is_last) {
            self.unpacker.report_to(findings);
        }
        // After the last member, this accounts for the remaining input bytes.
        self.text.push(&[], is_last, each)
    }

    /// Whether the sample that [`DecodeSpec::records_per_member`] asks for is complete. Further bytes are ignored.
    pub fn is_done(&self) -> bool {
        self.unsampled > ARCHIVE_SAMPLE_BYTES
    }

    /// A note on the archive members that were skipped.
    pub fn note(&self) -> Option<String> {
        self.unpacker.note()
    }

    /// Like [`TextInput::read`] for bytes that are not the last, without telling members apart.
    ///
    /// # Errors
    /// Same as that method.
    pub fn push(&mut self, input: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.read(input, false, &mut |read| each(read.block))
    }

    /// Ends the file with its last bytes. A small file that needs no decompression or transcoding becomes one block.
    ///
    /// # Errors
    /// Same as [`TextInput::read`].
    pub fn finish_with(
        &mut self,
        input: &Bytes,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        self.read(input, true, &mut |read| each(read.block))
    }

    /// Ends the file and emits the rest.
    ///
    /// # Errors
    /// Same as [`TextInput::read`].
    pub fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.finish_with(&Bytes::new(), each)
    }
}
