//! What CREATE CATALOG needs besides SUPER. A catalog decides where credentials are sent, and where rows are written.

use stevedore_parser::catalog_options::{
    ADDRESS, CONNECTION_NAME, CatalogOptions, DEFAULT_LOCATION, S3_ENDPOINT, S3_SECRET_ACCESS_KEY, WAREHOUSE,
};
use stevedore_state::accounts::sponsors::ReferenceKind;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::{catalog, external_catalogs};
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result, quote};

/// The options that determine where rows are written.
const DESTINATION: [&str; 5] = [ADDRESS, WAREHOUSE, DEFAULT_LOCATION, S3_ENDPOINT, CONNECTION_NAME];

/// Without S3 keys, the machine's identity signs requests to addresses that the catalog chooses.
pub fn check_machine_identity(rights: &Rights, options: &CatalogOptions) -> Result<()> {
    let connection = options.get(CONNECTION_NAME).map(|name| catalog::connection(&**rights.view(), name));
    let has_keys = options.get(S3_SECRET_ACCESS_KEY).is_some()
        || connection.transpose()?.flatten().is_some_and(|of| of.storage_type == StoreKind::S3.as_str());
    let may = |privilege| rights.may(privilege, &Object::Everything);
    if has_keys || may(Privilege::CreateConnection)? || may(Privilege::Read)? && may(Privilege::Write)? {
        return Ok(());
    }
    let who = rights.shown();
    Err(Error::denied(format!("{who} may not create a catalog that can use the machine's identity")).hint(
        "give it S3 keys or an S3 connection, or ask an administrator to GRANT READ, WRITE ON *.* TO ROLE …",
    ))
}

/// Anyone who moves a catalog receives the rows that others load into it.
pub fn check_destination(rights: &Rights, name: &str, options: &CatalogOptions) -> Result<()> {
    let known = external_catalogs::catalog(&**rights.view(), name)?;
    let is_same = known.as_ref().is_some_and(|known| {
        DESTINATION.iter().all(|key| known.params.get(*key) == options.params.get(*key))
    });
    if is_same || may_redirect(rights, name)? {
        return Ok(());
    }
    let on = known.map_or_else(|| "*.*".to_owned(), |_| format!("CATALOG {}", quote::identifier(name)));
    Err(Error::denied(format!(
        "{} may not change where the rows of catalog '{name}' are written",
        rights.shown()
    ))
    .about(name)
    .hint(format!("choose another name, or ask an administrator to GRANT SELECT ON {on} TO ROLE …")))
}

/// Whether the name is unused, or the user has chosen the catalog's address, or may read all its tables.
pub(crate) fn may_redirect(rights: &Rights, name: &str) -> Result<bool> {
    let view = &**rights.view();
    let object = match external_catalogs::catalog(view, name)? {
        Some(catalog) => catalog.object(None, None),
        // Tasks and pipes continue to load when a dropped catalog is created again.
        None if external_catalogs::links(view)?.iter().any(|link| link.name.catalog == name) => {
            Object::Everything
        }
        None => return Ok(true),
    };
    let sponsors = ReferenceKind::CatalogAddress.of(name).sponsors(view)?;
    Ok(sponsors.iter().any(|sponsor| rights.includes(sponsor)) || rights.may(Privilege::Select, &object)?)
}
