//! DDL on databases, connections, stages and file formats.

use std::collections::BTreeMap;

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::ids::{ConnectionId, DatabaseId, FileFormatId, StageId};
use stevedore_types::secret::Sealed;
use stevedore_types::wording::first_quoted;

use crate::accounts::sponsors::ReferenceKind;
use crate::accounts::{self, Object};
use crate::catalog::{
    self, Cluster, Connection, Database, NamedFileFormat, Stage, StageFormat, StageKind, StageSource, tables,
};
use crate::changes::StageChange;
use crate::command::Command;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{external_catalogs, keys, sealing, streams};

pub(crate) const DEFAULT_DATABASE: &str = "default";
const RESERVED_DATABASES: [&str; 2] = ["system", "information_schema"];
const MAX_NAME_BYTES: usize = 255;

pub(crate) fn bootstrap(writes: &mut WriteSet<'_>, cluster_id: &str) -> Outcome<CommandResult> {
    match catalog::cluster(writes.view())? {
        Some(cluster) if cluster.id == cluster_id => return Ok(CommandResult::Done),
        Some(cluster) => {
            return refuse(Error::already_exists(format!(
                "the cluster is bootstrapped already, as {}",
                cluster.id
            )));
        }
        None => {}
    }
    let cluster = Cluster { id: cluster_id.to_owned(), created_on_ms: writes.now_ms };
    writes.put(keys::cluster(), &cluster)?;
    put_database(writes, DEFAULT_DATABASE, "")?;
    Ok(CommandResult::Done)
}

fn put_database(writes: &mut WriteSet<'_>, name: &str, comment: &str) -> Outcome<DatabaseId> {
    let id = DatabaseId(writes.count(|counters| next(&mut counters.databases))?);
    let database =
        Database { id, name: name.to_owned(), comment: comment.to_owned(), created_on_ms: writes.now_ms };
    catalog::directories::assign(writes, name, id)?;
    writes.put(keys::database(name), &database)?;
    Ok(id)
}

/// Names are used in keys, so they must be bounded in length and contain no NUL.
pub(crate) fn check_name(what: &str, name: &str) -> Outcome<()> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains('\0') {
        return refuse(Error::invalid(format!(
            "'{}' cannot be the name of a {what}: 1 to {MAX_NAME_BYTES} bytes without NUL are allowed",
            name.escape_default().take(60).collect::<String>()
        )));
    }
    Ok(())
}

fn check_not_reserved(name: &str) -> Outcome<()> {
    if RESERVED_DATABASES.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
        return refuse(Error::denied(format!("database '{name}' is built in and cannot be changed")));
    }
    Ok(())
}

fn exists(what: &str, name: &str) -> Error {
    Error::already_exists(format!("{what} '{name}' exists already"))
        .diagnosed(Code::of_existing(what))
        .about(name)
}

pub(crate) fn missing(what: &str, name: &str) -> Error {
    Error::not_found(format!("{what} '{name}' does not exist")).diagnosed(Code::of_missing(what)).about(name)
}

pub(crate) fn create_database(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_not_exists: bool,
    or_replace: bool,
    comment: &str,
) -> Outcome<CommandResult> {
    check_name("database", name)?;
    check_not_reserved(name)?;
    external_catalogs::define::check_database_name(writes, name)?;
    if let Some(database) = catalog::database(writes.view(), name)? {
        if if_not_exists {
            return Ok(CommandResult::Created { id: database.id.0, created: false });
        }
        if !or_replace {
            return refuse(exists("database", name));
        }
        tables::drop_all(writes, database.id)?;
        catalog::views::drop_all(writes, database.id)?;
        writes.delete(keys::database_properties(database.id));
    }
    let id = put_database(writes, name, comment)?;
    accounts::own(writes, Object::Database(id))?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn drop_database(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    check_not_reserved(name)?;
    if name == DEFAULT_DATABASE {
        return refuse(Error::denied("database 'default' cannot be dropped"));
    }
    let Some(database) = catalog::database(writes.view(), name)? else {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing("database", name))
        };
    };
    tables::drop_all(writes, database.id)?;
    streams::define::drop_all(writes, database.id)?;
    catalog::views::drop_all(writes, database.id)?;
    writes.delete(keys::database_properties(database.id));
    catalog::directories::retire(writes, &database)?;
    writes.delete(keys::database(name));
    Ok(CommandResult::Dropped { existed: true })
}

pub(crate) fn create_connection(
    writes: &mut WriteSet<'_>,
    name: &str,
    storage_type: &str,
    (params, secrets): (BTreeMap<String, String>, BTreeMap<String, Sealed>),
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("connection", name)?;
    sealing::check(writes, secrets.values())?;
    let existing = catalog::connection(writes.view(), name)?;
    if let Some(connection) = &existing {
        if if_not_exists {
            return Ok(CommandResult::Created { id: connection.id.0, created: false });
        }
        if !or_replace {
            return refuse(exists("connection", name));
        }
        let users = users_of_connection(writes, name)?;
        if connection.storage_type != storage_type && !users.is_empty() {
            return refuse(Error::conflict(format!(
                "connection '{name}' cannot change its type from {} to {storage_type}: {}",
                connection.storage_type,
                named_by(&users)
            )));
        }
    }
    let (id, version, created_on_ms) = match existing {
        Some(connection) => (connection.id, connection.version + 1, connection.created_on_ms),
        None => {
            let id = ConnectionId(writes.count(|counters| next(&mut counters.connections))?);
            accounts::own(writes, Object::Connection(id))?;
            (id, 1, writes.now_ms)
        }
    };
    let connection = Connection {
        id,
        name: name.to_owned(),
        storage_type: storage_type.to_owned(),
        params,
        secrets,
        created_on_ms,
        version,
    };
    writes.put(keys::connection(name), &connection)?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn alter_connection(
    writes: &mut WriteSet<'_>,
    name: &str,
    expected: (ConnectionId, u64),
    (params, secrets): (BTreeMap<String, String>, BTreeMap<String, Sealed>),
) -> Outcome<CommandResult> {
    sealing::check(writes, secrets.values())?;
    let Some(current) = catalog::connection(writes.view(), name)? else {
        return refuse(missing("connection", name));
    };
    if (current.id, current.version) != expected {
        return refuse(
            Error::conflict(format!("connection '{name}' was changed concurrently"))
                .hint("run the statement again"),
        );
    }
    writes.put(
        keys::connection(name),
        &Connection { params, secrets, version: current.version + 1, ..current },
    )?;
    Ok(CommandResult::Done)
}

/// The stages that name a connection, except those that have no sponsor left.
fn users_of_connection(writes: &WriteSet<'_>, name: &str) -> Outcome<Vec<String>> {
    let mut users = Vec::new();
    for stage in catalog::stages(writes.view())?.into_iter().filter(|stage| stage.connection() == Some(name))
    {
        if ReferenceKind::StageSource
            .of(&stage.name)
            .recorded(writes.view())?
            .is_none_or(|all| !all.is_empty())
        {
            users.push(stage.name);
        }
    }
    Ok(users)
}

fn named_by(stages: &[String]) -> String {
    const SHOWN: usize = 5;
    let names = first_quoted(stages.iter(), SHOWN);
    if stages.len() > 1 { format!("stages {names} use it") } else { format!("stage {names} uses it") }
}

pub(crate) fn drop_connection(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    if catalog::connection(writes.view(), name)?.is_none() {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing("connection", name))
        };
    }
    let users = users_of_connection(writes, name)?;
    if !users.is_empty() {
        let error = Error::conflict(format!("connection '{name}' cannot be dropped: {}", named_by(&users)));
        return refuse(error.hint("drop those stages first, or give them another connection"));
    }
    external_catalogs::define::check_connection_unused(writes, name)?;
    crate::event_sources::check_connection_unused(writes, name)?;
    writes.delete(keys::connection(name));
    Ok(CommandResult::Dropped { existed: true })
}

fn check_stage_refers(writes: &WriteSet<'_>, kind: &StageKind, format: Option<&StageFormat>) -> Outcome<()> {
    if let StageKind::External { source: StageSource::Inline { secrets, .. }, .. } = kind {
        sealing::check(writes, secrets.values())?;
    }
    if let StageKind::External { source: StageSource::Named(connection), .. } = kind
        && catalog::connection(writes.view(), connection)?.is_none()
    {
        return refuse(missing("connection", connection));
    }
    if let Some(StageFormat::Named(format)) = format
        && !FormatKind::is_reserved_name(format)
        && catalog::file_format(writes.view(), format)?.is_none()
    {
        return refuse(missing("file format", format));
    }
    Ok(())
}

pub(crate) fn create_stage(writes: &mut WriteSet<'_>, command: &Command) -> Outcome<CommandResult> {
    let Command::CreateStage {
        name,
        kind,
        file_format,
        copy_options,
        comment,
        creator,
        if_not_exists,
        or_replace,
    } = command
    else {
        return Err(Error::internal(format!("{} is no create_stage", command.name())).into());
    };
    check_name("stage", name)?;
    if let Some(stage) = catalog::stage(writes.view(), name)? {
        if *if_not_exists {
            return Ok(CommandResult::Created { id: stage.id.0, created: false });
        }
        if !*or_replace {
            return refuse(exists("stage", name));
        }
    }
    check_stage_refers(writes, kind, file_format.as_ref())?;
    let id = StageId(writes.count(|counters| next(&mut counters.stages))?);
    let stage = Stage {
        id,
        name: name.clone(),
        kind: kind.clone(),
        file_format: file_format.clone(),
        copy_options: copy_options.clone(),
        comment: comment.clone(),
        creator: creator.clone(),
        created_on_ms: writes.now_ms,
    };
    writes.put(keys::stage(name), &stage)?;
    accounts::own(writes, Object::Stage(id))?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn alter_stage(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_exists: bool,
    changes: &[StageChange],
) -> Outcome<CommandResult> {
    let Some(mut stage) = catalog::stage(writes.view(), name)? else {
        return if if_exists { Ok(CommandResult::Done) } else { refuse(missing("stage", name)) };
    };
    for change in changes {
        match change {
            StageChange::SetUrl(new) => match &mut stage.kind {
                StageKind::External { url, .. } => url.clone_from(new),
                StageKind::Internal => return refuse(internal_stage(name, "URL")),
            },
            StageChange::SetSource(new) => match &mut stage.kind {
                StageKind::External { source, .. } => source.clone_from(new),
                StageKind::Internal => return refuse(internal_stage(name, "connection")),
            },
            StageChange::SetFileFormat(format) => stage.file_format = Some(format.clone()),
            StageChange::UnsetFileFormat => stage.file_format = None,
            StageChange::SetCopyOptions(options) => stage.copy_options.clone_from(options),
            StageChange::SetComment(comment) => stage.comment.clone_from(comment),
            StageChange::UnsetComment => stage.comment.clear(),
        }
    }
    check_stage_refers(writes, &stage.kind, stage.file_format.as_ref())?;
    writes.put(keys::stage(name), &stage)?;
    Ok(CommandResult::Done)
}

fn internal_stage(name: &str, what: &str) -> Error {
    Error::invalid(format!("stage '{name}' is internal: it has no {what}"))
        .hint("CREATE OR REPLACE STAGE … URL = … makes it external")
}

pub(crate) fn drop_stage(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    let Some(stage) = catalog::stage(writes.view(), name)? else {
        return if if_exists {
            Ok(CommandResult::StageDropped { stage: None, internal: false })
        } else {
            refuse(missing("stage", name))
        };
    };
    writes.delete(keys::stage(name));
    Ok(CommandResult::StageDropped { stage: Some(stage.id), internal: stage.kind == StageKind::Internal })
}

pub(crate) fn create_file_format(
    writes: &mut WriteSet<'_>,
    name: &str,
    format: &FileFormat,
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("file format", name)?;
    if FormatKind::is_reserved_name(name) {
        return refuse(
            Error::already_exists(format!("file format '{name}' is built in")).hint("choose another name"),
        );
    }
    let existing = catalog::file_format(writes.view(), name)?;
    if let Some(existing) = &existing {
        if if_not_exists {
            return Ok(CommandResult::Created { id: existing.id.0, created: false });
        }
        if !or_replace {
            return refuse(exists("file format", name));
        }
    }
    let id = match existing {
        Some(existing) => existing.id,
        None => {
            let id = FileFormatId(writes.count(|counters| next(&mut counters.file_formats))?);
            accounts::own(writes, Object::FileFormat(id))?;
            id
        }
    };
    let record =
        NamedFileFormat { id, name: name.to_owned(), format: format.clone(), created_on_ms: writes.now_ms };
    writes.put(keys::file_format(name), &record)?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn drop_file_format(
    writes: &mut WriteSet<'_>,
    name: &str,
    if_exists: bool,
) -> Outcome<CommandResult> {
    if catalog::file_format(writes.view(), name)?.is_none() {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing("file format", name))
        };
    }
    writes.delete(keys::file_format(name));
    Ok(CommandResult::Dropped { existed: true })
}
