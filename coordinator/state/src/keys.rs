//! The keys of all records. Only those that contain a type of this crate are defined here.

pub(crate) use stevedore_records::keys::*;

use crate::accounts::{Grantee, Object};
use crate::catalog::views::ViewId;
use crate::external_catalogs::CatalogId;

pub(crate) fn legacy(object: &Object) -> Key {
    object.in_key(Key::new(b"Cl"))
}

pub(crate) fn view(id: ViewId) -> Key {
    Key::new(b"Cv").u64(id.0)
}

pub(crate) fn owner(object: &Object) -> Key {
    object.in_key(owners())
}

/// The grants on an external catalog and on everything in it.
pub(crate) fn grants_in(catalog: CatalogId) -> Key {
    grants().u8(b'e').u64(catalog.0)
}

pub(crate) fn grants_on(object: &Object) -> Key {
    object.in_key(grants())
}

pub(crate) fn grant(object: &Object, to: &Grantee) -> Key {
    let (kind, name) = match to {
        Grantee::Role(name) => (b'r', name),
        Grantee::User(name) => (b'u', name),
    };
    grants_on(object).u8(kind).text(name)
}
