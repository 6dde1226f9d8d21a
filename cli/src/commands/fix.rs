//! `stevedore fix`: answers the questions about held files.

use std::path::PathBuf;

use clap::Args;
use stevedore_types::{Error, Result};

use super::apply::VariableArgs;
use super::server::ServerArgs;
use crate::client::Client;
use crate::fix::{self, Request};
use crate::{apply, json_output, terminal};

#[derive(Debug, Args)]
pub(super) struct FixArgs {
    /// The scripts that get the changes, and the scripts of new tables.
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Only the held files of this pipe.
    #[arg(long, value_name = "NAME")]
    pipe: Option<String>,
    /// The id of a fix, and the number of an answer for each of its questions. May be repeated.
    #[arg(long, value_name = "FIX=N,…", value_parser = parse_answer)]
    answer: Vec<(String, Vec<usize>)>,
    /// Copy the changes that were made on the server into the scripts, even if no answer is given.
    #[arg(long, requires = "directory")]
    copy_changes: bool,
    /// Make the scripts keep such changes when they are applied.
    #[arg(long, requires = "directory")]
    keep_server_changes: bool,
    #[command(flatten)]
    variables: VariableArgs,
    /// Print the result as one JSON object, and ask nothing.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

/// Returns the indexes of the answers.
fn parse_answer(text: &str) -> Result<(String, Vec<usize>), String> {
    let expected = || "expected the id of a fix and answers from 1 on, as in 3fa2c41e=1,2".to_owned();
    let (id, numbers) = text.split_once('=').ok_or_else(expected)?;
    let indexes = numbers.split(',').map(|number| number.trim().parse::<usize>().ok()?.checked_sub(1));
    Ok((id.to_owned(), indexes.collect::<Option<_>>().ok_or_else(expected)?))
}

pub(super) async fn run(args: FixArgs) -> Result<()> {
    if args.json {
        json_output::begin(serde_json::json!({ "fixes": [], "scripts": [] }));
    }
    let mut variables = args.variables.read()?;
    let steps = apply::read(args.directory.as_slice(), &mut variables);
    let redacted = |error: Error| apply::redacted(error, &variables);
    let steps = steps.map_err(redacted)?;
    let request = Request {
        pipe: args.pipe.as_deref(),
        answers: &args.answer,
        is_interactive: terminal::is_interactive(),
        copies_changes: args.copy_changes,
        keeps_server_changes: args.keep_server_changes,
        variables: &variables,
        parse_init: super::init::parse,
    };
    let work = async |client: Client| {
        let result = Box::pin(fix::run(&client, &request, &steps)).await;
        client.close().await;
        result
    };
    args.server.run(Vec::new(), work).await.map_err(redacted)
}
