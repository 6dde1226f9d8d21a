//! The operations of the API.

use std::time::Duration;

use axum::body::Body;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_api::web::IfExists;
use stevedore_engine::monitor::Statement;
use stevedore_engine::monitor::activity::ActivityFilter;
use stevedore_engine::monitor::directory::DirectoryFilter;
use stevedore_engine::monitor::files::FileFilter;
use stevedore_engine::monitor::load_details::LoadDetails;
use stevedore_engine::monitor::load_files::LoadFileFilter;
use stevedore_engine::monitor::loads::LoadSearch;
use stevedore_engine::monitor::schemas::SchemaVersion;
use stevedore_problems::{Problem, ProblemFilter};
use stevedore_types::{Error, Result};

use super::builder::Builder;
use crate::resources::corrections::{Revert, Verify};
use crate::resources::preview::{Selection, preview};
use crate::resources::proposal::{ProposalRequest, propose};
use crate::resources::rejected_rows::RejectedRowFilter;
use crate::resources::tables::TableName;
use crate::resources::{
    cluster, keyed_tables, loads, pipe_days, pipeline, pipes, rejected_rows, stages, streams, tables, tasks,
};
use crate::rows::Rows;
use crate::script::Script;
use crate::user::User;

/// The most rows of one statement.
const MAX_ROWS: usize = 10_000;
const MAX_WAIT_SECONDS: u64 = 50;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Empty {}

#[derive(Debug, Deserialize, JsonSchema)]
struct Id {
    id: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Name {
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct StageName {
    /// `~` is the user's own stage.
    stage: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Action<A> {
    name: String,
    action: A,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Watch {
    /// How many seconds to wait for the load to end, up to 50.
    wait: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Upload {
    /// The file's path in the stage.
    path: String,
    /// Replaces a file that has this path.
    #[serde(default)]
    overwrite: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Uploaded {
    path: String,
    size: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Submitted {
    id: String,
    /// Whether the idempotency key already had this job, so that nothing was started.
    existing: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
struct TaskDetails {
    #[serde(flatten)]
    task: tasks::Task,
    runs: Vec<tasks::TaskRun>,
}

/// Lists are wrapped in objects, so that a response can get more fields.
macro_rules! lists {
    ($($name:ident { $field:ident: $item:ty })+) => {$(
        #[derive(Debug, Serialize, JsonSchema)]
        struct $name {
            $field: Vec<$item>,
        }
    )+};
}

lists! {
    KeyedTables { keyed_tables: keyed_tables::KeyedTable }
    PipeDays { days: pipe_days::PipeDay }
    Pipes { pipes: pipes::Pipe }
    Problems { problems: Problem }
    Results { results: Rows }
    Schemas { schemas: SchemaVersion }
    Snapshots { snapshots: tables::Snapshot }
    Stages { stages: stages::Stage }
    Streams { streams: streams::Stream }
    Tables { tables: tables::Table }
    Tasks { tasks: tasks::Task }
}

pub(super) fn all() -> Builder {
    let mut api = Builder::new();
    load_operations(&mut api);
    stage_operations(&mut api);
    table_operations(&mut api);
    pipeline_operations(&mut api);
    api.get(
        ("/problems", "listProblems", "Lists the open problems, the most urgent first"),
        |user, _: Empty, filter: ProblemFilter| async move {
            Ok(Problems { problems: user.monitor().problems(&user.who(), &filter).await? })
        },
    );
    api.get(
        ("/cluster", "getCluster", "Returns the status of the cluster"),
        |user, _: Empty, _: Empty| async move { cluster::get(&user).await },
    );
    api.post(("/statements", "runStatements", "Runs SQL statements and returns their rows"), run_statements);
    api
}

fn load_operations(api: &mut Builder) {
    api.get(
        ("/loads", "listLoads", "Lists loads, newest first"),
        |user, _: Empty, search: LoadSearch| async move { user.monitor().search_loads(&user.who(), search).await },
    );
    api.submit(
        ("/loads", "submitLoad", "Starts a COPY INTO or another job"),
        |user, _: Empty, statement: Statement| async move { submit(&user, &statement).await },
    );
    api.get(("/loads/{id}", "getLoad", "Returns a load, or waits for its end"), watch);
    api.get(
        ("/loads/{id}/files", "listLoadFiles", "Lists the files of a load"),
        |user, Id { id }, filter: LoadFileFilter| async move {
            user.monitor().load_files(&user.who(), id.parse()?, &filter).await
        },
    );
    api.get(
        ("/loads/{id}/rejected-rows", "listRejectedRows", "Lists the rejected rows of a load"),
        |user, Id { id }, filter: RejectedRowFilter| async move {
            rejected_rows::list(&user, id.parse()?, &filter).await
        },
    );
    api.post(
        ("/loads/{id}/cancel", "cancelLoad", "Cancels a load, unless it has committed"),
        |user, Id { id }, _: Empty| async move { loads::cancel(&user, id.parse()?).await },
    );
    api.post(
        ("/loads/{id}/retry", "retryLoad", "Runs a failed load again"),
        |user, Id { id }, _: Empty| async move { loads::retry(&user, id.parse()?).await },
    );
    api.get(
        ("/activity", "getActivity", "Returns the rows and bytes loaded over time"),
        |user, _: Empty, filter: ActivityFilter| async move {
            user.monitor().activity(&user.who(), &filter).await
        },
    );
    api.get(("/files", "findFiles", "Finds files by a part of their name"), |user, _: Empty, filter: FileFilter| async move { user.monitor().find_files(&user.who(), &filter).await });
}

fn stage_operations(api: &mut Builder) {
    api.get(("/stages", "listStages", "Lists stages"), |user, _: Empty, _: Empty| async move {
        Ok(Stages { stages: stages::list(&user).await? })
    });
    api.get(
        ("/stages/{stage}/files", "listDirectory", "Lists a directory of a stage"),
        |user, StageName { stage }, filter: DirectoryFilter| async move {
            user.monitor().list_directory(user.name(), &user.who(), &stage, &filter).await
        },
    );
    api.put(("/stages/{stage}/files", "uploadFile", "Uploads a file"), upload);
    api.get(("/stages/{stage}/preview", "previewFiles", "Detects the format, columns and first rows of files"), |user, StageName { stage }, selection: Selection| async move { preview(&user, &stage, &selection).await });
    api.get(
        ("/stages/{stage}/proposal", "proposeLoad", "Writes the statements that load files"),
        |user, StageName { stage }, request: ProposalRequest| async move {
            propose(&user, &stage, &request).await
        },
    );
}

fn table_operations(api: &mut Builder) {
    api.get(("/tables", "listTables", "Lists tables"), |user, _: Empty, _: Empty| async move {
        Ok(Tables { tables: tables::list(&user).await? })
    });
    api.get(
        ("/tables/{database}/{table}", "getTable", "Returns the size and columns of a table"),
        |user, table: TableName, _: Empty| async move { tables::get(&user, &table).await },
    );
    api.get(
        ("/tables/{database}/{table}/health", "getTableHealth", "Returns the maintenance status"),
        |user, table: TableName, _: Empty| async move { tables::health(&user, &table).await },
    );
    api.get(
        ("/tables/{database}/{table}/snapshots", "listSnapshots", "Lists the newest 200 snapshots"),
        |user, table: TableName, _: Empty| async move {
            Ok(Snapshots { snapshots: tables::snapshots(&user, &table).await? })
        },
    );
    api.get(
        ("/tables/{database}/{table}/schemas", "listSchemas", "Lists the changes of columns, newest first"),
        |user, TableName { database, table }, _: Empty| async move {
            Ok(Schemas { schemas: user.monitor().schema_history(&user.who(), &database, &table).await? })
        },
    );
    api.post(
        ("/tables/{database}/{table}/verify", "verifyTable", "Compares a table with a stage"),
        |user, table: TableName, verify: Verify| async move { verify.run(&user, &table).await },
    );
    api.get(
        ("/tables/{database}/{table}/revert", "previewRevert", "Returns the dry run of a revert"),
        |user, table: TableName, revert: Revert| async move { revert.dry_run(&user, &table).await },
    );
    api.submit(
        ("/tables/{database}/{table}/revert", "revert", "Starts to revert a file or a load"),
        |user, table: TableName, revert: Revert| async move {
            submit(&user, &Statement::new(revert.sql(&table)?)).await
        },
    );
}

fn pipeline_operations(api: &mut Builder) {
    api.get(
        ("/pipeline", "getPipeline", "Returns the objects that feed each other, with state and lag"),
        |user, _: Empty, _: Empty| async move { pipeline::get(&user).await },
    );
    api.get(("/pipes", "listPipes", "Lists pipes"), |user, _: Empty, _: Empty| async move {
        Ok(Pipes { pipes: pipes::list(&user).await? })
    });
    api.get(("/pipes/{name}", "getPipe", "Returns a pipe"), |user, Name { name }, _: Empty| async move {
        pipes::get(&user, &name).await
    });
    api.get(
        ("/pipes/{name}/days", "listPipeDays", "Returns a pipe's rows and failures on each of the last 30 days"),
        |user, Name { name }, _: Empty| async move {
            Ok(PipeDays { days: pipe_days::list(&user, &name).await? })
        },
    );
    api.post(
        (
            "/pipes/{name}/{action}",
            "controlPipe",
            "Pauses, resumes or refreshes a pipe, or retries or dismisses its failed files",
        ),
        |user, Action { name, action }, _: Empty| async move {
            pipes::apply(&user, &name, action, None).await?;
            pipes::get(&user, &name).await
        },
    );
    api.get(("/tasks", "listTasks", "Lists tasks"), |user, _: Empty, _: Empty| async move {
        Ok(Tasks { tasks: tasks::list(&user).await? })
    });
    api.get(
        ("/tasks/{name}", "getTask", "Returns a task with its newest 100 runs"),
        |user, Name { name }, _: Empty| async move {
            let task = tasks::get(&user, &name).await?;
            Ok(TaskDetails { runs: tasks::runs(&user, &task).await?, task })
        },
    );
    api.post(
        ("/tasks/{name}/{action}", "controlTask", "Pauses, resumes or runs a task"),
        |user, Action { name, action }, _: Empty| async move {
            tasks::apply(&user, &name, action).await?;
            tasks::get(&user, &name).await
        },
    );
    api.get(
        ("/keyed-tables", "listKeyedTables", "Lists keyed tables with their status"),
        |user, _: Empty, _: Empty| async move {
            Ok(KeyedTables { keyed_tables: keyed_tables::list(&user).await? })
        },
    );
    api.get(("/streams", "listStreams", "Lists streams"), |user, _: Empty, _: Empty| async move {
        Ok(Streams { streams: streams::list(&user).await? })
    });
}

async fn submit(user: &User, statement: &Statement) -> Result<Submitted> {
    let submitted = user.submit(statement).await?;
    Ok(Submitted { id: submitted.job.to_string(), existing: submitted.existing })
}

async fn watch(user: User, Id { id }: Id, Watch { wait }: Watch) -> Result<LoadDetails> {
    let (monitor, who, id) = (user.monitor(), user.who(), id.parse()?);
    let details = monitor.load(&who, id).await?;
    let Some(seconds) = wait.filter(|_| !details.load.ended) else { return Ok(details) };
    // However the wait ends, the response is the load's current state.
    let _ = tokio::time::timeout(
        Duration::from_secs(seconds.min(MAX_WAIT_SECONDS)),
        user.engine().replica().wait_for_job(id),
    )
    .await;
    monitor.load(&who, id).await
}

async fn upload(
    user: User,
    StageName { stage }: StageName,
    Upload { path, overwrite }: Upload,
    body: Body,
) -> Result<Uploaded> {
    if user.call.header("content-type").is_some_and(|value| value.starts_with("multipart/form-data")) {
        return Err(Error::not_supported("an upload as a multipart form")
            .hint("send the file as the body, as curl --upload-file does"));
    }
    let if_exists = if overwrite { IfExists::Replace } else { IfExists::Fail };
    let size = user.backend.upload(&user.call, &stage, &path, if_exists, body).await?;
    Ok(Uploaded { path, size })
}

async fn run_statements(user: User, _: Empty, statement: Statement) -> Result<Results> {
    let mut script = Script::new(&user, MAX_ROWS);
    script.run(&statement).await?;
    Ok(Results { results: std::mem::take(&mut script.results) })
}
