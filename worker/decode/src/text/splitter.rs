//! The interface of the splitters, and the choice of one for a format.

use bytes::Bytes;
use stevedore_types::Result;
use stevedore_types::file_format::FormatKind;

use crate::blocks::elements::ElementSplitter;
use crate::blocks::{BlockSplitter, TextBlock};
use crate::limits::TextLimits;
use crate::spec::DecodeSpec;
use crate::xml::XmlSplitter;

pub(crate) type EachBlock<'a> = dyn FnMut(TextBlock) -> Result<()> + 'a;

/// Splits UTF-8 text, which arrives in pieces of any size, into blocks of whole records.
pub(crate) trait Splitter: std::fmt::Debug + Send + Sync {
    /// Adds stored input bytes, which are attributed to the next block.
    fn count_input(&mut self, bytes: u64);

    fn push(&mut self, text: &[u8], each: &mut EachBlock<'_>) -> Result<()>;

    fn finish(&mut self, each: &mut EachBlock<'_>) -> Result<()>;

    /// Emits the complete records so far, after an error.
    fn rescue(&mut self, each: &mut EachBlock<'_>) -> Result<()>;

    /// Like `push`, but blocks may be slices of `text`.
    fn push_shared(&mut self, text: &Bytes, each: &mut EachBlock<'_>) -> Result<()> {
        self.push(text, each)
    }

    /// Like `push_shared` followed by `finish`.
    fn finish_with(&mut self, text: &Bytes, each: &mut EachBlock<'_>) -> Result<()> {
        self.push_shared(text, each)?;
        self.finish(each)
    }
}

pub(super) fn splitter(spec: &DecodeSpec, limits: TextLimits) -> Box<dyn Splitter> {
    let format = &spec.format;
    match format.kind {
        FormatKind::Xml => Box::new(XmlSplitter::new(format, limits, spec.findings.clone())),
        kind if kind == FormatKind::Json || !format.record_path.is_empty() => Box::new(
            ElementSplitter::new(limits)
                .with_record_path(&format.record_path)
                .reporting_to(spec.findings.clone())
                .reporting_missing_records_to(spec.findings.clone().filter(|_| spec.contract.is_of_load())),
        ),
        _ => {
            let mut splitter = Box::new(BlockSplitter::new(format, limits));
            splitter.read_for(spec);
            splitter
        }
    }
}

/// Implements the listed methods with the type's own methods of the same names.
macro_rules! forward {
    ($splitter:ty: $($method:ident($($text:ident: $ty:ty)?)),+) => {
        impl Splitter for $splitter {
            fn count_input(&mut self, bytes: u64) {
                Self::count_input(self, bytes);
            }

            $(fn $method(&mut self, $($text: $ty,)? each: &mut EachBlock<'_>) -> Result<()> {
                Self::$method(self, $($text,)? each)
            })+
        }
    };
}

forward!(BlockSplitter: push(text: &[u8]), finish(), rescue(), push_shared(text: &Bytes), finish_with(text: &Bytes));
forward!(ElementSplitter: push(text: &[u8]), finish(), rescue());
