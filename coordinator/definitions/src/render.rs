//! The clauses of each kind of object. Definitions are destructured in full, so that a new option cannot be forgotten.

use std::collections::BTreeMap;

use stevedore_bind::formats::copy_options_of;
use stevedore_bind::legacy;
use stevedore_parser::connection::{display_value, masked_params};
use stevedore_parser::quote::database_name;
use stevedore_parser::stored_text::normalized;
use stevedore_scripts::definition::{returns, typed_names};
use stevedore_state::alerts::{self, AlertOptions, Watch};
use stevedore_state::catalog::views::ViewDefinition;
use stevedore_state::catalog::{Stage, StageFormat, StageKind, StageSource, quoted_name};
use stevedore_state::event_sources::Channel;
use stevedore_state::external_catalogs::CONNECTION_NAME;
use stevedore_state::keyed;
use stevedore_state::pipes::{Pipe, PipeDefinition};
use stevedore_state::procedures::ProcedureDefinition;
use stevedore_state::tasks::{Schedule, TaskDefinition, Webhook};
use stevedore_state::view::ReadView;
use stevedore_types::file_format::FileFormat;
use stevedore_types::location::signatures;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::quote::{self, literal};
use stevedore_types::secret::{MASK, Sealed};
use stevedore_types::{Error, Result};

use crate::{Definition, Stored, Target};

impl Definition {
    pub fn of(view: &dyn ReadView, target: &Target, stored: &Stored) -> Result<Self> {
        let mut sql = Self::default();
        if let Stored::Pipe(pipe) = stored
            && let Some(settings) = settings_clause(&pipe.definition.settings)
        {
            sql.clause("SETTINGS", settings);
        }
        sql.clause("CREATE", format!("CREATE {} {}", target.kind.keyword(), quoted_name(&target.name.name)));
        match stored {
            Stored::Catalog(catalog) => {
                let mut connection = Self::default();
                connection.parameters(&catalog.params, &catalog.secrets);
                sql.clause("TYPE", format!("TYPE = ICEBERG CONNECTION = ({connection})"));
            }
            Stored::Connection(connection) => {
                sql.string("STORAGE_TYPE", &connection.storage_type);
                sql.parameters(&connection.params, &connection.secrets);
            }
            Stored::Database(_) => {}
            Stored::EventSource(source) => {
                sql.option("TYPE", Some(source.channel.type_name()));
                sql.option("ENABLED", Some(boolean(source.enabled)));
                sql.channel(&source.channel);
                sql.string("COMMENT", &source.comment);
            }
            Stored::FileFormat(named) => {
                sql.option("TYPE", Some(&named.format.kind));
                for name in &named.format.explicit {
                    sql.option(name, Some(named.format.option_text(name)));
                }
            }
            Stored::Pipe(pipe) => sql.pipe(&legacy::pipe_definition(view, pipe)?),
            Stored::Procedure(procedure) => sql.procedure(&procedure.definition),
            Stored::Role(role) => sql.string("COMMENT", &role.comment),
            Stored::Stage(stage) => sql.stage(stage)?,
            Stored::Stream(stream) => {
                sql.clause("ON", format!("ON TABLE {}", keyed::sql_name(view, stream.table)?));
                sql.option("APPEND_ONLY", Some(boolean(stream.append_only)));
                sql.string("COMMENT", &stream.comment);
            }
            Stored::Table(_) => return Err(Error::internal("the definition of a table is in its metadata")),
            Stored::Task(task) => sql.task(&legacy::task_definition(view, task.id, &task.definition)?),
            Stored::Token(token) => {
                sql.clause("FOR", format!("FOR USER {}", quoted_name(&token.user)));
                sql.string(
                    "EXPIRES_IN",
                    &format!("{} seconds", (token.ends_on_ms - token.created_on_ms) / 1_000),
                );
                sql.string("COMMENT", &token.comment);
            }
            Stored::User(user) => {
                let method =
                    if user.password.is_none() { "WITH jwt".to_owned() } else { format!("BY '{MASK}'") };
                sql.clause("IDENTIFIED", format!("IDENTIFIED {method}"));
                sql.option("WITH DEFAULT_ROLE", user.default_role.as_deref().map(literal));
                sql.option("WITH DISABLED", user.disabled.then_some("TRUE"));
            }
            Stored::View(found) => sql.view(&legacy::view_definition(view, found)?),
            Stored::Webhook(integration) => {
                sql.option("TYPE", Some("WEBHOOK"));
                sql.option("ENABLED", Some(boolean(integration.enabled)));
                sql.webhook(&integration.webhook, &alerts::options(view, &integration.name)?);
                sql.string("COMMENT", &integration.comment);
            }
        }
        Ok(sql)
    }

    /// The CREATE OR ALTER that gives a pipe this definition, in a session with its database and settings.
    pub fn pipe_statement(view: &dyn ReadView, pipe: &Pipe) -> Result<String> {
        let definition = legacy::pipe_definition(view, pipe)?;
        let mut sql = Self::default();
        sql.clause("CREATE", format!("CREATE OR ALTER PIPE {}", quoted_name(&pipe.name)));
        // Its text is shown with masked signatures.
        sql.pipe(&PipeDefinition { statement: String::new(), ..definition.clone() });
        Ok(format!("{sql}{}", definition.statement))
    }

    fn parameters(&mut self, params: &BTreeMap<String, String>, secrets: &BTreeMap<String, Sealed>) {
        for (key, value) in params {
            let shown =
                if key == CONNECTION_NAME { reference(value) } else { literal(&display_value(key, value)) };
            self.identified(&quoted_name(key), &shown, value.clone());
        }
        for (key, sealed) in secrets {
            self.identified(&quoted_name(key), &literal(MASK), sealed.data.clone());
        }
    }

    fn stage(&mut self, stage: &Stage) -> Result<()> {
        let Stage { kind, file_format, copy_options, comment, id: _, name: _, creator: _, created_on_ms: _ } =
            stage;
        if let StageKind::External { url, source } = kind {
            self.identified("URL", &literal(&signatures::masked(url)), url.clone());
            let keys = match source {
                StageSource::Named(name) => format!("CONNECTION_NAME = {}", reference(name)),
                StageSource::Inline { params, secrets, .. } => {
                    masked_params(params, secrets.keys().filter(|key| !signatures::is_placeholder(key)))
                }
            };
            if !keys.is_empty() {
                self.identified("CONNECTION", &format!("({keys})"), format!("{source:?}"));
            }
        }
        match file_format {
            Some(StageFormat::Named(name)) => {
                self.option("FILE_FORMAT", Some(format!("(FORMAT_NAME = {})", reference(name))))
            }
            Some(StageFormat::Inline(format)) => {
                let mut sorted = FileFormat::clone(format);
                sorted.explicit.sort();
                self.identified("FILE_FORMAT", &format!("({format})"), sorted.to_string());
            }
            None => {}
        }
        let options = copy_options_of(copy_options)?;
        let listed = options.to_string();
        self.option("COPY_OPTIONS", (!listed.is_empty()).then(|| format!("({listed})")));
        self.option("MONITOR_FILES", options.monitoring.is_enabled.map(|_| "TRUE"));
        self.option("IGNORE_PATTERN", options.monitoring.ignore_pattern.as_deref().map(literal));
        self.string("COMMENT", comment);
        Ok(())
    }

    fn pipe(&mut self, definition: &PipeDefinition) {
        let PipeDefinition {
            statement,
            database: _,
            settings: _,
            warehouse,
            auto_ingest,
            integration,
            error_integration,
            only_new_files,
            max_delay_ms,
            batch_size,
            list_interval_ms,
            idle_alert_after_ms,
            is_paused,
            comment,
        } = definition;
        self.option("AUTO_INGEST", auto_ingest.then_some("TRUE"));
        self.option("INTEGRATION", integration.as_deref().map(literal));
        self.option("ERROR_INTEGRATION", error_integration.as_deref().map(literal));
        self.warehouse(warehouse);
        self.option("START_WITH", only_new_files.then_some("NEW"));
        self.duration("MAX_DELAY", *max_delay_ms);
        self.option("BATCH_SIZE", *batch_size);
        self.duration("LIST_INTERVAL", *list_interval_ms);
        self.duration("IDLE_ALERT_AFTER", *idle_alert_after_ms);
        self.option("PIPE_EXECUTION_PAUSED", is_paused.then_some("TRUE"));
        self.string("COMMENT", comment);
        self.sql("the COPY", "AS", statement);
    }

    fn procedure(&mut self, procedure: &ProcedureDefinition) {
        let ProcedureDefinition {
            name: _,
            parameters,
            returns: _,
            is_nullable: _,
            columns: _,
            comment,
            body,
        } = procedure;
        self.long_clause("parameters", typed_names(parameters), typed_names(parameters));
        self.clause("RETURNS", format!("RETURNS {}", returns(procedure)));
        self.clause("LANGUAGE", "LANGUAGE SQL".to_owned());
        self.string("COMMENT", comment);
        let quoted =
            if body.contains("$$") || body.ends_with('$') { literal(body) } else { format!("$${body}$$") };
        self.long_clause("body", format!("AS {quoted}"), normalized(body));
    }

    fn task(&mut self, definition: &TaskDefinition) {
        let TaskDefinition {
            database: _,
            warehouse,
            schedule: when,
            after,
            condition,
            suspend_after,
            error_integration,
            comment,
            settings,
            body,
            sealed: _,
        } = definition;
        self.warehouse(warehouse);
        self.option("SCHEDULE", when.as_ref().map(schedule));
        if !after.is_empty() {
            let names: Vec<String> = after.iter().map(|name| quoted_name(name)).collect();
            self.clause("AFTER", format!("AFTER {}", names.join(", ")));
        }
        self.option("SUSPEND_TASK_AFTER_NUM_FAILURES", *suspend_after);
        self.option("ERROR_INTEGRATION", error_integration.as_deref().map(literal));
        self.string("COMMENT", comment);
        for (name, value) in settings {
            self.option(name, Some(literal(value)));
        }
        if let Some(condition) = condition {
            self.sql("WHEN", "WHEN", condition);
        }
        self.sql("the statements", "AS", body);
    }

    fn view(&mut self, ViewDefinition { query, columns, comment }: &ViewDefinition) {
        let names: Vec<String> = columns.iter().map(|column| quoted_name(&column.name)).collect();
        let is_listed = columns.iter().any(|column| column.source.is_some());
        let list = if is_listed { format!("({})", names.join(", ")) } else { String::new() };
        // `*` can have gained columns.
        self.long_clause("the columns", list, format!("{columns:?}"));
        self.string("COMMENT", comment);
        self.long_clause("the query", format!("AS {query}"), normalized(query));
        self.legacy_rules("the query", query);
    }

    fn webhook(&mut self, webhook: &Webhook, alerts: &AlertOptions) {
        let Webhook { url: _, shown_url, method, authorization_header } = webhook;
        let mut options = Self::default();
        options.string("url", shown_url);
        options.string("method", method);
        options.option("authorization_header", authorization_header.as_ref().map(|_| literal(MASK)));
        self.identified("WEBHOOK", &format!("({options})"), format!("{webhook:?}"));

        let AlertOptions { events, group_interval_ms, body_template, watch, secret } = alerts;
        let scope = watch.as_ref().map(|watch| match watch {
            Watch::Cluster => "CLUSTER".to_owned(),
            Watch::Database(name) => format!("DATABASE {}", database_name(name)),
        });
        self.option("WATCH", scope);
        if let Some(secret) = secret {
            self.identified("WEBHOOK_SECRET", &literal(MASK), secret.data.clone());
        }
        let chosen = AlertOptions::EVENTS.into_iter().filter(|(_, kind)| events.contains(kind));
        let names: Vec<&str> = chosen.map(|(name, _)| name).collect();
        self.option("EVENTS", (!names.is_empty()).then(|| format!("({})", names.join(", "))));
        self.duration("GROUP_INTERVAL", *group_interval_ms);
        if let Some(template) = body_template {
            let name = "WEBHOOK_BODY_TEMPLATE";
            self.long_clause(name, format!("{name} = {}", literal(template)), template.clone());
        }
    }

    fn channel(&mut self, channel: &Channel) {
        let mut options = Self::default();
        match channel {
            Channel::Http { token: _ } => options.string("token", MASK),
            Channel::Queue { kind, url, connection } => {
                match url.split_once("/v1/").filter(|_| *kind == QueueKind::PubSub) {
                    Some((endpoint, subscription)) => {
                        options.string("subscription", subscription);
                        options.string("endpoint_url", endpoint);
                    }
                    None => options.string("url", url),
                }
                options.option("connection_name", Some(reference(connection)));
            }
        }
        self.identified(channel.type_name(), &format!("({options})"), format!("{channel:?}"));
    }
}

/// Precedes the CREATE of an object that keeps settings of its session.
pub fn settings_clause(settings: &BTreeMap<String, String>) -> Option<String> {
    let list: Vec<String> =
        settings.iter().map(|(name, value)| format!("{name} = {}", literal(value))).collect();
    (!list.is_empty()).then(|| format!("SETTINGS ({})", list.join(", ")))
}

fn boolean(value: bool) -> &'static str {
    if value { "TRUE" } else { "FALSE" }
}

/// The name of a connection or file format as an option's value. Only double quotes keep its case.
fn reference(name: &str) -> String {
    if name == name.to_lowercase() { literal(name) } else { quote::name(name) }
}

fn schedule(schedule: &Schedule) -> String {
    match schedule {
        Schedule::Interval { ms } => {
            let units = [(3_600_000, "HOUR"), (60_000, "MINUTE"), (1_000, "SECOND")];
            let (size, unit) =
                units.into_iter().find(|(size, _)| ms % size == 0).unwrap_or((1, "MILLISECOND"));
            format!("{} {unit}", ms / size)
        }
        Schedule::Cron { expression, timezone } => {
            format!("USING CRON {} {}", literal(expression), literal(timezone))
        }
    }
}
