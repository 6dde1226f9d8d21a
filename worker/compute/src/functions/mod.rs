//! The functions of the dialect that DataFusion lacks or implements differently.
//!
//! Takes a statement's settings and returns scalar functions to register in its session. `stevedore_decode` computes casts,
//! VARIANT paths and vectors, so that queries, transforms and decoders agree on every value.

pub mod aggregates;
mod arithmetic;
mod bounded;
mod call;
pub mod cast;
mod chain;
mod checked;
pub mod dates;
mod definition;
mod duplicate_keys;
pub mod eager;
mod hashes;
pub mod json;
pub mod kernel;
pub mod list;
mod map;
mod nested;
mod now;
pub mod numbers;
mod operands;
mod regexp;
pub mod single_value;
mod sum;
pub mod text;
mod types;
pub mod variant;
mod vector;

use std::collections::HashMap;

pub use arithmetic::DIV;
pub use arithmetic::DIVIDE;
pub use bounded::bounded;
pub use cast::CAST;
pub use cast::TRY_CAST;
pub use cast::cast_with_epochs;
pub use chain::flatten;
pub use chain::is_operation;
pub use chain::is_variant;
pub use chain::type_of;
pub use checked::Arithmetic;
pub(crate) use checked::integer_remainder;
use chrono::{DateTime, Utc};
use datafusion::logical_expr::ScalarUDF;
pub use definition::argument_cast;
pub use json::path::parse as parse_path;
pub use map::MAP;
pub use numbers::NUMBER;
use stevedore_decode::spec::CastOptions;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, Result};
pub use variant::VARIANT_GET;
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
pub fn now_at(start: DateTime<Utc>) -> ScalarUDF {
    now::function(Some(start))
}
