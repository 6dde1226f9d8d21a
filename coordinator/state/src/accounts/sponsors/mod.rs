//! Sponsors: the users and roles by whose privileges one object uses another, as a stage uses a connection.
//!
//! The privilege is checked on each use, so REVOKE takes effect. The sponsor is normally the owner. It is recorded separately
//! because an administrator can give a team a stage without its connection, and because nobody may gain the privileges of another
//! role by transferring an object to it.

mod access;
mod changes;
mod reference;

pub use access::Access;
pub use changes::AccessChange;
pub(crate) use changes::{forget_grantee, run, upgrade};
pub use reference::{Reference, ReferenceKind};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result, quote};

use super::{Grantee, Rights, has_users};
use crate::catalog::Stage;
use crate::view::ReadView;

/// The feature level from which sponsors are recorded, and webhooks have privileges.
pub const LEVEL: u32 = 3;

/// Fails unless a sponsor of the reference has `access`. The error does not name its target, which the user may not see.
pub fn require(view: &dyn ReadView, reference: &Reference, access: &Access) -> Result<()> {
    if is_allowed(view, reference, access)? {
        return Ok(());
    }
    let sponsor = |sponsor: &Grantee| format!("{} {}", sponsor.kind(), quote::identifier(sponsor.name()));
    let (target, grant) = access.describe();
    let remedy = "a user who has the privilege can set it again";
    let hint = match reference.sponsors(view)?.first().map(sponsor) {
        Some(sponsor) => format!("{remedy}, or an administrator can run GRANT {grant} TO {sponsor}"),
        None => remedy.to_owned(),
    };
    Err(Error::denied(format!("{reference} may no longer use {target}")).about(&reference.name).hint(hint))
}

pub fn is_allowed(view: &dyn ReadView, reference: &Reference, access: &Access) -> Result<bool> {
    for sponsor in reference.sponsors(view)? {
        if access.is_granted_to(view, &sponsor)? {
            return Ok(true);
        }
    }
    Ok(!has_users(view)?)
}

/// Checks that a stage may still use its credentials to read or write, unless the user could use them directly.
pub fn require_for_stage(
    rights: &Rights,
    stage: &Stage,
    privilege: Privilege,
    allows_ambient: bool,
) -> Result<()> {
    match Access::of_stage(&stage.kind, &[privilege], allows_ambient) {
        Some(access) if !access.is_held_by(rights)? => {
            require(&**rights.view(), &ReferenceKind::StageSource.of(&stage.name), &access)
        }
        _ => Ok(()),
    }
}
