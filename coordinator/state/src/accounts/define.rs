//! CREATE, ALTER and DROP of users and roles. Every command must leave an administrator who can sign in with a password,
//! because a token issuer may be unavailable or be removed from the configuration.

use std::collections::BTreeSet;

use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, quote};
use uuid::Uuid;

use super::grants::require_role;
use super::{
    ACCOUNT_ADMIN, BUILT_IN_ROLES, Grantee, Object, PUBLIC, PasswordHash, Role, User, UserChange, grants,
    has_users, is_administrator, missing_grantee, owners, role, role_exists, roles, sponsors, tokens, user,
    users, with_their_roles,
};
use crate::catalog::objects::{DEFAULT_DATABASE, check_name};
use crate::catalog::views;
use crate::pipes::pipes;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{catalog, keyed, keys, tasks};

/// Maximum length of a user name in bytes. The name is sent in request headers.
const MAX_USER_NAME: usize = 96;
/// A wildcard among the names of former users. No real user can have this name.
const ANY_NAME: &str = "";
/// Maximum number of expired closed sessions that are deleted at a time.
const FORGET_BATCH_SIZE: usize = 16;

pub(super) fn put_user(writes: &mut WriteSet<'_>, user: &User) -> Outcome<()> {
    writes.put(keys::user(&user.name), user)?;
    Ok(())
}

pub(crate) fn put_role(writes: &mut WriteSet<'_>, role: &Role) -> Outcome<()> {
    writes.put(keys::role(&role.name), role)?;
    Ok(())
}

pub(super) fn new_stamp(writes: &mut WriteSet<'_>) -> Result<u64> {
    let mut last: u64 = writes.read(&keys::account_stamp())?.unwrap_or_default();
    let stamp = next(&mut last);
    writes.put(keys::account_stamp(), &last)?;
    Ok(stamp)
}

/// Ends all sessions. Used when this state may have missed closed sessions, changes to users, or the reuse of user names.
pub(crate) fn end_all_sessions(writes: &mut WriteSet<'_>, gap: u64) -> Outcome<()> {
    if !has_users(writes.view())? {
        return Ok(());
    }
    let last: u64 = writes.read(&keys::account_stamp())?.unwrap_or_default();
    writes.put(keys::account_stamp(), &last.saturating_add(gap))?;
    for mut user in users(writes.view())? {
        user.stamp = new_stamp(writes)?;
        put_user(writes, &user)?;
    }
    tokens::end_sessions(writes)?;
    writes.put(keys::former_user(ANY_NAME), &())?;
    Ok(())
}

/// Refuses a command that would leave a cluster with users but no administrator.
pub(super) fn check_administrator_left(writes: &WriteSet<'_>, what: &str) -> Outcome<()> {
    let all = users(writes.view())?;
    for user in &all {
        if !user.disabled && !user.password.is_none() && is_administrator(writes.view(), user)? {
            return Ok(());
        }
    }
    if all.is_empty() {
        return Ok(());
    }
    refuse(
        Error::conflict(format!("{what}: no administrator would be left who can sign in with a password"))
            .hint(format!("GRANT ROLE {ACCOUNT_ADMIN} TO another user first")),
    )
}

pub(super) fn create_user(
    writes: &mut WriteSet<'_>,
    name: &str,
    (password, default_role, disabled): (&PasswordHash, Option<&str>, bool),
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("user", name)?;
    if name.len() > MAX_USER_NAME || name.contains(|c: char| c == ':' || c.is_control()) {
        return refuse(
            Error::invalid(format!(
                "'{}' cannot be the name of a user: it has {MAX_USER_NAME} bytes at most, no colon and no control \
                 characters",
                name.escape_default().take(60).collect::<String>()
            ))
            .about(name),
        );
    }
    let is_first = !has_users(writes.view())?;
    let existing = user(writes.view(), name)?;
    if let Some(existing) = &existing {
        if if_not_exists {
            return Ok(CommandResult::Created { id: existing.stamp, created: false });
        }
        if !or_replace {
            return refuse(Error::already_exists(format!("user '{name}' exists already")).about(name));
        }
        remove(writes, &Grantee::User(name.to_owned()))?;
    }
    if let Some(role) = default_role {
        require_role(writes, role)?;
    }
    let stamp = new_stamp(writes)?;
    // A possible earlier user of this name may have left files, which must not belong to the new user.
    let is_former = |name| writes.view().get(&keys::former_user(name));
    let had_others = is_former(name)?.is_some() || is_former(ANY_NAME)?.is_some();
    let user = User {
        name: name.to_owned(),
        password: password.clone(),
        stamp,
        stage: had_others.then_some(stamp),
        roles: default_role.filter(|role| *role != PUBLIC).map(str::to_owned).into_iter().collect(),
        default_role: default_role.map(str::to_owned),
        disabled,
        created_on_ms: writes.now_ms,
    };
    put_user(writes, &user)?;
    if is_first {
        if disabled || user.password.is_none() || !is_administrator(writes.view(), &user)? {
            return refuse(
                Error::invalid(format!(
                    "the first user must be an administrator who can sign in with a password: from then on nobody \
                     else may do anything, and '{name}' could not help"
                ))
                .about(name)
                .hint(format!("CREATE USER {} IDENTIFIED BY '…' WITH DEFAULT_ROLE = '{ACCOUNT_ADMIN}'", writes.sql_name(name)?)),
            );
        }
        // All users may use the default warehouse until an administrator revokes this.
        let warehouse = Object::Warehouse(WorkerGroup::default());
        let everybody = Grantee::Role(PUBLIC.to_owned());
        grants::grant(writes, &warehouse, &BTreeSet::from([Privilege::Usage]), &everybody)?;
    }
    check_administrator_left(writes, &format!("user '{name}' cannot be replaced"))?;
    Ok(CommandResult::Created { id: stamp, created: true })
}

pub(super) fn alter_user(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_exists: bool,
    changes: &[UserChange],
) -> Outcome<CommandResult> {
    let Some(mut user) = user(writes.view(), name)? else {
        let missing = missing_grantee(&Grantee::User(name.to_owned()));
        return if if_exists { Ok(CommandResult::Done) } else { refuse(missing) };
    };
    for change in changes {
        match change {
            UserChange::Password(password) => {
                user.password = password.clone();
                user.stamp = new_stamp(writes)?;
            }
            UserChange::DefaultRole(role) => {
                require_role(writes, role)?;
                let has = with_their_roles(writes.view(), user.roles.iter().cloned())?;
                if role != PUBLIC && !has.contains(role) && !has.contains(ACCOUNT_ADMIN) {
                    let error = Error::invalid(format!("user '{name}' does not have role '{role}'"));
                    let hint =
                        format!("GRANT ROLE {} TO {} first", writes.sql_name(role)?, writes.sql_name(name)?);
                    return refuse(error.about(role).hint(hint));
                }
                user.default_role = Some(role.clone());
            }
            UserChange::Disabled(disabled) => {
                if *disabled != user.disabled {
                    user.stamp = new_stamp(writes)?;
                }
                user.disabled = *disabled;
            }
        }
    }
    put_user(writes, &user)?;
    check_administrator_left(writes, &format!("user '{name}' cannot be changed so"))?;
    Ok(CommandResult::Done)
}

pub(super) fn drop_user(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    let grantee = Grantee::User(name.to_owned());
    if user(writes.view(), name)?.is_none() {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing_grantee(&grantee))
        };
    }
    remove(writes, &grantee)?;
    if !has_users(writes.view())? {
        return refuse(
            Error::conflict(format!("user '{name}' cannot be dropped: it is the last one"))
                .about(name)
                .hint("without users everybody could do everything; create another administrator first"),
        );
    }
    check_administrator_left(writes, &format!("user '{name}' cannot be dropped"))?;
    Ok(CommandResult::Dropped { existed: true })
}

pub(super) fn create_role(
    writes: &mut WriteSet<'_>,
    name: &str,
    comment: &str,
    if_not_exists: bool,
) -> Outcome<CommandResult> {
    check_name("role", name)?;
    if role_exists(writes.view(), name)? {
        return match if_not_exists {
            true => Ok(CommandResult::Created { id: 0, created: false }),
            false => refuse(Error::already_exists(format!("role '{name}' exists already")).about(name)),
        };
    }
    let role = Role {
        name: name.to_owned(),
        roles: BTreeSet::new(),
        comment: comment.to_owned(),
        created_on_ms: writes.now_ms,
    };
    put_role(writes, &role)?;
    Ok(CommandResult::Created { id: 0, created: true })
}

pub(super) fn drop_role(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    if BUILT_IN_ROLES.contains(&name) {
        return refuse(Error::denied(format!("role '{name}' is built in and cannot be dropped")).about(name));
    }
    let grantee = Grantee::Role(name.to_owned());
    if role(writes.view(), name)?.is_none() {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing_grantee(&grantee))
        };
    }
    remove(writes, &grantee)?;
    check_administrator_left(writes, &format!("role '{name}' cannot be dropped"))?;
    Ok(CommandResult::Dropped { existed: true })
}

fn sql_name_of_view(writes: &WriteSet<'_>, view: &views::View) -> Result<String> {
    match catalog::databases(writes.view())?.iter().find(|database| database.id == view.database) {
        Some(database) if writes.level()? >= 3 && database.name != DEFAULT_DATABASE => {
            Ok(quote::table_name(&database.name, &view.name))
        }
        _ => writes.sql_name(&view.name),
    }
}

/// Removes a user or role with all its grants. Its objects pass to the administrators. Tasks, pipes and views run with their
/// owner's privileges, so they must be given another owner first.
fn remove(writes: &mut WriteSet<'_>, grantee: &Grantee) -> Outcome<()> {
    sponsors::forget_grantee(writes, grantee)?;
    let live = tasks::tasks(writes.view())?;
    for owned in owners(writes.view())?.into_iter().filter(|owned| owned.by == *grantee) {
        if let Object::View(id) = owned.object
            && let Some(view) = views::by_id(writes.view(), id)?
        {
            let name = &view.name;
            let error = Error::conflict(format!(
                "{grantee} cannot go: view '{name}' is its own, and reads with its rights"
            ));
            let name = sql_name_of_view(writes, &view)?;
            let hint = format!("GRANT OWNERSHIP ON VIEW {name} TO ROLE … first, or drop the view");
            return refuse(error.about(grantee.name()).hint(hint));
        }
        if let Object::Integration(name) = &owned.object
            && crate::alerts::options(writes.view(), name)?.watch.is_some()
        {
            let error = Error::conflict(format!(
                "{grantee} cannot be dropped: it owns notification integration '{name}', which watches with its privileges"
            ));
            let name = writes.sql_name(name)?;
            let hint =
                format!("GRANT OWNERSHIP ON INTEGRATION {name} TO ROLE … first, or drop the integration");
            return refuse(error.about(grantee.name()).hint(hint));
        }
        if let Object::Task(id) = owned.object {
            if let Some(task) = live.iter().find(|task| task.id == id) {
                return refuse(
                    Error::conflict(format!(
                        "{grantee} cannot go: task '{}' is its own, and runs with what it may do",
                        task.name
                    ))
                    .about(grantee.name())
                    .hint(format!(
                        "GRANT OWNERSHIP ON TASK {} TO ROLE … first, or drop the task",
                        writes.sql_name(&task.name)?
                    )),
                );
            }
            // A dropped task may still be running, and must not gain the administrators' privileges.
            continue;
        }
        if let Object::Pipe(id) = owned.object {
            // Likewise, a dropped pipe keeps its owner.
            let Some(pipe) = pipes(writes.view())?.into_iter().find(|pipe| pipe.id == id) else { continue };
            let name = pipe.name;
            let error = Error::conflict(format!("{grantee} cannot be dropped: it owns pipe '{name}'"));
            let name = writes.sql_name(&name)?;
            let hint = format!("GRANT OWNERSHIP ON PIPE {name} TO ROLE … first, or drop the pipe");
            return refuse(error.about(grantee.name()).hint(hint));
        }
        if let Object::Table(id) = owned.object
            && keyed::keyed_table(writes.view(), id)?.is_some()
        {
            if keyed::record(writes.view(), id)?.dropped_on_ms.is_some() {
                continue;
            }
            let error = Error::conflict(format!("{grantee} cannot be dropped: it owns a keyed table"));
            let hint = "system.keyed_tables lists it; transfer it with GRANT OWNERSHIP, or drop it";
            return refuse(error.about(grantee.name()).hint(hint));
        }
        writes.delete(keys::owner(&owned.object));
    }
    for grant in super::grants(writes.view(), None)?.into_iter().filter(|grant| grant.to == *grantee) {
        writes.delete(keys::grant(&grant.object, grantee));
    }
    match grantee {
        Grantee::User(name) => {
            tokens::drop_all(writes, name)?;
            writes.put(keys::former_user(name), &())?;
            writes.delete(keys::user(name));
        }
        Grantee::Role(name) => {
            for mut user in users(writes.view())? {
                let has_it_first = user.default_role.as_deref() == Some(name.as_str());
                if user.roles.remove(name) || has_it_first {
                    user.default_role = user.default_role.filter(|_| !has_it_first);
                    put_user(writes, &user)?;
                }
            }
            for mut role in roles(writes.view())? {
                if role.roles.remove(name) {
                    put_role(writes, &role)?;
                }
            }
            writes.delete(keys::role(name));
        }
    }
    Ok(())
}

pub(super) fn close_session(
    writes: &mut WriteSet<'_>,
    session: Uuid,
    ends_on_ms: UnixMillis,
) -> Outcome<CommandResult> {
    // Delete records of sessions that have expired anyway. Ids are random, so each call checks different ones.
    let own = keys::closed_session(session);
    for (key, value) in writes.view().scan(&keys::closed_sessions(), Some(&own), FORGET_BATCH_SIZE)? {
        if keys::decode::<UnixMillis>(&key, &value)? <= writes.now_ms {
            writes.delete(key);
        }
    }
    writes.put(own, &ends_on_ms)?;
    Ok(CommandResult::Done)
}
