//! `stevedore apply`: deploys scripts of definitions.

use std::path::{Path, PathBuf};

use clap::Args;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

use super::account::secret_in;
use super::server::ServerArgs;
use crate::apply::{self, Value, Variables};
use crate::client::Client;
use crate::json_output;

#[derive(Debug, Args)]
pub(super) struct ApplyArgs {
    /// SQL files, or directories whose *.sql files run in name order.
    #[arg(required = true, value_name = "FILE|DIR")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    variables: VariableArgs,
    /// Undo the changes that were made on the server, also where a script keeps them.
    #[arg(long)]
    restore: bool,
    /// Check the statements and print the plan, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
pub(super) struct VariableArgs {
    /// The value of ${NAME} in names and strings. May be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    var: Vec<String>,
    /// A variable that is never printed: NAME=env:VARIABLE or NAME=file:PATH. May be repeated.
    #[arg(long, value_name = "NAME=SOURCE")]
    secret: Vec<String>,
}

pub(super) async fn run(args: ApplyArgs) -> Result<()> {
    if args.json {
        json_output::begin(serde_json::json!({ "dry_run": args.dry_run, "changes": [] }));
    }
    let mut variables = args.variables.read()?;
    let steps = apply::read(&args.paths, &mut variables);
    let redacted = |error: Error| apply::redacted(error, &variables);
    let mut steps = steps.map_err(redacted)?;
    if args.restore {
        apply::undo_server_changes(&mut steps);
    }
    let deploy = async |client: Client| {
        let result = Box::pin(apply::run(&client, &mut steps, &variables, args.dry_run)).await;
        client.close().await;
        result
    };
    args.server.run(Vec::new(), deploy).await.map_err(redacted)
}

impl VariableArgs {
    pub(super) fn read(&self) -> Result<Variables> {
        let mut variables = Variables::default();
        for given in &self.var {
            let (name, value) = given
                .split_once('=')
                .ok_or_else(|| Error::invalid(format!("--var {given}: expected NAME=VALUE")))?;
            variables.define(name, Value::Plain(value.to_owned()))?;
        }
        for given in &self.secret {
            let (name, source) = given.split_once('=').unwrap_or_default();
            variables.define(name, Value::Secret(read_secret(name, source)?))?;
        }
        Ok(variables)
    }
}

/// Errors do not repeat a variable's name or an invalid source, which may be the secret itself by mistake.
fn read_secret(name: &str, source: &str) -> Result<Secret<String>> {
    let (secret, problem) = match source.split_once(':') {
        Some(("env", variable)) => (
            Secret::new(std::env::var(variable).unwrap_or_default()),
            "environment variable is unset or empty",
        ),
        Some(("file", path)) => (secret_in(Path::new(path), "secret file")?, "file is empty"),
        _ => return Err(Error::invalid("--secret: expected NAME=env:VARIABLE or NAME=file:PATH")),
    };
    if secret.expose().is_empty() {
        return Err(Error::invalid(format!("--secret {name}: its {problem}")));
    }
    Ok(secret)
}
