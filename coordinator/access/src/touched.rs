//! The objects that a statement touches, for the audit log: those in its requirements, those that it creates, and those that
//! have no privileges of their own.

use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{
    CatalogStatement, GivenName, Granted, Grantee, ObjectKind, PipeStatement, ProcedureStatement, Statement,
};
use stevedore_state::catalog::views;
use stevedore_state::streams;
use stevedore_state::view::ReadView;
use stevedore_types::location::azure::AzureUri;

use super::needs::{Need, Needs, On};

/// Records the objects in `needs`. `seen` is the state as the caller sees it; `made` is the kind of object being created in a
/// database.
pub(crate) fn touch(
    entry: &mut Entry,
    (seen, handle): (&dyn ReadView, &StatementHandle),
    needs: &Needs,
    made: &str,
) {
    let touch_object = |entry: &mut Entry, on: &On| {
        if let Some((kind, name)) = object(seen, handle, on, made) {
            entry.touch(kind, &name);
        }
    };
    for need in &needs.0 {
        match need {
            Need::Privilege { on, .. } | Need::Sight(on) | Need::Replacing(_, on) => match on {
                // The cluster and the warehouse that a statement runs on do not count as touched.
                On::Everything | On::CatalogOf(_) | On::Warehouse(_) => {}
                on => touch_object(entry, on),
            },
            Need::Giving(on) => touch_object(entry, on),
            // The object and its owner are recorded separately.
            Need::ActingAs(..) => {}
            Need::Operators { url, .. } => entry.touch("location", &redacted_url(url)),
            Need::Events(GivenName::Exact(name) | GivenName::Text(name))
            | Need::Alerts(GivenName::Exact(name) | GivenName::Text(name)) => {
                entry.touch("notification integration", name);
            }
            Need::GivingRole(role) => entry.touch("role", role),
            Need::Administration { of_user: Some(user) } | Need::DroppingUser(user) => {
                entry.touch("user", user);
            }
            Need::Administration { of_user: None } => {}
        }
    }
}

/// A URL without the parts that may be secret: the user info and the query string.
pub fn redacted_url(url: &str) -> String {
    let url = url.split('?').next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://").filter(|_| AzureUri::parse(url).is_none()) else {
        return url.to_owned();
    };
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", host.rsplit('@').next().unwrap_or_default())
}

fn object<'a>(
    seen: &dyn ReadView,
    handle: &StatementHandle,
    on: &On,
    made: &'a str,
) -> Option<(&'a str, String)> {
    Some(match on {
        On::Everything => ("cluster", "*.*".to_owned()),
        On::Catalog(name) => ("catalog", name.clone()),
        // The database being created is recorded separately.
        On::CatalogOf(_) => return None,
        On::Database(name) => ("database", name.clone()),
        On::DatabaseOf(table) if table.name.is_empty() => {
            ("database", table.database.clone().unwrap_or_else(|| handle.database.clone()))
        }
        On::DatabaseOf(table) => {
            let (database, name) = qualified(handle, table);
            (made, format!("{database}.{name}"))
        }
        On::Relation(name) => {
            let (database, name) = qualified(handle, name);
            let is_stream = streams::stream(seen, &database, &name).is_ok_and(|stream| stream.is_some());
            let is_view = views::named(seen, &database, &name).is_ok_and(|view| view.is_some());
            let kind = match (is_stream, is_view) {
                (true, _) => "stream",
                (_, true) => "view",
                _ => "table",
            };
            (kind, format!("{database}.{name}"))
        }
        On::Stage(name) => ("stage", name.clone()),
        On::FileFormat(name) => ("file format", name.clone()),
        On::Connection(name) => ("connection", name.clone()),
        // The stage itself is recorded separately.
        On::ConnectionOf(_) => return None,
        // The task being created or altered is recorded separately.
        On::Predecessor(_) => return None,
        On::Warehouse(name) => ("warehouse", name.clone()),
        On::Task(name) => ("task", name.clone()),
        On::Procedure(name) => ("procedure", name.clone()),
        On::Pipe(name) => ("pipe", name.clone()),
        On::Integration(name) => ("notification integration", name.clone()),
    })
}

/// Records the objects that are not in a statement's requirements.
pub(crate) fn touch_named(entry: &mut Entry, handle: &StatementHandle, statement: &Statement) {
    if let Statement::CopyIntoTable(copy) = statement
        && let Some(rejects) = &copy.options.rejects
    {
        let (database, name) = qualified(handle, rejects);
        entry.touch("table", &format!("{database}.{name}"));
    }
    let (kind, name) = match statement {
        Statement::CreateDatabase { name, .. } => ("database", name),
        Statement::CreateConnection { name, .. } => ("connection", name),
        Statement::Catalog(statement) => match &**statement {
            CatalogStatement::Create { name, .. }
            | CatalogStatement::Drop { name, .. }
            | CatalogStatement::ShowCreate { name } => ("catalog", name),
            CatalogStatement::ResolveJob { id, .. } => return entry.job(id.to_string()),
            _ => return,
        },
        Statement::CreateStage(create) => ("stage", &create.name),
        Statement::CreateFileFormat { name, .. } => ("file format", name),
        Statement::CreateTask(create) => ("task", &create.name),
        Statement::Pipe(PipeStatement::Create(create)) => ("pipe", &create.name),
        Statement::CreateNotification { options, .. } | Statement::AlterNotification { options, .. } => {
            ("notification integration", &options.name)
        }
        Statement::ConfigureWebhook(webhook) => ("notification integration", &webhook.options.name),
        Statement::CreateEventSource { options, .. } | Statement::AlterEventSource { options, .. } => {
            ("notification integration", &options.name)
        }
        Statement::DropNotification { name, .. }
        | Statement::DescNotification { name }
        | Statement::TestNotification { name } => ("notification integration", name),
        Statement::Acknowledge(statement) if statement.kind == Some(ObjectKind::Integration) => {
            ("notification integration", &statement.object.name)
        }
        Statement::Acknowledge(statement) if statement.kind.is_none() => {
            ("coordinator", &statement.object.name)
        }
        Statement::DropWarehouse { name, .. } => ("warehouse", name),
        Statement::CreateUser(create) => ("user", &create.name),
        Statement::AlterUser(alter) => match &alter.name {
            Some(name) => ("user", name),
            None => return,
        },
        Statement::CreateRole { name, .. } | Statement::SetRole { role: name } => ("role", name),
        Statement::Grant(grant) | Statement::Revoke(grant) => {
            if let Granted::Role(role) = &grant.what {
                entry.touch("role", role);
            }
            kind_and_name(&grant.grantee)
        }
        Statement::IntegrationGrant(grant) | Statement::Procedure(ProcedureStatement::Grant(grant)) => {
            kind_and_name(&grant.grantee)
        }
        _ => return,
    };
    entry.touch(kind, name);
}

fn kind_and_name(grantee: &Grantee) -> (&'static str, &String) {
    match grantee {
        Grantee::User(name) => ("user", name),
        Grantee::Role(name) => ("role", name),
    }
}

#[cfg(test)]
mod tests {
    use super::redacted_url;

    #[test]
    fn location_is_shown_without_secrets() {
        for (url, place) in [
            ("https://me:pw@h/a@b.csv?sig=x", "https://h/a@b.csv"),
            ("s3://b/in/", "s3://b/in/"),
            ("https://me:pw@h", "https://h"),
        ] {
            assert_eq!(redacted_url(url), place);
        }
    }
}
