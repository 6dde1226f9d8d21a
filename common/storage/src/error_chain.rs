//! Passes errors through other libraries, and finds them again in a chain of sources.

use std::error::Error as StdError;

use stevedore_types::Error;

/// Carries one of our errors through `object_store`.
pub(crate) fn carried(error: Error) -> object_store::Error {
    object_store::Error::Generic { store: "stevedore", source: Box::new(error) }
}

/// The first error of type `T` in a chain of sources.
pub(crate) fn find_source<'a, T: StdError + 'static>(e: &'a (dyn StdError + 'static)) -> Option<&'a T> {
    let mut at = Some(e);
    while let Some(e) = at {
        if let Some(found) = e.downcast_ref::<T>() {
            return Some(found);
        }
        at = e.source();
    }
    None
}

/// Returns the message of the innermost error in a source chain.
pub fn root_cause(e: &(dyn StdError + 'static)) -> String {
    let mut at = e;
    while let Some(source) = at.source() {
        at = source;
    }
    at.to_string()
}
