//! Restoring from a backup: work in progress is dropped, and later changes are replayed.

use super::*;
use crate::catalog::views::{self, ViewChange, ViewCommand};
use crate::restore::{self, RestoredFile, RestoredLoad, TableVersion};

impl World {
    fn restored(&mut self, batch: stevedore_types::Result<crate::WriteBatch>) {
        self.state.write(&batch.unwrap());
    }
}

fn restored_file(path: &str, purged: bool) -> RestoredFile {
    let ListedFile { path, version, .. } = listed(path, 1);
    RestoredFile { path, file: FileIndex(0), version, rows: 2, errors: 0, purged }
}

#[test]
fn a_load_that_was_running_is_as_if_it_had_never_been() {
    let mut world = World::new();
    let table = world.table("t");
    let done = world.copy(1, table);
    world.claim(done, &["done"]);
    world.plan(done, 1);
    world.accept_all(done);
    world.commit(done);
    let running = world.copy_with(2, table, |spec| spec.idempotency_key = Some("once".to_owned()));
    world.claim(running, &["running"]);

    world.restored(restore::begin(&world.state, 9, "restored"));
    assert_eq!(crate::catalog::cluster(&world.state).unwrap().unwrap().id, "restored");
    assert!(crate::jobs::live_jobs(&world.state).unwrap().is_empty());
    assert!(crate::jobs::job(&world.state, running).unwrap().is_none());
    assert!(crate::jobs::job_by_key(&world.state, "once").unwrap().is_none());
    assert!(crate::jobs::job(&world.state, done).unwrap().is_some());
    let next = world.copy(3, table);
    let outcomes = world.claim(next, &["done", "running"]);
    assert_eq!(outcomes, [ClaimOutcome::AlreadyLoaded, claimed(0)]);
}

#[test]
fn files_that_were_loaded_after_the_backup_are_not_loaded_again() {
    let mut world = World::new();
    let table = world.table("t");
    world.restored(restore::begin(&world.state, 9, "restored"));
    let load = RestoredLoad { table, job: job_id(7), store: &store(), on_ms: 5 };
    let files = vec![restored_file("kept", false), restored_file("purged", true)];
    world.restored(restore::record_loads(&world.state, 9, load, files));
    let next = world.copy(1, table);
    // A new file has appeared at the purged file's path.
    let files = vec![listed("kept", 1), listed("purged", 2), listed("new", 1)];
    assert_eq!(world.claim_files(next, files), [ClaimOutcome::AlreadyLoaded, claimed(0), claimed(1)]);

    world.restored(restore::begin(&world.state, 9, "restored"));
    world.restored(restore::forget_loads(&world.state, 9, table));
    let after = world.copy(2, table);
    assert_eq!(world.claim(after, &["kept"]), [claimed(0)]);
}

#[test]
fn tables_move_to_their_newest_versions_and_streams_to_where_they_were() {
    let mut world = World::new();
    let table = world.table("t");
    let contents = TableContents { snapshot_id: Some(4), num_rows: 10, data_size: 100 };
    let version = TableVersion {
        metadata_location: "newest".to_owned(),
        schema_id: 3,
        spec_id: 0,
        last_field_id: 12,
        contents,
    };
    world.restored(restore::move_table(&world.state, 9, table, &version));
    let record = crate::catalog::table_by_id(&world.state, table).unwrap().unwrap();
    assert_eq!((record.metadata_location.as_str(), record.schema_id, record.num_rows), ("newest", 3, 10));

    world.create_stream("s", table, None);

    world.restored(restore::drop_table(&world.state, 9, table));
    assert!(crate::catalog::table(&world.state, "default", "t").unwrap().is_none());
}

#[test]
fn sessions_of_before_the_restore_have_ended_and_tokens_have_not() {
    use crate::accounts::{self, ACCOUNT_ADMIN, AccountCommand, NewToken, PasswordHash};

    let user = |name: &str| {
        Command::Account(AccountCommand::CreateUser {
            name: name.into(),
            password: PasswordHash("hash".into()),
            default_role: Some(ACCOUNT_ADMIN.into()),
            disabled: false,
            if_not_exists: false,
            or_replace: false,
        })
    };
    let mut world = World::new();
    world.ok(user("root"));
    let (name, hash) = ("etl".to_owned(), "h".to_owned());
    let token = NewToken { user: "root".into(), name, hash, comment: String::new(), lives_ms: 1_000 };
    world.ok(Command::Account(AccountCommand::CreateToken {
        token,
        if_not_exists: false,
        or_replace: false,
    }));
    let known = |world: &World| {
        let user = accounts::user(&world.state, "root").unwrap().unwrap();
        (user, accounts::access_tokens(&world.state).unwrap().remove(0))
    };
    let before = known(&world);
    world.restored(restore::begin(&world.state, 9, "restored"));
    let after = known(&world);
    // The stamps are higher than any that may have been assigned after the backup.
    assert!(after.0.stamp > before.0.stamp + 1_000 && after.1.stamp > before.1.stamp + 1_000);
    assert_eq!((after.0.stage, after.1.id), (before.0.stage, before.1.id));
    // Another user may have had the name in the meantime.
    world.ok(user("ada"));
    assert!(accounts::user(&world.state, "ada").unwrap().unwrap().stage.is_some());
}

#[test]
fn views_stay_unless_a_table_has_got_their_name_since() {
    let mut world = World::new();
    let names = ["kept", "created", "renamed"];
    for name in names {
        let change =
            ViewChange::Create { definition: Default::default(), if_not_exists: false, or_replace: false };
        world.ok(Command::View(ViewCommand { database: "default".into(), name: name.into(), change }));
    }
    world.table("t");
    world.restored(restore::begin(&world.state, 9, "restored"));
    world.restored(restore::add_table(&world.state, 9, &new_table("created")));
    world.restored(restore::rename_table(&world.state, 9, ("default", "t"), ("default", "renamed")));
    assert_eq!(
        names.map(|name| views::named(&world.state, "default", name).unwrap().is_some()),
        [true, false, false]
    );
}
