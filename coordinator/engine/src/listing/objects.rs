//! Connections, stages, file formats, settings and variables as rows.

use stevedore_bind::columns::statements::{
    CONNECTIONS, FILE_FORMATS, SETTINGS as SETTING_COLUMNS, STAGES, VARIABLES,
};
use stevedore_bind::execution::Execution;
use stevedore_bind::formats::copy_options_of;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::SETTINGS;
use stevedore_bind::session::variables;
use stevedore_parser::connection::{display_value, masked_params};
use stevedore_state::accounts::whole;
use stevedore_state::catalog::{
    self, Connection, NamedFileFormat, Stage, StageFormat, StageKind, StageSource,
};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::location::signatures;
use stevedore_types::quote::literal;

use super::Listings;
use super::like::Like;

pub(crate) fn file_format_row(format: NamedFileFormat) -> Vec<Value> {
    vec![format.name.into(), format.format.to_string().into()]
}

/// The settings with their values in the session.
pub(crate) fn setting_rows(handle: &StatementHandle) -> impl Iterator<Item = Vec<Value>> {
    SETTINGS.iter().map(move |setting| {
        let value = handle.settings.get(setting.name).map_or(setting.default, String::as_str);
        vec![setting.name.into(), value.into(), setting.default.into(), setting.description.into()]
    })
}

pub(crate) fn connection_row(connection: &Connection) -> Vec<Value> {
    vec![
        connection.name.clone().into(),
        connection.storage_type.clone().into(),
        masked_params(&connection.params, connection.secrets.keys()).into(),
    ]
}

/// The row of the user's own stage, which has no creator and no options.
pub(crate) fn user_stage_row(user: &str) -> Vec<Value> {
    let mut row = vec![Value::from("~"), "User".into(), Value::Null, Value::Null, Value::Null];
    row.extend([false.into(), false.into(), "".into(), "".into(), "".into()]);
    row.extend([user.into(), Value::Null, "".into(), user.into()]);
    row
}

pub(crate) fn stage_row(view: &dyn ReadView, stage: &Stage) -> Result<Vec<Value>> {
    let mut endpoint = None;
    let mut credentials = false;
    let mut encryption = false;
    let mut shown = String::new();
    let (stage_type, storage_type, url) = match &stage.kind {
        StageKind::Internal => ("Internal", Value::Null, Value::Null),
        StageKind::External { url, source } => {
            let (storage_type, params, secrets) = match source {
                // A user who may use the stage may not be able to see its connection.
                StageSource::Named(name) => match catalog::connection(whole(view), name)? {
                    Some(connection) => (connection.storage_type, connection.params, connection.secrets),
                    None => Default::default(),
                },
                StageSource::Inline { storage_type, params, secrets } => {
                    (storage_type.clone(), params.clone(), secrets.clone())
                }
            };
            endpoint = params.get("endpoint_url").map(|url| display_value("endpoint_url", url));
            encryption = secrets.contains_key("master_key");
            credentials = !secrets.is_empty();
            shown = match source {
                StageSource::Named(name) => format!("connection_name = {}", literal(name)),
                StageSource::Inline { .. } => {
                    masked_params(&params, secrets.keys().filter(|key| !signatures::is_placeholder(key)))
                }
            };
            ("External", Value::from(storage_type), Value::from(signatures::masked(url)))
        }
    };
    let format = match &stage.file_format {
        Some(StageFormat::Named(name)) => format!("FORMAT_NAME = {}", literal(name)),
        Some(StageFormat::Inline(format)) => format.to_string(),
        None => String::new(),
    };
    Ok(vec![
        stage.name.clone().into(),
        stage_type.into(),
        storage_type,
        url,
        endpoint.into(),
        credentials.into(),
        encryption.into(),
        shown.into(),
        format.into(),
        copy_options_of(&stage.copy_options)?.to_string().into(),
        stage.creator.clone().into(),
        Value::Int(stage.created_on_ms),
        stage.comment.clone().into(),
        Value::Null,
    ])
}

impl Listings {
    pub(crate) async fn show_connections(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let like = Like::new(like)?;
        let rows: Vec<_> = catalog::connections(&*view)?
            .iter()
            .filter(|connection| like.matches(&connection.name))
            .map(connection_row)
            .collect();
        Execution::rows(CONNECTIONS, &rows)
    }

    pub(crate) async fn desc_connection(&self, name: &str) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let connection = catalog::require_connection(&*view, name)?;
        Execution::rows(CONNECTIONS, &[connection_row(&connection)])
    }

    pub(crate) async fn show_file_formats(&self, like: Option<&str>) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        let like = Like::new(like)?;
        let rows: Vec<_> = catalog::file_formats(&*view)?
            .into_iter()
            .filter(|format| like.matches(&format.name))
            .map(file_format_row)
            .collect();
        Execution::rows(FILE_FORMATS, &rows)
    }

    pub(crate) async fn show_stages(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let like = Like::new(like)?;
        let rows = catalog::stages(&*view)?
            .iter()
            .filter(|stage| like.matches(&stage.name))
            .map(|stage| stage_row(&*view, stage))
            .collect::<Result<Vec<_>>>()?;
        Execution::rows(STAGES, &rows)
    }

    pub(crate) async fn desc_stage(&self, handle: &StatementHandle, name: &str) -> Result<Execution> {
        let view = self.context.replica.read().await?;
        if name == "~" {
            return Execution::rows(STAGES, &[user_stage_row(&handle.user)]);
        }
        let stage = catalog::require_stage(&*view, name)?;
        Execution::rows(STAGES, &[stage_row(&*view, &stage)?])
    }

    pub(crate) async fn show_settings(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        // Like every SHOW, this requires an up-to-date state.
        self.context.replica.read().await?;
        let like = Like::new(like)?;
        let rows: Vec<_> = setting_rows(handle)
            .filter(|row| matches!(row.first(), Some(Value::Text(name)) if like.matches(name)))
            .collect();
        Execution::rows(SETTING_COLUMNS, &rows)
    }

    pub(crate) async fn show_variables(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        // Like every SHOW, this requires an up-to-date state.
        self.context.replica.read().await?;
        let like = Like::new(like)?;
        let rows: Vec<_> = variables::rows(&handle.variables)
            .filter(|row| matches!(row.first(), Some(Value::Text(name)) if like.matches(name)))
            .collect();
        Execution::rows(VARIABLES, &rows)
    }
}
