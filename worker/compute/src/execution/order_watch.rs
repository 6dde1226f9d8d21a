//! Samples strings that a query orders against each other, and adds a note if they are numbers whose order as text can differ.
//!
//! Names, dates and numbers of one width give no note.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use arrow::array::AsArray;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility, create_udf};
use stevedore_types::diagnostic::{Code, Note};

use super::progress::ScanProgress;

const SAMPLED_VALUES: usize = 10_000;

/// Where the notes of a plan go. Callers that report notes set it after planning.
#[derive(Debug, Default)]
pub struct OrderNotes(OnceLock<Arc<ScanProgress>>);

impl OrderNotes {
    pub fn send_to(&self, progress: &Arc<ScanProgress>) {
        self.0.get_or_init(|| Arc::clone(progress));
    }
}

/// Shared by the operands of one sort key, comparison or aggregate.
#[derive(Clone)]
pub struct OrderWatch {
    sample: Arc<Mutex<Sample>>,
    notes: Arc<OrderNotes>,
}

impl OrderWatch {
    pub fn new(notes: Arc<OrderNotes>) -> Self {
        Self { sample: Arc::default(), notes }
    }

    /// Wraps a VARCHAR column in a function that samples its values and returns them unchanged.
    pub fn pass_through(&self, column: Expr) -> Expr {
        let field = column.qualified_name().1;
        let watch = self.clone();
        let body = Arc::new(move |arguments: &[ColumnarValue]| {
            if let ColumnarValue::Array(values) = &arguments[0]
                && let Some(values) = values.as_string_opt::<i32>()
                && let Some(progress) = watch.notes.0.get()
                && watch.sample.lock().unwrap_or_else(PoisonError::into_inner).add(values.iter().flatten())
            {
                progress.add_notes([note(&field)]);
            }
            Ok(arguments[0].clone())
        });
        let function =
            create_udf("__text_order", vec![DataType::Utf8], DataType::Utf8, Volatility::Immutable, body);
        function.call(vec![column])
    }
}

fn note(field: &str) -> Note {
    let text = format!(
        "the field '{field}' has numbers but is ordered as text, so 9 is greater than 10; cast it, as with ::DOUBLE"
    );
    Note::new(Code::TEXT_COMPARISON, text)
}

#[derive(Default)]
struct Sample {
    values: usize,
    /// The number of digits before the point in the first value.
    width: Option<usize>,
    is_finished: bool,
}

impl Sample {
    /// Returns `true` once, when all values so far are numbers whose order as text can differ.
    fn add<'a>(&mut self, values: impl Iterator<Item = &'a str>) -> bool {
        if self.is_finished {
            return false;
        }
        let mut is_misordered = false;
        for value in values.take(SAMPLED_VALUES).filter(|value| !value.is_empty()) {
            let digits = value.strip_prefix('-').unwrap_or(value);
            let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, ""));
            if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
                self.is_finished = true;
                return false;
            }
            is_misordered |= value.starts_with('-') || *self.width.get_or_insert(whole.len()) != whole.len();
            self.values += 1;
        }
        self.is_finished = is_misordered || self.values >= SAMPLED_VALUES;
        is_misordered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_of_several_widths_or_signs_are_misordered() {
        for (values, expected) in [
            (&["9.50", "", "100.25"][..], true),
            (&["9,5", "10,5"], true),
            (&["-1", "-2"], true),
            (&["02134", "10115"], false),
            (&["1.5", "2.25"], false),
            (&["9", "10", "n/a"], false),
            (&["2026-01-05", "2026-1-5"], false),
        ] {
            assert_eq!(Sample::default().add(values.iter().copied()), expected, "{values:?}");
        }
    }
}
