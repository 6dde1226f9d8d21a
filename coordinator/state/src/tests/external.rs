use stevedore_types::diagnostic::Code;

use super::*;
use crate::catalog::Table;
use crate::catalog::external::{CommitWarning, ExternalCommand};
use crate::catalog::imports::{self, ImportCommand};
use crate::catalog::vacuum::{self, VacuumCommand};
use crate::changes::FieldIds;
use crate::result::TableCommitOutcome;

fn table_in(name: &str, directory: &str) -> NewTable {
    NewTable { metadata_location: format!("wh/{directory}/metadata/v0"), ..new_table(name) }
}

fn commit(created: &[NewTable], changed: &[TableChange]) -> Command {
    Command::External(ExternalCommand::Commit { created: created.to_vec(), changed: changed.to_vec() })
}

fn named(world: &World, name: &str) -> Option<Table> {
    crate::catalog::table(&world.state, "default", name).unwrap()
}

#[test]
fn a_commit_of_several_tables_changes_all_or_none() {
    let mut world = World::new();
    world.ok(commit(&[table_in("a", "a"), table_in("bb", "b")], &[]));
    let before = ["a", "bb"].map(|name| named(&world, name).unwrap());
    let [a, b] =
        before.each_ref().map(|table| table_change(table, "1", TableChangeKind::Alter { comment: None }));
    let stale = TableChange { expected_location: "older".into(), ..b.clone() };
    let late_ids = TableChange { new_field_ids: Some(FieldIds { after: -1, last: 5 }), ..b.clone() };
    for lost in [stale, late_ids] {
        let result = world.run(commit(&[table_in("ccc", "c")], &[a.clone(), lost]));
        assert!(matches!(result, CommandResult::TableCommit(TableCommitOutcome::Moved { .. })), "{result:?}");
    }
    world.refused(commit(&[table_in("bb", "c")], std::slice::from_ref(&a)));
    assert_eq!((named(&world, "a").as_ref(), named(&world, "ccc")), (Some(&before[0]), None));
    world.ok(commit(&[], &[a.clone(), b.clone()]));
    let after = ["a", "bb"].map(|name| named(&world, name).unwrap().metadata_location);
    assert_eq!(after, [a.new_location, b.new_location]);
}

#[test]
fn the_warnings_of_a_commit_are_stored_once_and_only_if_it_applies() {
    let mut world = World::new();
    world.ok(commit(&[table_in("a", "a")], &[]));
    let table = named(&world, "a").unwrap();
    let change = table_change(&table, "1", TableChangeKind::Alter { comment: None });
    let stale = TableChange { expected_location: "older".into(), ..change.clone() };
    for (change, stored) in [(stale, 0), (change.clone(), 1), (change, 1)] {
        let warning = CommitWarning { table: table.id, code: Code::LOST_SOURCES, message: "lost".into() };
        world.run(Command::CommitWithWarnings {
            created: Vec::new(),
            changed: vec![change],
            warnings: vec![warning],
        });
        assert_eq!(crate::warnings::of_table(&world.state, table.id).unwrap().len(), stored);
    }
}

#[test]
fn tables_never_share_a_directory() {
    let mut world = World::new();
    let register = |table| Command::External(ExternalCommand::Register(table));
    let undrop = || Command::UndropTable { database: "default".into(), name: "a".into() };
    world.ok(commit(&[table_in("a", "db/a")], &[]));
    for directory in ["db/a", "db/a/inner", "db"] {
        world.refused(commit(&[table_in("bb", directory)], &[]));
        world.refused(register(table_in("bb", directory)));
    }
    world.ok(commit(&[table_in("bb", "db/ab")], &[]));
    world.ok(Command::DropTable { database: "default".into(), name: "a".into(), if_exists: false });
    world.refused(commit(&[table_in("ccc", "db/a")], &[]));
    world.ok(register(table_in("ccc", "db/a")));
    world.refused(undrop());
}

#[test]
fn a_vacuum_excludes_undrop_and_registration_in_either_order() {
    let mut world = World::new();
    let drop =
        |name: &str| Command::DropTable { database: "default".into(), name: name.into(), if_exists: false };
    let begin =
        |table, directory: &str| Command::Vacuum(VacuumCommand::Begin { table, directory: directory.into() });
    let import = |name: &str| {
        Command::Imports(ImportCommand::Register {
            table: table_in(name, name),
            paths: vec!["db/a/x".into()],
        })
    };
    let register = || Command::External(ExternalCommand::Register(table_in("ccc", "db/a")));
    world.ok(commit(&[table_in("a", "db/a")], &[]));
    let table = named(&world, "a").unwrap().id;
    world.refused(begin(table, "db/a/"));
    world.ok(import("bb"));
    let importer = named(&world, "bb").unwrap().id;
    for name in ["a", "bb"] {
        world.ok(drop(name));
        world.refused(begin(table, "db/a/"));
    }
    world.ok(begin(importer, "bb/"));
    world.ok(begin(table, "db/a/"));
    world.refused(Command::UndropTable { database: "default".into(), name: "a".into() });
    world.refused(import("ccc"));
    world.refused(register());
    assert_eq!(vacuum::candidates(&world.state).unwrap().len(), 2);
    world.ok(Command::Vacuum(VacuumCommand::Finish { table }));
    assert_eq!(vacuum::candidates(&world.state).unwrap().len(), 1);
    world.ok(register());
    world.refused(begin(table, "db/a/"));
}

#[test]
fn imports_cannot_be_extended_or_inherited() {
    let mut world = World::new();
    let paths = |world: &World| imports::paths(&world.state, "wh/db/a/").unwrap().unwrap();
    world.ok(Command::Imports(ImportCommand::Register {
        table: table_in("a", "db/a"),
        paths: vec!["raw/".into()],
    }));
    let table = named(&world, "a").unwrap().id;
    world.ok(Command::Imports(ImportCommand::Record { table, paths: vec!["db/".into()] }));
    assert_eq!(paths(&world), ["raw/"]);
    world.ok(Command::External(ExternalCommand::Purge { table }));
    world.ok(commit(&[table_in("bb", "db/a")], &[]));
    assert!(paths(&world).is_empty());
}

#[test]
fn older_databases_keep_their_directories_and_new_ones_stay_out_of_them() {
    let create = |name: &str| {
        Command::External(ExternalCommand::CreateDatabase { name: name.into(), properties: [].into() })
    };
    let mut world = World::blank();
    world.ok(Command::Bootstrap { cluster_id: "test".into() });
    world.ok(Command::RaiseLevel { level: 2, version: "0".into() });
    for name in ["a b", "a+b", "dropped"] {
        world.ok(create(name));
    }
    world.ok(Command::RaiseLevel { level: 3, version: "0".into() });
    world.ok(Command::External(ExternalCommand::DropEmptyDatabase { name: "dropped".into() }));
    for name in ["a_b", "dropped", "new"] {
        world.ok(create(name));
    }
    let suffixes = ["a b", "a+b", "a_b", "dropped", "new"].map(|name| {
        let database = crate::catalog::database(&world.state, name).unwrap().unwrap();
        crate::catalog::directories::suffix(&world.state, &database).unwrap()
    });
    assert_eq!(suffixes, ["", "", ".5", ".6", ""]);
}
