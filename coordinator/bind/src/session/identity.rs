//! How the server identifies itself in a session. Databend's clients read `version()` and the catalog name, and accept only
//! Databend's forms.

use std::sync::LazyLock;

use stevedore_parser::ast::{CATALOG, OWN_CATALOG};
use stevedore_parser::session::Session;

/// The setting that chooses the forms.
pub const IDENTIFY_AS: &str = "identify_as";
/// Its value for Databend's clients.
pub const DATABEND: &str = "databend";
/// The reported Databend version, from which its clients decide what to send.
pub const DATABEND_VERSION: &str = "1.2.901";

/// SQLAlchemy looks for `vN.N.N-name(`.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let own = env!("CARGO_PKG_VERSION");
    format!("Stevedore {own} for Databend clients v{DATABEND_VERSION}-stevedore({own})")
});

/// The values of the session functions for a value of [`IDENTIFY_AS`].
pub(super) fn facts<'a>(user: &'a str, database: &'a str, identify_as: Option<&String>) -> Session<'a> {
    if identify_as.is_some_and(|value| value.eq_ignore_ascii_case(DATABEND)) {
        return Session { user, database, catalog: CATALOG, version: Some(&VERSION) };
    }
    Session { user, database, catalog: OWN_CATALOG, version: None }
}
