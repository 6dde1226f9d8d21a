//! The functions of the dialect that DataFusion lacks or implements differently.
//!
//! Takes a statement's settings and returns scalar functions to register in its session. `stevedore_decode` computes casts,
//! VARIANT paths and vectors, so that queries, transforms and decoders agree on every value.

#[doc(hidden)]
pub mod aggregates;
mod arithmetic;
mod bounded;
mod call;
#[doc(hidden)]
pub mod cast;
mod chain;
mod checked;
#[doc(hidden)]
pub mod dates;
mod definition;
mod duplicate_keys;
#[doc(hidden)]
pub mod eager;
mod hashes;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod kernel;
#[doc(hidden)]
pub mod list;
mod map;
mod nested;
mod now;
#[doc(hidden)]
pub mod numbers;
mod operands;
mod regexp;
#[doc(hidden)]
pub mod single_value;
mod sum;
#[doc(hidden)]
pub mod text;
mod types;
#[doc(hidden)]
pub mod variant;
mod vector;

use std::collections::HashMap;

#[doc(hidden)]
pub use arithmetic::DIV;
#[doc(hidden)]
pub use arithmetic::DIVIDE;
#[doc(hidden)]
pub use bounded::bounded;
#[doc(hidden)]
pub use cast::CAST;
#[doc(hidden)]
pub use cast::TRY_CAST;
#[doc(hidden)]
pub use cast::cast_with_epochs;
#[doc(hidden)]
pub use chain::flatten;
#[doc(hidden)]
pub use chain::is_operation;
#[doc(hidden)]
pub use chain::is_variant;
#[doc(hidden)]
pub use chain::type_of;
#[doc(hidden)]
pub use checked::Arithmetic;
pub(crate) use checked::integer_remainder;
use chrono::{DateTime, Utc};
use datafusion::logical_expr::ScalarUDF;
#[doc(hidden)]
pub use definition::argument_cast;
#[doc(hidden)]
pub use json::path::parse as parse_path;
#[doc(hidden)]
pub use map::MAP;
#[doc(hidden)]
pub use numbers::NUMBER;
use stevedore_decode::spec::CastOptions;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, Result};
#[doc(hidden)]
pub use variant::VARIANT_GET;
#[doc(hidden)]
pub use variant::{VARIANT_COMPARED_TEXT, VARIANT_TEXT};

/// Reads the cast settings `timezone` and `numeric_cast_option`.
///
/// # Errors
/// Returns an invalid-input error for an unknown value.
pub fn cast_options(settings: &HashMap<String, String>) -> Result<CastOptions> {
    let plan = PlanOptions::from_settings(settings)?;
    let mut options = CastOptions::default();
    if plan.has_padded_directories {
        options.padded_directory_digits = usize::MAX;
    } else if plan.load_rules != LoadRules::default() {
        // As in inference, for which `007` is a code.
        options.padded_directory_digits = 2;
    }
    if let Some(timezone) = settings.get("timezone").filter(|text| !text.is_empty()) {
        options.timezone.clone_from(timezone);
    }
    match settings.get("numeric_cast_option").map(|text| text.to_ascii_lowercase()).as_deref() {
        None | Some("" | "rounding") => {}
        Some("truncating" | "truncate") => options.truncate = true,
        Some(other) => {
            return Err(Error::invalid(format!(
                "setting numeric_cast_option is '{other}'; allowed: rounding, truncating"
            )));
        }
    }
    Ok(options)
}

/// Every function to register for a statement with these settings.
#[doc(hidden)]
pub fn all(options: &CastOptions) -> Vec<ScalarUDF> {
    let mut functions = cast::functions(options);
    functions.extend(dates::functions(&functions, options));
    functions.extend(arithmetic::functions());
    functions.extend(checked::functions());
    functions.extend(variant::functions());
    functions.extend(vector::functions());
    functions.push(now::function(None));
    let mut definitions = dates::definitions();
    definitions.push(eager::definition());
    definitions.push(duplicate_keys::definition());
    definitions.extend(hashes::definitions());
    definitions.extend(text::definitions());
    definitions.extend(regexp::definitions());
    definitions.extend(numbers::definitions());
    definitions.extend(map::definitions());
    definitions.extend(json::definitions());
    definitions.extend(types::definitions());
    functions.extend(definitions.iter().flat_map(|definition| definition.functions(options)));
    functions
}

/// `now()` for a statement that started at `start`. It has the same value everywhere in the statement, wherever it is evaluated.
#[doc(hidden)]
pub fn now_at(start: DateTime<Utc>) -> ScalarUDF {
    now::function(Some(start))
}
