//! Evaluates `LIKE '%word%'` and `ILIKE '%word%'` with one search through all strings of a batch.
//!
//! Arrow starts a search for each row, and for ILIKE also compiles a regular expression for each batch.

use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, BooleanArray, BooleanBufferBuilder, RecordBatch, StringArray};
use arrow::compute::kernels::comparison::ilike;
use arrow::compute::not;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::cast::as_string_array;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{LikeExpr, Literal};
use memchr::memmem;

type Expr = Arc<dyn PhysicalExpr>;

/// The Kelvin sign and the long s, the only other characters that ILIKE equates with ASCII letters.
const FOLDED_TO_ASCII: [&str; 2] = ["\u{212a}", "\u{17f}"];

/// Replaces each LIKE and ILIKE that only looks for a substring.
pub fn with_substring_searches(expr: Expr, schema: &Schema) -> Result<Expr> {
    let rewritten = expr.transform_up(|expr| match SubstringSearch::from_like(&expr, schema) {
        Some(search) => Ok(Transformed::yes(Arc::new(search) as Expr)),
        None => Ok(Transformed::no(expr)),
    });
    rewritten.data()
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SubstringSearch {
    operands: [Expr; 1],
    /// Not empty. If case is ignored, it is ASCII in lower case.
    word: String,
    ignores_case: bool,
    is_negated: bool,
}

impl SubstringSearch {
    fn from_like(expr: &Expr, schema: &Schema) -> Option<Self> {
        let like = expr.downcast_ref::<LikeExpr>()?;
        let pattern = like.pattern().downcast_ref::<Literal>()?.value().try_as_str()??;
        let word = pattern.strip_circumfix('%', '%')?;
        let ignores_case = like.case_insensitive();
        let is_supported = !word.is_empty()
            && !word.contains(['%', '_', '\\'])
            && (word.is_ascii() || !ignores_case)
            && like.expr().data_type(schema).ok()? == DataType::Utf8;
        is_supported.then(|| Self {
            operands: [Arc::clone(like.expr())],
            word: if ignores_case { word.to_ascii_lowercase() } else { word.to_owned() },
            ignores_case,
            is_negated: like.negated(),
        })
    }

    fn matches(&self, strings: &StringArray) -> Result<BooleanArray> {
        let offsets = strings.value_offsets();
        let bytes = &strings.value_data()[offsets[0] as usize..offsets[strings.len()] as usize];
        if !self.ignores_case {
            return Ok(rows_containing(strings, bytes, &self.word));
        }
        if FOLDED_TO_ASCII.iter().any(|letter| memmem::find(bytes, letter.as_bytes()).is_some()) {
            return Ok(ilike(strings, &StringArray::new_scalar(format!("%{}%", self.word)))?);
        }
        Ok(rows_containing(strings, &bytes.to_ascii_lowercase(), &self.word))
    }
}

/// `bytes` is the concatenation of `strings`, as written or in lower case.
fn rows_containing(strings: &StringArray, bytes: &[u8], word: &str) -> BooleanArray {
    let offsets = strings.value_offsets();
    let end_of = |row: usize| (offsets[row + 1] - offsets[0]) as usize;
    let finder = memmem::Finder::new(word);
    let mut found = BooleanBufferBuilder::new(strings.len());
    found.append_n(strings.len(), false);
    let mut row = 0;
    let mut position = 0;
    while let Some(distance) = finder.find(&bytes[position..]) {
        position += distance;
        while end_of(row) <= position {
            row += 1;
        }
        // If a row's first match extends into the next row, so do its later ones.
        found.set_bit(row, position + word.len() <= end_of(row));
        position = end_of(row);
    }
    BooleanArray::new(found.finish(), strings.nulls().cloned())
}

impl fmt::Display for SubstringSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let negation = if self.is_negated { "NOT " } else { "" };
        let operator = if self.ignores_case { "ILIKE" } else { "LIKE" };
        write!(f, "{} {negation}{operator} %{}%", self.operands[0], self.word)
    }
}

impl PhysicalExpr for SubstringSearch {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.operands[0].nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let strings = self.operands[0].evaluate(batch)?.into_array(batch.num_rows())?;
        let matches = self.matches(as_string_array(&strings)?)?;
        Ok(ColumnarValue::Array(Arc::new(if self.is_negated { not(&matches)? } else { matches })))
    }

    fn children(&self) -> Vec<&Expr> {
        self.operands.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(Self { operands: take_function_args("LIKE", children)?, ..Self::clone(&self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::ArrayRef;
    use datafusion::physical_expr::expressions::{Column, lit};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn matches_are_those_of_datafusion(
            mut strings in prop::collection::vec(prop::option::of("[kKsS]{0,4}|[kKsSäÄ%\n]{0,8}"), 1..40),
            last in "[k\u{212a}\u{17f}]?",
            word in r"[kKsS]{1,3}|[kSä%_\\]{0,3}",
            is_negated in any::<bool>(),
            ignores_case in any::<bool>(),
        ) {
            strings.push(Some(last));
            let strings: ArrayRef = Arc::new(StringArray::from(strings));
            let batch = RecordBatch::try_from_iter([("s", strings.slice(1, strings.len() - 1))])?;
            let column = Arc::new(Column::new("s", 0));
            let like: Expr = Arc::new(LikeExpr::new(is_negated, ignores_case, column, lit(format!("%{word}%"))));
            let search = with_substring_searches(Arc::clone(&like), batch.schema_ref())?;
            if !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphabetic()) {
                prop_assert!(search.is::<SubstringSearch>());
            }
            let values = |expr: &Expr| expr.evaluate(&batch)?.into_array(batch.num_rows());
            prop_assert_eq!(values(&search)?.to_data(), values(&like)?.to_data());
        }
    }
}
