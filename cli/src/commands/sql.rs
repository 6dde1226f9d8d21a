//! `stevedore sql`: statements to a server, or to an instance in this process.

use std::io::{IsTerminal, Read, Write};
use std::path::PathBuf;

use clap::Args;
use stevedore_types::{Error, Result};

use super::server::ServerArgs;
use crate::client::Client;
use crate::shell::{self, Escaping, Format, Options, OutputFile};

#[derive(Debug, Args)]
pub(super) struct SqlArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Statements to run; without -e and -f a shell begins (or standard input is run, where it is no terminal).
    #[arg(
        short = 'e',
        visible_short_alias = 'c',
        long = "execute",
        visible_alias = "command",
        conflicts_with = "file"
    )]
    execute: Option<String>,
    /// A file of statements to run.
    #[arg(short = 'f', long = "file")]
    file: Option<PathBuf>,
    /// How rows are printed.
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
    /// A file for the rows, which is there when all statements have succeeded.
    #[arg(short = 'o', long)]
    output: Option<PathBuf>,
    /// How CSV and TSV write NULL [default: nothing in CSV, where the empty text is "", and \N in TSV]
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
}

pub(super) async fn run(args: SqlArgs) -> Result<()> {
    args.server.run(Vec::new(), async |client| speak(&args, client).await).await
}

impl SqlArgs {
    /// The statements to run; `None` where a shell begins.
    fn script(&self) -> Result<Option<String>> {
        match (&self.execute, &self.file) {
            (Some(text), _) => Ok(Some(text.clone())),
            (None, Some(file)) => std::fs::read_to_string(file)
                .map(Some)
                .map_err(|e| Error::from(e).context(format!("file '{}'", file.display()))),
            (None, None) if !std::io::stdin().is_terminal() => {
                let mut text = String::new();
                std::io::stdin().read_to_string(&mut text)?;
                Ok(Some(text))
            }
            (None, None) => Ok(None),
        }
    }
}

async fn speak(args: &SqlArgs, client: Client) -> Result<()> {
    let options = Options { format: args.format, null: args.null.clone(), ..Options::default() };
    let ran = match args.script()? {
        Some(text) => run_script(args, &client, &text, &options).await,
        None if args.output.is_some() || args.format == Format::Parquet => Err(Error::invalid(
            "--output and --format parquet require statements from -e, -f or standard input",
        )),
        None => shell::prompt(&client, &options).await,
    };
    client.close().await;
    ran
}

async fn run_script(args: &SqlArgs, client: &Client, text: &str, options: &Options) -> Result<()> {
    let state = shell::ScriptState::default();
    let _listening = state.listen(client.clone())?;
    let Some(path) = &args.output else {
        if options.format == Format::Parquet && std::io::stdout().is_terminal() {
            return Err(Error::invalid("cannot write Parquet to a terminal").hint("specify a file with --output"));
        }
        let mut out = Escaping::new(std::io::stdout(), options.format);
        return shell::run_interruptible(client, text, options, &state, &mut out).await;
    };
    let mut file = OutputFile::create(path)?;
    shell::run_interruptible(client, text, options, &state, &mut file).await?;
    file.flush()?;
    file.finish()
}
