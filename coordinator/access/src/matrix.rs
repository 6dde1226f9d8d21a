//! Tests each statement against each privilege: what is sufficient, what is not, and what a user without privileges can learn.
//!
//! The table in `matrix.md` is generated here. A new statement does not compile until it has a number, and fails the test until
//! it has an example.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stevedore_parser::ast::Statement;
use stevedore_state::MemoryState;
use stevedore_state::accounts::{
    ACCOUNT_ADMIN, AccountCommand, Grantee, Identity, Kind, Object, PasswordHash, Principal, Rights, Seen,
};
use stevedore_state::catalog::views::{self, ViewChange, ViewCommand};
use stevedore_state::catalog::{self, StageKind};
use stevedore_state::command::{Command, Envelope, NewTable, TableContents};
use stevedore_state::pipes::{PipeCommand, Scope, require_pipe};
use stevedore_state::procedures::{ProcedureCommand, ProcedureDefinition};
use stevedore_state::result::CommandResult;
use stevedore_state::streams::{self, NewStream, StreamCommand};
use stevedore_state::tasks::{self, TaskCommand, TaskDefinition};
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::privilege::Privilege as P;
use stevedore_types::worker_group::WorkerGroup;
use uuid::Uuid;

use super::{Check, Verdict, needs_to_run};
use stevedore_bind::session::handle::StatementHandle;

/// Statements on existing objects: table `t`, view `v`, stream `c` on it, stage `s`, connection `k`, file format `f`, task `j`,
/// pipe `p`, procedure `q`, user `bob`, role `r`. They appear in the table in this order.
const EXAMPLES: &[&str] = &[
    "SELECT * FROM t",
    "SELECT * FROM t AT (SNAPSHOT => '1')",
    "SELECT * FROM c",
    "SELECT * FROM v",
    "SELECT * FROM @s/a.csv",
    "SELECT * FROM copy_history('t')",
    "SELECT * FROM system.tables",
    "EXPLAIN SELECT * FROM t",
    "SET VARIABLE x = (SELECT 1)",
    "INSERT INTO t VALUES (1)",
    "INSERT INTO t SELECT * FROM c",
    "INSERT INTO t FROM @s",
    "INSERT OVERWRITE t SELECT 1",
    "DELETE FROM t",
    "UPDATE t SET a = 1",
    "MERGE INTO t USING c ON t.a = c.a WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT *",
    "REPLACE INTO t ON (a) VALUES (1)",
    "EXPLAIN DELETE FROM t",
    "COPY INTO t FROM @s",
    "COPY INTO t FROM @s PURGE = TRUE",
    "COPY INTO t FROM 's3://b/' CONNECTION = (CONNECTION_NAME = 'k')",
    "COPY INTO t FROM 'fs:///data/'",
    "EXPLAIN COPY INTO t FROM @s",
    "COPY INTO @s FROM t",
    "CREATE DATABASE d",
    "DROP DATABASE e",
    "USE e",
    "CREATE TABLE n (a INT)",
    "CREATE OR REPLACE TABLE t (a INT)",
    "CREATE OR ALTER TABLE t (a INT)",
    "CREATE TABLE n AS SELECT * FROM t",
    "CREATE OR REPLACE TABLE t AS SELECT 1",
    "DROP TABLE t",
    "CREATE TABLE n FROM ICEBERG 'm.json'",
    "CREATE TABLE n FROM CHANGES t ON (a)",
    "ALTER TABLE t REFRESH",
    "ALTER TABLE t DETACH CHANGES",
    "UNDROP TABLE n",
    "VACUUM DROP TABLE n",
    "TRUNCATE TABLE t",
    "RENAME TABLE t TO n",
    "RENAME TABLE t TO e.t",
    "ALTER TABLE t SWAP WITH t",
    "ALTER TABLE t ADOPT HISTORY",
    "ALTER TABLE t ADOPT FILES FROM @s",
    "ALTER TABLE t ADD COLUMN b INT",
    "ALTER TABLE t DROP COLUMN a",
    "ALTER TABLE t ADD CHECK (a > 0)",
    "ALTER TABLE t DROP CONSTRAINT c",
    "ALTER TABLE t DROP MISSING FILES",
    "ALTER TABLE t RENAME COLUMN a TO b",
    "ALTER TABLE t MODIFY COLUMN a BIGINT",
    "ALTER TABLE t SET OPTIONS (AUTO_OPTIMIZE = FALSE)",
    "ALTER TABLE t SET PARTITION BY (a)",
    "OPTIMIZE TABLE t COMPACT",
    "OPTIMIZE TABLE t REWRITE",
    "REVERT FILE 'a.csv' IN t",
    "VERIFY t FROM @s",
    "COPY INTO t FROM @s ON_CHANGE = REPLACE",
    "DESC TABLE t",
    "SHOW COLUMNS FROM t",
    "SHOW CREATE TABLE t",
    "CREATE VIEW n AS SELECT * FROM t",
    "CREATE OR REPLACE VIEW v AS SELECT 1",
    "ALTER VIEW v RENAME TO n",
    "SHOW CREATE VIEW v",
    "DROP VIEW v",
    "CREATE STREAM n ON TABLE t",
    "CONSUME STREAM c",
    "DESC STREAM c",
    "DROP STREAM c",
    "CREATE CONNECTION n STORAGE_TYPE = 's3'",
    "ALTER CONNECTION k SET REGION = 'r'",
    "DESC CONNECTION k",
    "DROP CONNECTION k",
    "CREATE STAGE n",
    "CREATE STAGE n URL = 's3://b/' CONNECTION = (CONNECTION_NAME = 'k')",
    "ALTER STAGE s SET COMMENT = 'x'",
    "ALTER STAGE s SET CONNECTION = (CONNECTION_NAME = 'k')",
    "DESC STAGE s",
    "SHOW CREATE STAGE s",
    "CREATE OR ALTER STAGE s",
    "DROP STAGE s",
    "LIST @s",
    "GET @s fs:///tmp/",
    "PRESIGN @s/a",
    "PUT fs:///tmp/a @s",
    "REMOVE @s/a",
    "CREATE FILE FORMAT n TYPE = CSV",
    "DROP FILE FORMAT f",
    "CREATE TASK n SCHEDULE = 1 MINUTE AS SELECT 1",
    "CREATE TASK n AFTER j AS SELECT 1",
    "CREATE TASK n ERROR_INTEGRATION = 'hook' AS SELECT 1",
    "ALTER TASK j RESUME",
    "ALTER TASK j MODIFY AS SELECT * FROM @~",
    "EXECUTE TASK j",
    "DESC TASK j",
    "SHOW CREATE TASK j",
    "DROP TASK j",
    "CREATE PROCEDURE n() RETURNS INT AS 'RETURN 1'",
    "CREATE PROCEDURE q(a INT) RETURNS INT AS 'RETURN 1'",
    "CALL PROCEDURE q()",
    "DESC PROCEDURE q",
    "DROP PROCEDURE q",
    "CREATE PIPE n AS COPY INTO t FROM @s",
    "SHOW CREATE PIPE p",
    "CREATE OR REPLACE PIPE p AS COPY INTO t FROM @s",
    "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE",
    "ALTER PIPE p SET PIPE_EXECUTION_PAUSED = TRUE MAX_DELAY = 0",
    "ALTER PIPE p UNSET WAREHOUSE",
    "ALTER PIPE p REFRESH",
    "ALTER PIPE p RETRY",
    "ALTER PIPE p DISMISS",
    "ALTER PIPE p ACCEPT FILES = ('a') WITH REJECT ROWS",
    "ALTER PIPE p ADOPT FILES",
    "ALTER PIPE p RELOAD",
    "ALTER PIPE p REPLACE FILES = ('a') WITH ('b')",
    "DESC PIPE p",
    "DROP PIPE p",
    "DROP WAREHOUSE w",
    "CREATE NOTIFICATION INTEGRATION n TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (url = 'https://example.com/')",
    "CREATE NOTIFICATION INTEGRATION n TYPE = SQS ENABLED = TRUE SQS = (url = 'https://example.com/q', connection_name = 'k')",
    "ALTER NOTIFICATION INTEGRATION n SET ENABLED = FALSE",
    "ALTER NOTIFICATION INTEGRATION n SET HTTP = (token = '0123456789abcdef')",
    "DESC NOTIFICATION INTEGRATION n",
    "TEST NOTIFICATION INTEGRATION n",
    "DROP NOTIFICATION INTEGRATION n",
    "SHOW NOTIFICATION INTEGRATIONS",
    "CREATE CATALOG n TYPE = ICEBERG CONNECTION = (ADDRESS = 'https://c')",
    "DROP CATALOG n",
    "SHOW CREATE CATALOG n",
    "RESOLVE JOB '01940000-0000-7000-8000-000000000000' AS ABORTED",
    "RESOLVE TABLE t",
    "ALTER TABLE t CLEAR LOAD HISTORY",
    "CREATE USER n IDENTIFIED BY 'a-password'",
    "CREATE USER n IDENTIFIED BY 'a-password' WITH DEFAULT_ROLE = 'r'",
    "ALTER USER USER() IDENTIFIED BY 'a-password'",
    "ALTER USER bob IDENTIFIED BY 'a-password'",
    "CREATE OR REPLACE USER bob IDENTIFIED BY 'a-password'",
    "DROP USER bob",
    "CREATE TOKEN n",
    "CREATE TOKEN n FOR USER bob",
    "DROP TOKEN n",
    "DROP TOKEN n FOR USER bob",
    "CREATE ROLE n",
    "DROP ROLE r",
    "GRANT ROLE r TO bob",
    "GRANT ROLE account_admin TO bob",
    "GRANT SELECT ON t TO ROLE r",
    "GRANT OWNERSHIP ON VIEW v TO ROLE account_admin",
    "GRANT OWNERSHIP ON TASK j TO ROLE account_admin",
    "GRANT OWNERSHIP ON PIPE p TO ROLE account_admin",
    "REVOKE SELECT ON t FROM ROLE r",
    "SET ROLE r",
    "SET SECONDARY ROLES NONE",
    "SHOW CATALOGS",
    "SHOW DATABASES",
    "SHOW TABLES",
    "SHOW VIEWS",
    "SHOW STREAMS",
    "SHOW CONNECTIONS",
    "SHOW STAGES",
    "SHOW FILE FORMATS",
    "SHOW TASKS",
    "SHOW PIPES",
    "SHOW WAREHOUSES",
    "SHOW PROBLEMS",
    "ACKNOWLEDGE ALL ON TABLE t",
    "ACKNOWLEDGE ALL ON STREAM c",
    "ACKNOWLEDGE ALL ON PIPE p",
    "ACKNOWLEDGE ALL ON TASK j",
    "ACKNOWLEDGE ALL ON NOTIFICATION INTEGRATION n",
    "ACKNOWLEDGE copied_data_directory ON COORDINATOR c",
    "SHOW USERS",
    "SHOW TOKENS",
    "SHOW ROLES",
    "SHOW GRANTS",
    "SHOW SETTINGS",
    "SHOW VARIABLES",
    "SHOW JOBS",
    "SHOW PROCESSLIST",
    "KILL '01940000-0000-7000-8000-000000000000'",
    "SET timezone = 'UTC'",
    "UNSET timezone",
    "UNSET VARIABLE x",
    "SETTINGS (timezone = 'UTC') SELECT * FROM t",
    "BEGIN",
];

/// A number for each statement, from 0 without gaps.
fn number(statement: &Statement) -> usize {
    match statement {
        Statement::CreateDatabase { .. } => 0,
        Statement::DropDatabase { .. } => 1,
        Statement::ShowDatabases { .. } => 2,
        Statement::DropWarehouse { .. } => 3,
        Statement::ShowWarehouses { .. } => 4,
        Statement::Use { .. } => 5,
        Statement::CreateTable(_) => 6,
        Statement::DropTable { .. } => 7,
        Statement::OptimizeTable { .. } | Statement::RewriteTable { .. } => 8,
        Statement::TruncateTable { .. } => 9,
        Statement::DescTable { .. } => 10,
        Statement::ShowTables { .. } => 11,
        Statement::ShowColumns { .. } => 12,
        Statement::ShowCreateTable { .. } => 13,
        Statement::UndropTable { .. } | Statement::VacuumDropTable { .. } => 14,
        Statement::RenameTable { .. } | Statement::SwapTables { .. } | Statement::AdoptIntoTable(_) => 15,
        Statement::AlterTableDropColumn { .. } | Statement::AlterTableDropMissingFiles { .. } => 16,
        Statement::AlterTableRenameColumn { .. } => 17,
        Statement::AlterTableModifyColumns { .. } => 18,
        Statement::AlterTableAddColumn { .. }
        | Statement::AlterTableAddField { .. }
        | Statement::AlterTableConstraints { .. } => 19,
        Statement::AlterTableLayout { .. }
        | Statement::AlterTableComment { .. }
        | Statement::AlterTableSetOptions { .. } => 20,
        Statement::CreateConnection { .. } => 21,
        Statement::DropConnection { .. } => 22,
        Statement::DescConnection { .. } => 23,
        Statement::ShowConnections { .. } => 24,
        Statement::CreateStage(_) => 25,
        Statement::DropStage { .. } => 26,
        Statement::DescStage { .. } => 27,
        Statement::ShowStages { .. } => 28,
        Statement::AlterStage(_) => 29,
        Statement::CreateFileFormat { .. } => 30,
        Statement::DropFileFormat { .. } => 31,
        Statement::ShowFileFormats { .. } => 32,
        Statement::List(_) => 33,
        Statement::Remove(_) => 34,
        Statement::Presign(_) => 35,
        Statement::Put(_) => 36,
        Statement::Get(_) => 37,
        Statement::CopyIntoTable(_) => 38,
        Statement::Unload(_) => 39,
        Statement::Insert(_) => 40,
        Statement::Mutation(_) | Statement::Replace(_) => 41,
        Statement::Query(_) => 42,
        Statement::Explain { .. } => 43,
        Statement::ExplainMutation { .. } => 44,
        Statement::ExplainCopy { .. } => 45,
        Statement::Set { .. } => 46,
        Statement::Unset { .. } => 47,
        Statement::WithSettings { .. } => 48,
        Statement::SetVariables { .. } => 49,
        Statement::UnsetVariables { .. } => 50,
        Statement::ShowVariables { .. } => 51,
        Statement::Transaction(_) => 52,
        Statement::ShowSettings { .. } => 53,
        Statement::CreateStream(_) => 54,
        Statement::DropStream { .. } => 55,
        Statement::DescStream { .. } => 56,
        Statement::ShowStreams { .. } => 57,
        Statement::ConsumeStream { .. } => 58,
        Statement::CreateTask(_) => 59,
        Statement::AlterTask(_) => 60,
        Statement::DropTask { .. } => 61,
        Statement::DescTask { .. } => 62,
        Statement::ShowTasks { .. } => 63,
        Statement::ExecuteTask { .. } => 64,
        Statement::CreateNotification { .. } => 65,
        Statement::AlterNotification { .. } | Statement::ConfigureWebhook(_) => 66,
        Statement::DropNotification { .. } => 67,
        Statement::DescNotification { .. } | Statement::TestNotification { .. } => 68,
        Statement::ShowNotifications { .. } => 69,
        Statement::CreateUser(_) => 70,
        Statement::AlterUser(_) => 71,
        Statement::DropUser { .. } => 72,
        Statement::ShowUsers { .. } => 73,
        Statement::CreateRole { .. } => 74,
        Statement::DropRole { .. } => 75,
        Statement::ShowRoles { .. } => 76,
        Statement::SetRole { .. } => 77,
        Statement::SetSecondaryRoles { .. } => 78,
        Statement::Grant(_) | Statement::IntegrationGrant(_) => 79,
        Statement::Revoke(_) => 80,
        Statement::ShowGrants { .. } => 81,
        Statement::CreateToken(_) => 82,
        Statement::DropToken { .. } => 83,
        Statement::ShowTokens { .. } => 84,
        Statement::ShowJobs { .. } => 85,
        Statement::ShowProcesslist { .. } => 86,
        Statement::Kill { .. } => 87,
        Statement::CreateView(_) => 88,
        Statement::DropView { .. } => 89,
        Statement::ShowViews { .. } => 90,
        Statement::ShowCreateStage { .. } => 91,
        Statement::ShowCreateTask { .. } => 92,
        Statement::AlterConnection(_) => 93,
        Statement::RegisterTable { .. } => 94,
        Statement::Catalog(_) => 95,
        Statement::Revert(_) | Statement::RevertDeliveries(..) => 96,
        Statement::Verify { .. } => 97,
        Statement::CreateEventSource { .. } => 98,
        Statement::AlterEventSource { .. } => 99,
        Statement::Pipe(_)
        | Statement::AdoptFiles(_)
        | Statement::AcceptFiles(_)
        | Statement::DismissFiles(_)
        | Statement::ModifyCopy(_)
        | Statement::ReloadFiles(_)
        | Statement::ReplaceFiles(_) => 100,
        Statement::Keyed(_) => 101,
        Statement::CreateOrAlter { .. } => 102,
        Statement::ShowCreate { .. } => 103,
        Statement::Procedure(_) => 104,
        Statement::ShowProblems { .. } => 105,
        Statement::Acknowledge(_) => 106,
        // They do nothing, and so have no example.
        Statement::NotSupportedYet(_) | Statement::NotSupported(_) => usize::MAX,
    }
}

/// A catalog with one object of each kind, and two users: `root` is the administrator and `ada` runs the statements.
struct World {
    state: MemoryState,
    sequence: u64,
}

impl World {
    fn new() -> Self {
        let mut world = Self { state: MemoryState::default(), sequence: 0 };
        world.run(Command::Bootstrap { cluster_id: "test".into() });
        world.run(Command::RaiseLevel { level: KNOWN_LEVEL, version: "0".into() });
        let database = |name: &str| Command::CreateDatabase {
            name: name.into(),
            if_not_exists: false,
            or_replace: false,
            comment: String::new(),
        };
        world.run(database("e"));
        world.run(Command::CreateTable(NewTable {
            database: "default".into(),
            name: "t".into(),
            uuid: Uuid::from_u128(1),
            metadata_location: "m".into(),
            schema_id: 0,
            spec_id: 0,
            comment: String::new(),
            transient: false,
            options: BTreeMap::new(),
            if_not_exists: false,
            or_replace: false,
            contents: TableContents::default(),
        }));
        let table = catalog::table(&world.state, "default", "t").unwrap().unwrap().id;
        let stream = NewStream {
            database: "default".into(),
            name: "c".into(),
            table,
            append_only: true,
            offset: None,
            comment: String::new(),
            owner: "root".into(),
        };
        world.run(Command::Stream(StreamCommand::Create { stream, if_not_exists: false, or_replace: false }));
        let change =
            ViewChange::Create { definition: Default::default(), if_not_exists: false, or_replace: false };
        world.run(Command::View(ViewCommand { database: "default".into(), name: "v".into(), change }));
        world.run(Command::CreateStage {
            name: "s".into(),
            kind: StageKind::Internal,
            file_format: None,
            copy_options: Vec::new(),
            comment: String::new(),
            creator: "root".into(),
            if_not_exists: false,
            or_replace: false,
        });
        world.run(Command::CreateConnection {
            name: "k".into(),
            storage_type: "s3".into(),
            params: BTreeMap::new(),
            secrets: BTreeMap::new(),
            if_not_exists: false,
            or_replace: false,
        });
        world.run(Command::CreateFileFormat {
            name: "f".into(),
            format: FileFormat::defaults(FormatKind::Csv),
            if_not_exists: false,
            or_replace: false,
        });
        let definition = TaskDefinition {
            database: "default".into(),
            warehouse: WorkerGroup::default(),
            schedule: None,
            after: Vec::new(),
            condition: None,
            suspend_after: None,
            error_integration: None,
            comment: String::new(),
            settings: BTreeMap::new(),
            body: "SELECT 1".into(),
            sealed: Default::default(),
        };
        world.run(Command::Task(TaskCommand::Create {
            name: "j".into(),
            owner: "root".into(),
            definition,
            if_not_exists: false,
            or_replace: false,
        }));
        let definition = Box::new(ProcedureDefinition { name: "q".into(), ..Default::default() });
        world.run(Command::Procedure(ProcedureCommand::Create {
            definition,
            if_not_exists: false,
            or_replace: false,
        }));
        let store = StoreIdentity { kind: "fs".into(), endpoint: String::new(), container: String::new() };
        let scope = Scope {
            store,
            folder: String::new(),
            prefix: String::new(),
            pattern: None,
            marker_file: None,
            ledger: Default::default(),
        };
        world.run(Command::Pipe(PipeCommand::Create {
            name: "p".into(),
            user: "root".into(),
            definition: Box::default(),
            scope,
            if_not_exists: false,
            or_replace: false,
        }));
        for (user, role) in [("root", Some(ACCOUNT_ADMIN)), ("ada", None), ("bob", None)] {
            world.account(AccountCommand::CreateUser {
                name: user.into(),
                password: PasswordHash("hash".into()),
                default_role: role.map(str::to_owned),
                disabled: false,
                if_not_exists: false,
                or_replace: false,
            });
        }
        world.account(AccountCommand::CreateRole {
            name: "r".into(),
            comment: String::new(),
            if_not_exists: false,
        });
        // No user may use a warehouse by default here.
        world.account(AccountCommand::Revoke {
            object: Object::Warehouse(WorkerGroup::default()),
            privileges: BTreeSet::from([P::Usage]),
            from: Grantee::Role("public".into()),
        });
        world
    }

    fn run(&mut self, command: Command) {
        self.sequence += 1;
        let envelope = Envelope { proposer: "p".into(), sequence: self.sequence, time_ms: 1, command };
        let result = self.state.apply(&envelope).unwrap();
        if let CommandResult::Refused(error) = result {
            panic!("{error}");
        }
    }

    fn account(&mut self, command: AccountCommand) {
        self.run(Command::Account(command));
    }

    /// Every object with each privilege that applies to it, ownership first.
    fn all(&self) -> Vec<(P, Object)> {
        let view = &self.state;
        let table = catalog::table(view, "default", "t").unwrap().unwrap();
        let objects = [
            Object::Database(table.database),
            Object::Database(catalog::database(view, "e").unwrap().unwrap().id),
            Object::Table(table.id),
            Object::View(views::named(view, "default", "v").unwrap().unwrap().id),
            Object::Stream(streams::stream(view, "default", "c").unwrap().unwrap().id),
            Object::Stage(catalog::stage(view, "s").unwrap().unwrap().id),
            Object::FileFormat(catalog::file_format(view, "f").unwrap().unwrap().id),
            Object::Connection(catalog::connection(view, "k").unwrap().unwrap().id),
            Object::Task(tasks::task(view, "j").unwrap().unwrap().id),
            Object::Procedure("q".into()),
            Object::Pipe(require_pipe(view, "p").unwrap().id),
            Object::Warehouse(WorkerGroup::default()),
        ];
        // Only cluster-wide privileges are granted globally; the rest are granted on the objects themselves.
        let elsewhere: BTreeSet<P> =
            objects.iter().flat_map(|object| object.kind().privileges()).copied().collect();
        let global = P::KNOWN.iter().copied().filter(|p| {
            *p != P::Ownership && (!elsewhere.contains(p) || matches!(p, P::Super | P::Read | P::Write))
        });
        let owned = objects.iter().cloned().map(|object| (P::Ownership, object));
        let global = global.map(|privilege| (privilege, Object::Everything));
        // A privilege on a database applies to everything in it, so prefer the table's own privileges as the required ones.
        let held = objects.iter().flat_map(|object| {
            let on = |privilege: &P| (*privilege, object.clone());
            let is_own =
                move |p: &&P| !matches!(object, Object::Database(_)) || matches!(p, P::Create | P::Drop);
            object.kind().privileges().iter().filter(is_own).map(on)
        });
        owned.chain(global).chain(held).collect()
    }

    /// A copy with a privilege granted to or revoked from `ada`.
    fn with(&self, (privilege, object): &(P, Object), gives: bool) -> Self {
        let mut world = Self { state: self.state.clone(), sequence: self.sequence };
        let (object, ada) = (object.clone(), Grantee::User("ada".into()));
        let privileges = BTreeSet::from([*privilege]);
        world.account(match (privilege, gives) {
            (P::Ownership, true) => AccountCommand::GiveOwnership { object, to: ada },
            (P::Ownership, false) => {
                AccountCommand::GiveOwnership { object, to: Grantee::Role(ACCOUNT_ADMIN.into()) }
            }
            (_, true) => AccountCommand::Grant { object, privileges, to: ada },
            (_, false) => AccountCommand::Revoke { object, privileges, from: ada },
        });
        world
    }

    /// The result of authorizing a statement for `ada`.
    fn ask(&self, sql: &str) -> Result<(), String> {
        let who = Identity { principal: Principal::User("ada".into()), ..Identity::default() };
        let rights = Rights::of(Arc::new(self.state.clone()), &who).unwrap();
        let handle = StatementHandle::new(sql.into(), String::new(), "ada".into(), "default".into());
        let statement = stevedore_parser::parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let check =
            Check { rights: &rights, seen: Seen::by(&rights), handle: &handle, allows_ambient: false };
        match check.needs(&needs_to_run(&statement, &handle).unwrap()) {
            Ok(Verdict::Allowed) => Ok(()),
            Ok(Verdict::NothingToDo) => panic!("{sql} has no IF EXISTS"),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// A minimal subset of `ada`'s privileges that is sufficient for a statement; `None` if only an administrator may run it.
fn needed(all: &World, sql: &str) -> Option<Vec<(P, Object)>> {
    all.ask(sql).ok()?;
    let mut needed = all.all();
    let mut world = World { state: all.state.clone(), sequence: all.sequence };
    for one in all.all() {
        let without = world.with(&one, false);
        if without.ask(sql).is_ok() {
            needed.retain(|other| *other != one);
            world = without;
        }
    }
    Some(needed)
}

/// Whether any privilege on the object is sufficient.
fn any_does(nothing: &World, sql: &str, object: &Object) -> bool {
    let others = object.kind().privileges();
    let does = |privilege: &P| nothing.with(&(*privilege, object.clone()), true).ask(sql).is_ok();
    others.len() > 1 && others.iter().all(does)
}

fn shown(nothing: &World, sql: &str, (privilege, object): &(P, Object)) -> String {
    match object.kind() {
        Kind::Everything => format!("{privilege} on `*.*`"),
        kind if any_does(nothing, sql, object) => format!("any privilege on the {}", kind.as_str()),
        kind => format!("{privilege} on the {}", kind.as_str()),
    }
}

fn table() -> String {
    let nothing = World::new();
    let all = nothing.all().iter().fold(World::new(), |world, one| world.with(one, true));
    let mut text = String::from("| statement | needs |\n|---|---|\n");
    for sql in EXAMPLES {
        let needs = match needed(&all, sql) {
            None => "to be an administrator".to_owned(),
            Some(needed) => {
                // It runs with only these privileges.
                let world = needed.iter().fold(World::new(), |world, one| world.with(one, true));
                assert_eq!(world.ask(sql), Ok(()), "{sql}");
                let (workers, others): (Vec<_>, Vec<_>) =
                    needed.iter().partition(|(_, object)| object.kind() == Kind::Warehouse);
                let mut needs: Vec<String> =
                    others.into_iter().map(|one| shown(&nothing, sql, one)).collect();
                needs.extend(workers.first().map(|_| "⚙".to_owned()));
                if needs.is_empty() { "nothing".to_owned() } else { needs.join(", ") }
            }
        };
        text.push_str(&format!("| `{}` | {} |\n", sql.replace('|', "\\|"), needs.trim()));
    }
    text
}

#[test]
fn every_statement_has_an_example() {
    let parsed =
        EXAMPLES.iter().map(|sql| stevedore_parser::parse(sql).unwrap_or_else(|e| panic!("{sql}: {e}")));
    let numbers: BTreeSet<usize> = parsed.map(|statement| number(&statement)).collect();
    let expected: BTreeSet<usize> = (0..numbers.len()).collect();
    assert_eq!(numbers, expected, "a statement has no example");
    assert_eq!(numbers.len(), 107, "a statement with a new number has no example");
}

#[test]
#[ignore = "slow"]
fn documented_privilege_table_matches_the_generated_one() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/matrix.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let (before, rest) = guide.split_once("<!-- privileges -->\n").unwrap();
    let (known, after) = rest.split_once("<!-- end -->").unwrap();
    let table = table();
    if std::env::var_os("WRITE_GUIDE").is_some() {
        std::fs::write(path, format!("{before}<!-- privileges -->\n{table}<!-- end -->{after}")).unwrap();
    } else {
        assert_eq!(known, table, "run this test with WRITE_GUIDE=1 and look at what has changed");
    }
}

/// A user without privileges gets the same errors for existing and missing objects.
#[test]
fn errors_do_not_reveal_whether_objects_exist() {
    let world = World::new();
    let named = [
        ("SELECT * FROM {}", "t"),
        ("SELECT * FROM {}", "c"),
        ("SELECT * FROM e.{}", "x"),
        ("INSERT INTO {} VALUES (1)", "t"),
        ("DELETE FROM {}", "t"),
        ("COPY INTO {} FROM @~", "t"),
        ("DROP TABLE {}", "t"),
        ("ALTER TABLE {} DROP COLUMN a", "t"),
        ("DESC TABLE {}", "t"),
        ("SELECT * FROM copy_history('{}')", "t"),
        ("SELECT * FROM {}", "v"),
        ("DROP VIEW {}", "v"),
        ("SHOW CREATE VIEW {}", "v"),
        ("DROP STREAM {}", "c"),
        ("USE {}", "e"),
        ("CREATE TABLE {}.x (a INT)", "e"),
        ("DROP DATABASE {}", "e"),
        ("LIST @{}", "s"),
        ("DROP STAGE {}", "s"),
        ("DESC STAGE {}", "s"),
        ("SHOW CREATE STAGE {}", "s"),
        ("DROP CONNECTION {}", "k"),
        ("COPY INTO t FROM 's3://b/' CONNECTION = (CONNECTION_NAME = '{}')", "k"),
        ("EXECUTE TASK {}", "j"),
        ("DROP TASK {}", "j"),
        ("CALL PROCEDURE {}()", "q"),
        ("DROP PROCEDURE {}", "q"),
        ("DESC PIPE {}", "p"),
        ("SHOW CREATE PIPE {}", "p"),
        ("SHOW CREATE STREAM {}", "c"),
        ("SHOW CREATE CONNECTION {}", "k"),
        ("SHOW CREATE DATABASE {}", "e"),
        ("ALTER PIPE {} REFRESH", "p"),
        ("SELECT SYSTEM$PIPE_STATUS('{}')", "p"),
        ("GRANT SELECT ON {} TO ROLE r", "t"),
        ("SET warehouse = '{}'", "default"),
    ];
    for (sql, name) in named {
        let error_for = |name: &str| {
            let error = world.ask(&sql.replace("{}", name)).unwrap_err();
            let replaced = |text: String, [before, after]: [&str; 2]| {
                text.replace(&format!("{before}{name}{after}"), &format!("{before}…{after}"))
            };
            [["'", "'"], [".", "'"], ["'", "."], [" ", " "]].into_iter().fold(error, replaced)
        };
        assert_eq!(error_for(name), error_for("nope"), "{sql}");
    }
}
