//! Accounts: an administrator always exists, grants belong to objects rather than names, and dropped users and roles leave
//! nothing behind.

use std::collections::BTreeSet;
use std::sync::Arc;

use stevedore_types::privilege::Privilege as P;

use super::*;
use crate::accounts::*;
use crate::catalog;

fn account(command: AccountCommand) -> Command {
    Command::Account(command)
}

fn create(name: &str, role: Option<&str>) -> Command {
    account(AccountCommand::CreateUser {
        name: name.into(),
        password: PasswordHash("hash".into()),
        default_role: role.map(str::to_owned),
        disabled: false,
        if_not_exists: false,
        or_replace: false,
    })
}

fn alter(name: &str, change: UserChange) -> Command {
    account(AccountCommand::AlterUser { name: name.into(), if_exists: false, changes: vec![change] })
}

fn drop_user(name: &str) -> Command {
    account(AccountCommand::DropUser { name: name.into(), if_exists: false })
}

fn role(name: &str) -> Command {
    account(AccountCommand::CreateRole { name: name.into(), comment: String::new(), if_not_exists: false })
}

fn drop_role(name: &str) -> Command {
    account(AccountCommand::DropRole { name: name.into(), if_exists: false })
}

fn to_role(name: &str) -> Grantee {
    Grantee::Role(name.into())
}

fn to_user(name: &str) -> Grantee {
    Grantee::User(name.into())
}

fn grant_role(role: &str, to: Grantee) -> Command {
    account(AccountCommand::GrantRole { role: role.into(), to })
}

fn grant(privilege: P, object: Object, to: Grantee) -> Command {
    account(AccountCommand::Grant { object, privileges: BTreeSet::from([privilege]), to })
}

impl World {
    /// Creates a state with the administrator `root`.
    fn with_root() -> Self {
        let mut world = Self::new();
        world.ok(create("root", Some(ACCOUNT_ADMIN)));
        world
    }

    fn rights(&self, user: &str) -> Rights {
        let who = Identity { principal: Principal::User(user.into()), ..Identity::default() };
        Rights::of(Arc::new(self.state.clone()), &who).unwrap()
    }

    fn may(&self, user: &str, privilege: P, object: &Object) -> bool {
        self.rights(user).may(privilege, object).unwrap()
    }
}

#[test]
fn without_users_everything_is_open_and_the_first_one_is_an_administrator() {
    let mut world = World::new();
    let open = || Rights::of(Arc::new(world.state.clone()), &Identity::default());
    assert!(open().unwrap().is_unlimited());
    for refused in [create("ada", None), create("ada", Some(PUBLIC))] {
        let error = world.refused(refused).to_string();
        assert!(
            error.contains("the first user must be an administrator") && error.contains("DEFAULT_ROLE"),
            "{error}"
        );
    }
    world.ok(create("ada", Some(ACCOUNT_ADMIN)));
    let nobody = Rights::of(Arc::new(world.state.clone()), &Identity::default()).map(drop).unwrap_err();
    assert_eq!(nobody.kind(), ErrorKind::Unauthenticated);
    assert!(world.rights("ada").is_unlimited());
}

#[test]
fn an_administrator_who_can_sign_in_is_always_left() {
    let mut world = World::with_root();
    world.ok(role("chief"));
    world.ok(create("ada", Some("chief")));
    world.ok(grant_role(ACCOUNT_ADMIN, to_role("chief")));
    // Either administrator may be removed while the other remains.
    world.ok(alter("root", UserChange::Disabled(true)));
    for refused in [
        drop_user("ada"),
        alter("ada", UserChange::Disabled(true)),
        drop_role("chief"),
        account(AccountCommand::RevokeRole { role: ACCOUNT_ADMIN.into(), from: to_role("chief") }),
        account(AccountCommand::RevokeRole { role: "chief".into(), from: to_user("ada") }),
    ] {
        let error = world.refused(refused.clone()).to_string();
        assert!(error.contains("no administrator would be left"), "{refused:?}: {error}");
    }
    world.ok(alter("root", UserChange::Disabled(false)));
    world.ok(drop_user("ada"));
    assert!(world.refused(drop_user("root")).to_string().contains("the last one"));
}

#[test]
fn roles_have_each_other_but_not_in_a_circle() {
    let mut world = World::with_root();
    for name in ["a", "b", "c"] {
        world.ok(role(name));
    }
    world.ok(create("ada", Some("a")));
    world.ok(grant_role("b", to_role("a")));
    world.ok(grant_role("c", to_role("b")));
    for (granted, to) in [("a", "c"), ("a", "b"), ("a", "a")] {
        assert!(world.refused(grant_role(granted, to_role(to))).to_string().contains("in a circle"));
    }
    let table = Object::Table(world.table("t"));
    world.ok(grant(P::Select, table.clone(), to_role("c")));
    assert!(world.may("ada", P::Select, &table) && !world.may("ada", P::Insert, &table));
    world.ok(drop_role("b"));
    assert!(!world.rights("ada").sees(&table).unwrap());
}

#[test]
fn grants_are_of_objects_and_not_of_their_names() {
    let mut world = World::with_root();
    world.ok(create("ada", None));
    let first = Object::Table(world.table("t"));
    world.ok(grant(P::Select, first.clone(), to_user("ada")));
    let dropped = Command::DropTable { database: "default".into(), name: "t".into(), if_exists: false };
    world.ok(dropped.clone());
    let second = Object::Table(world.table("t2"));
    assert!(!world.may("ada", P::Select, &second));
    world.ok(Command::UndropTable { database: "default".into(), name: "t".into() });
    assert!(world.may("ada", P::Select, &first));
    // A grant on a database applies to all its current and future objects.
    let database = Object::Database(catalog::database(&world.state, "default").unwrap().unwrap().id);
    world.ok(grant(P::Insert, database.clone(), to_user("ada")));
    assert!(world.may("ada", P::Insert, &second) && !world.may("ada", P::Drop, &database));
}

#[test]
fn what_is_created_has_an_owner_whose_task_keeps_him() {
    let mut world = World::with_root();
    world.ok(role("etl"));
    world.ok(create("ada", Some("etl")));
    let owned = |command: Command| Command::Owned { owner: to_role("etl"), command: Box::new(command) };
    world.ok(owned(Command::CreateTable(new_table("t"))));
    let table = Object::Table(catalog::table(&world.state, "default", "t").unwrap().unwrap().id);
    assert!(world.may("ada", P::Ownership, &table) && world.may("ada", P::Drop, &table));
    world.ok(owned(super::tasks::create("k", super::tasks::definition(None, &[]))));
    let error = world.refused(drop_role("etl")).to_string();
    assert!(error.contains("task 'k' is its own") && error.contains("GRANT OWNERSHIP ON TASK k"), "{error}");
    let task = Object::Task(crate::tasks::task(&world.state, "k").unwrap().unwrap().id);
    world.ok(account(AccountCommand::GiveOwnership { object: task.clone(), to: to_role(ACCOUNT_ADMIN) }));
    world.ok(drop_role("etl"));
    assert_eq!(owner(&world.state, &table).unwrap(), None);
    // A new role of the same name inherits nothing.
    world.ok(role("etl"));
    world.ok(grant_role("etl", to_user("ada")));
    assert!(!world.rights("ada").sees(&table).unwrap());
    let gone = Identity { principal: Principal::Owner(to_role("nobody")), ..Identity::default() };
    let error = Rights::of(Arc::new(world.state.clone()), &gone).map(drop).unwrap_err();
    assert!(error.to_string().contains("GRANT OWNERSHIP ON TASK"), "{error}");
}

#[test]
fn a_session_works_with_the_roles_that_it_chooses_among_its_own() {
    let mut world = World::with_root();
    world.ok(role("reader"));
    world.ok(role("writer"));
    world.ok(create("ada", Some("reader")));
    world.ok(grant_role("writer", to_user("ada")));
    let table = Object::Table(world.table("t"));
    world.ok(grant(P::Select, table.clone(), to_role("reader")));
    world.ok(grant(P::Insert, table.clone(), to_role("writer")));
    let with = |current: Option<&str>, alone: bool| {
        let roles = ActiveRoles { current: current.map(str::to_owned), alone };
        let who = Identity { principal: Principal::User("ada".into()), roles, ..Identity::default() };
        let rights = Rights::of(Arc::new(world.state.clone()), &who).unwrap();
        let may = |privilege| rights.may(privilege, &table).unwrap();
        (may(P::Select), may(P::Insert), rights.current_role().map(str::to_owned))
    };
    assert_eq!(with(None, false), (true, true, Some("reader".into())));
    assert_eq!(with(None, true), (true, false, Some("reader".into())));
    assert_eq!(with(Some("writer"), true), (false, true, Some("writer".into())));
    // Setting a role that the user lacks has no effect.
    assert_eq!(with(Some(ACCOUNT_ADMIN), true), (true, false, Some("reader".into())));
}

#[test]
fn a_session_may_have_more_roles_than_its_user() {
    let mut world = World::with_root();
    world.ok(role("reader"));
    world.ok(create("ada", None));
    let table = Object::Table(world.table("t"));
    world.ok(grant(P::Select, table.clone(), to_role("reader")));
    let rights = |roles: &[&str]| {
        let of_session = roles.iter().map(|role| (*role).to_owned()).collect();
        let who = Identity { principal: Principal::User("ada".into()), of_session, ..Identity::default() };
        Rights::of(Arc::new(world.state.clone()), &who).unwrap()
    };
    assert!(rights(&["reader", "unheard of"]).may(P::Select, &table).unwrap());
    assert_eq!(rights(&["reader", "unheard of"]).roles(), [PUBLIC, "reader"].map(str::to_owned).into());
    assert!(rights(&[ACCOUNT_ADMIN]).is_unlimited());
    // None of its privileges remain.
    assert!(!world.may("ada", P::Select, &table));
}

#[test]
fn the_last_administrator_has_a_password() {
    let mut world = World::new();
    let without = |name: &str| {
        account(AccountCommand::CreateUser {
            name: name.into(),
            password: PasswordHash::NONE,
            default_role: Some(ACCOUNT_ADMIN.to_owned()),
            disabled: false,
            if_not_exists: false,
            or_replace: false,
        })
    };
    assert!(world.refused(without("ada")).to_string().contains("with a password"));
    world.ok(create("root", Some(ACCOUNT_ADMIN)));
    world.ok(without("ada"));
    for command in [drop_user("root"), alter("root", UserChange::Password(PasswordHash::NONE))] {
        assert!(world.refused(command).to_string().contains("no administrator would be left"));
    }
}

#[test]
fn a_closed_session_is_remembered_until_its_tokens_have_ended() {
    let mut world = World::with_root();
    let close = |session: u128, ends_on_ms| {
        account(AccountCommand::CloseSession { session: Uuid::from_u128(session), ends_on_ms })
    };
    let is_closed = |world: &World, session| is_closed(&world.state, Uuid::from_u128(session)).unwrap();
    world.ok(close(2, world.now_ms + 3));
    assert!(is_closed(&world, 2) && !is_closed(&world, 1));
    world.now_ms += 10;
    world.ok(close(1, world.now_ms + 10));
    assert!(is_closed(&world, 1) && !is_closed(&world, 2));
}

fn new_token(user: &str, name: &str, lives_ms: i64) -> NewToken {
    NewToken { user: user.into(), name: name.into(), hash: "h".into(), comment: String::new(), lives_ms }
}

impl World {
    /// Returns the id of the new or existing token.
    fn make_token(&mut self, token: NewToken, if_not_exists: bool, or_replace: bool) -> (u64, bool) {
        match self.ok(account(AccountCommand::CreateToken { token, if_not_exists, or_replace })) {
            CommandResult::Created { id, created } => (id, created),
            other => panic!("{other:?}"),
        }
    }

    fn tokens(&self) -> Vec<u64> {
        access_tokens(&self.state).unwrap().into_iter().map(|token| token.id).collect()
    }
}

#[test]
fn a_token_has_its_name_until_it_ends_and_another_one_another_number() {
    let mut world = World::with_root();
    let (first, _) = world.make_token(new_token("root", "etl", 100), false, false);
    let again =
        |token| account(AccountCommand::CreateToken { token, if_not_exists: false, or_replace: false });
    let error = world.refused(again(new_token("root", "etl", 100))).to_string();
    assert!(error.contains("token 'etl' of user 'root' exists already"), "{error}");
    assert_eq!(world.make_token(new_token("root", "etl", 100), true, false), (first, false));
    let (second, _) = world.make_token(new_token("root", "etl", 100), false, true);
    assert!(second > first && access_token(&world.state, first).unwrap().is_none());
    world.now_ms += 100;
    let (third, created) = world.make_token(new_token("root", "etl", 100), true, false);
    assert!(created && world.tokens() == [third]);
    for (refused, why) in [
        (new_token("eve", "etl", 100), "user 'eve' does not exist"),
        (new_token("root", "", 100), "cannot be the name of a token"),
        (new_token("root", "long", 366 * stevedore_types::clock::DAY_MS + 1), "366 days at most"),
        (new_token("root", "short", 0), "366 days at most"),
    ] {
        let error = world.refused(again(refused)).to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn tokens_go_with_their_users_and_are_not_without_number() {
    let mut world = World::with_root();
    world.ok(create("ada", None));
    for i in 0..100 {
        world.make_token(new_token("ada", &format!("t{i}"), 1_000), false, false);
    }
    let (of_root, _) = world.make_token(new_token("root", "t0", 1_000), false, false);
    let more = new_token("ada", "more", 1_000);
    let more = account(AccountCommand::CreateToken { token: more, if_not_exists: false, or_replace: false });
    assert!(world.refused(more.clone()).to_string().contains("user 'ada' has 100 tokens"));
    let drop =
        |if_exists| account(AccountCommand::DropToken { user: "ada".into(), name: "t0".into(), if_exists });
    world.ok(drop(false));
    assert!(world.refused(drop(false)).to_string().contains("token 't0' of user 'ada' does not exist"));
    world.ok(drop(true));
    world.ok(more);
    world.ok(drop_user("ada"));
    assert_eq!(world.tokens(), [of_root]);
}

#[test]
fn a_user_has_none_of_the_files_of_who_had_the_name_before() {
    let mut world = World::with_root();
    let stage = |world: &World| user(&world.state, "ada").unwrap().unwrap().stage;
    world.ok(create("ada", None));
    // Files from before accounts existed are found by the user's name.
    assert_eq!(stage(&world), None);
    world.ok(alter("ada", UserChange::Disabled(true)));
    assert_eq!(stage(&world), None);
    world.ok(drop_user("ada"));
    world.ok(create("ada", None));
    let second = stage(&world);
    assert!(second.is_some());
    world.ok(alter("ada", UserChange::Password(PasswordHash("other".into()))));
    assert_eq!(stage(&world), second);
    world.ok(drop_user("ada"));
    world.ok(create("ada", None));
    assert!(stage(&world) > second);
}

#[test]
fn upgrade_keeps_granted_stages_and_webhooks_working() {
    let mut world = World::blank();
    world.ok(Command::Bootstrap { cluster_id: "test".into() });
    world.ok(Command::RaiseLevel { level: 2, version: "0".into() });
    world.ok(create("root", Some(ACCOUNT_ADMIN)));
    world.ok(super::catalog::create_connection("k", false));
    world.ok(super::tasks::create_webhook());
    let names = ["given", "granted", "revoked"];
    for name in names {
        world.ok(create(name, None));
        let mut command = super::catalog::create_stage(name, Some("k"));
        if let ("revoked", Command::CreateStage { creator, .. }) = (name, &mut command) {
            name.clone_into(creator);
        }
        world.ok(Command::Owned { owner: to_user(name), command: Box::new(command) });
    }
    let object = Object::Connection(catalog::require_connection(&world.state, "k").unwrap().id);
    world.ok(grant(P::AccessConnection, object.clone(), to_user("granted")));
    let usable = |world: &World| {
        let access = sponsors::Access::Connection("k".into());
        names.map(|name| {
            sponsors::is_allowed(&world.state, &sponsors::ReferenceKind::StageSource.of(name), &access)
                .unwrap()
        })
    };
    assert_eq!(usable(&world), [true, true, false]);
    world.ok(Command::RaiseLevel { level: sponsors::LEVEL, version: "0".into() });
    assert_eq!(usable(&world), [true, true, false]);
    assert!(world.may("given", P::Usage, &Object::Integration("hook".into())));

    let privileges = [P::AccessConnection].into();
    world.ok(account(AccountCommand::Revoke { object, privileges, from: to_user("granted") }));
    assert_eq!(usable(&world), [true, false, false]);
}
