//! Window functions that replace individual calls in an optimized plan.

mod calendar;
mod segment_tree;
mod shift;
mod sliding;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::FieldRef;
pub use calendar::with_computed_bounds;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
pub use shift::shift;
pub use sliding::sliding;

/// Creates the evaluator of a call for each partition.
pub type Evaluators =
    Box<dyn Fn(PartitionEvaluatorArgs) -> DfResult<Box<dyn PartitionEvaluator>> + Send + Sync>;

/// The function for the one call whose result column is `result`.
pub fn function(name: &str, result: FieldRef, evaluators: Evaluators) -> Arc<WindowUDF> {
    let signature = Signature::variadic_any(Volatility::Immutable);
    Arc::new(WindowUDF::new_from_impl(Call { name: name.to_owned(), result, signature, evaluators }))
}

struct Call {
    name: String,
    /// Its name spells out the whole call, and so identifies it.
    result: FieldRef,
    signature: Signature,
    evaluators: Evaluators,
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.result.name())
    }
}

impl PartialEq for Call {
    fn eq(&self, other: &Self) -> bool {
        self.result == other.result
    }
}

impl Eq for Call {}

impl Hash for Call {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.result.hash(state);
    }
}

impl WindowUDFImpl for Call {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, _: WindowUDFFieldArgs) -> DfResult<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> DfResult<Box<dyn PartitionEvaluator>> {
        (self.evaluators)(args)
    }
}
