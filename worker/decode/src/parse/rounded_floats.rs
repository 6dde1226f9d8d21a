//! Reports a FLOAT column that loses digits, which surprises users of databases whose FLOAT has 64 bits.

use std::cell::Cell;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Float32Type, Float64Type};

use super::Reason;
use super::lossless::float_is;
use super::rounded_numbers::exact_scale;
use super::values::{FloatText, ValueText};
use crate::Padded;
use crate::findings::{Finding, Findings};
use crate::spec::DecodeSpec;

/// The values of a batch that are examined.
const SAMPLED_VALUES: usize = 64;

/// A shorter number always fits. A longer one is a computed DOUBLE, whose last digits nobody expects a FLOAT to keep.
fn is_doubtful(number: &[u8]) -> bool {
    (8..=15).contains(&number.len())
}

/// Whether a sample of DOUBLE values has one that FLOAT would round.
pub(crate) fn exceeds_float(array: &ArrayRef) -> bool {
    let Some(values) = array.as_primitive_opt::<Float64Type>() else { return false };
    values.iter().flatten().take(SAMPLED_VALUES).any(|value| {
        let text = value.to_string();
        is_doubtful(text.as_bytes()) && !float_is(value as f32, text.as_bytes(), true)
    })
}

/// Where the rounding of a column is reported.
#[derive(Debug, Clone)]
pub(crate) struct RoundingReport {
    findings: Arc<Findings>,
    column: String,
    is_lossless: bool,
}

impl RoundingReport {
    /// A strict table rejects such values, unless LOSSLESS = FALSE accepts them.
    pub(crate) fn of_column(spec: &DecodeSpec, column: &str) -> Option<Self> {
        let findings = spec.findings.clone().filter(|_| !spec.contract.is_strict())?;
        Some(Self { findings, column: column.to_owned(), is_lossless: spec.cast.lossless })
    }

    /// For the n-th column, if it is an integer or DECIMAL of a table and the user has not written its cast.
    pub(crate) fn of_exact_column(spec: &DecodeSpec, index: usize) -> Option<Self> {
        if spec.cast_of(index).lossless || !spec.selection.stored_as_decoded.contains(&index) {
            return None;
        }
        let column = spec.columns.get(index)?;
        exact_scale(column.ty.as_ref()?)?;
        Self::of_column(spec, &column.name)
    }

    /// LOSSLESS lets a FLOAT round only fractions.
    fn is_rejected(&self, text: &[u8], value: f32) -> bool {
        self.is_lossless && !float_is(value, text, false)
    }

    pub(crate) fn send(&self, finding: Finding) {
        self.findings.add(finding, &self.column);
    }
}

pub(super) struct WatchedFloat {
    parser: FloatText<Float32Type>,
    report: Option<RoundingReport>,
    remaining_samples: Cell<usize>,
}

impl WatchedFloat {
    pub(super) fn new(parser: FloatText<Float32Type>, report: Option<RoundingReport>) -> Self {
        let samples = if report.is_some() { SAMPLED_VALUES } else { 0 };
        Self { parser, report, remaining_samples: Cell::new(samples) }
    }

    #[inline(always)]
    fn watch(&self, text: &[u8], value: f32) {
        if self.remaining_samples.get() > 0 && is_doubtful(text) {
            self.examine(text.trim_ascii(), value);
        }
    }

    #[cold]
    fn examine(&self, text: &[u8], value: f32) {
        match &self.report {
            Some(report) if !float_is(value, text, true) && !report.is_rejected(text, value) => {
                report.send(Finding::RoundedFloats);
                self.remaining_samples.set(0);
            }
            _ => self.remaining_samples.update(|samples| samples - 1),
        }
    }
}

impl ValueText for WatchedFloat {
    type Arrow = Float32Type;

    #[inline(always)]
    fn parse(&self, text: &[u8]) -> Result<f32, Reason> {
        self.parser.parse(text).inspect(|value| self.watch(text, *value))
    }

    #[inline(always)]
    fn parse_short(&self, text: Padded<'_>) -> Option<f32> {
        self.parser.parse_short(text).inspect(|value| self.watch(text.bytes(), *value))
    }

    #[inline(always)]
    fn parse_exact(&self, text: Padded<'_>) -> Option<f32> {
        self.parser.parse_exact(text)
    }

    fn keeps(&self, text: &[u8], value: f32) -> bool {
        self.parser.keeps(text, value)
    }
}
