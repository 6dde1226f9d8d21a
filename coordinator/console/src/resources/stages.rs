//! Stages, as in `system.stages`.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_parser::quote::{identifier, literal};
use stevedore_types::Result;

use crate::user::User;

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Stage {
    pub(crate) name: String,
    /// Null for an internal stage.
    pub(crate) url: Option<String>,
    pub(crate) file_format_options: Option<String>,
    pub(crate) comment: String,
    pub(crate) created_on: DateTime<Utc>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct NewStage {
    pub(crate) name: String,
    pub(crate) url: Option<String>,
    pub(crate) connection: Option<String>,
}

pub(crate) async fn list(user: &User) -> Result<Vec<Stage>> {
    user.system_table("stages").await
}

/// Returns the stage's name, which is in lower case, as if it had been typed in SQL.
pub(crate) async fn create(user: &User, stage: &NewStage) -> Result<String> {
    let name = stage.name.trim().to_lowercase();
    let mut sql = format!("CREATE STAGE {}", identifier(&name));
    if let Some(url) = &stage.url {
        sql += &format!(" URL = {}", literal(url.trim()));
    }
    if let Some(connection) = &stage.connection {
        sql += &format!(" CONNECTION = (CONNECTION_NAME = {})", literal(connection));
    }
    user.run(sql).await.map(|()| name)
}

pub(crate) async fn connection_names(user: &User) -> Result<Vec<String>> {
    #[derive(Deserialize)]
    struct Connection {
        name: String,
    }
    let connections: Vec<Connection> = user.system_table("connections").await?;
    Ok(connections.into_iter().map(|connection| connection.name).collect())
}
