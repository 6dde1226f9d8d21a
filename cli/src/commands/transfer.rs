//! `stevedore put` and `stevedore get`: transfer files between this machine and stages.

use clap::Args;
use stevedore_parser::quote::literal;
use stevedore_types::Result;

use super::server::ServerArgs;
use crate::client::Client;
use crate::shell::{self, Options};
use crate::source::absolute;

#[derive(Debug, Args)]
pub(super) struct PutArgs {
    /// A local file, or a quoted glob ('orders/*.csv').
    local: String,
    /// The destination: @stage/path/, or @~/ for your own stage.
    stage: String,
    /// Compress files with gzip during the upload, unless they are already compressed.
    #[arg(long)]
    auto_compress: bool,
    #[command(flatten)]
    common: TransferArgs,
}

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// A file, directory (@stage/path/) or path prefix in a stage.
    stage: String,
    /// The local directory to download to.
    local: String,
    /// Download only files where the rest of the path matches this regular expression.
    #[arg(long)]
    pattern: Option<String>,
    #[command(flatten)]
    common: TransferArgs,
}

#[derive(Debug, Args)]
struct TransferArgs {
    /// The number of concurrent transfers [default: 4]
    #[arg(long)]
    parallel: Option<u32>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Converts a local path to the URL that PUT and GET expect. Relative paths start at the current directory.
fn local_url(text: &str) -> Result<String> {
    if text.contains("://") {
        return Ok(text.to_owned());
    }
    let path = absolute(text, &std::env::current_dir()?)?;
    let is_folder = path != "/" && matches!(text.rsplit('/').next(), Some("" | "." | ".."));
    Ok(format!("fs://{path}{}", if is_folder { "/" } else { "" }))
}

impl TransferArgs {
    fn option(&self) -> String {
        self.parallel.map(|files| format!(" PARALLEL = {files}")).unwrap_or_default()
    }

    async fn run(&self, sql: String) -> Result<()> {
        let speak = async |client: Client| {
            let options = Options::default();
            shell::run_statement(&client, &sql, &options, &mut std::io::stdout()).await
        };
        self.server.run(Vec::new(), speak).await
    }
}

pub(super) async fn put(args: PutArgs) -> Result<()> {
    let compress = if args.auto_compress { " AUTO_COMPRESS = true" } else { "" };
    let (local, stage) = (literal(&local_url(&args.local)?), literal(&args.stage));
    let sql = format!("PUT {local} {stage}{compress}{}", args.common.option());
    args.common.run(sql).await
}

pub(super) async fn get(args: GetArgs) -> Result<()> {
    let pattern =
        args.pattern.as_deref().map(|text| format!(" PATTERN = {}", literal(text))).unwrap_or_default();
    let (local, stage) = (literal(&local_url(&args.local)?), literal(&args.stage));
    let sql = format!("GET {stage} {local}{pattern}{}", args.common.option());
    args.common.run(sql).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn local_paths_become_urls_of_whole_paths() {
        let here = std::env::current_dir().unwrap();
        let here = here.to_str().unwrap();
        for (text, url) in [
            ("a/*.csv", format!("fs://{here}/a/*.csv")),
            ("./a/../b.csv", format!("fs://{here}/b.csv")),
            ("/x/y/", "fs:///x/y/".to_owned()),
            (".", format!("fs://{here}/")),
            ("/", "fs:///".to_owned()),
            ("/x/y.", "fs:///x/y.".to_owned()),
            ("fs:///x/*.csv", "fs:///x/*.csv".to_owned()),
        ] {
            assert_eq!(local_url(text).unwrap(), url, "{text}");
        }
    }

    #[test]
    fn what_the_shell_gave_is_literal() {
        let sql = format!("PUT {} {}", literal("fs:///a/it's \\d.csv"), literal("@s/p"));
        let statement = crate::transfer::of_statement(&sql).unwrap();
        let stevedore_parser::ast::Statement::Put(put) = statement else { panic!() };
        assert_eq!((put.local.as_str(), put.location.to_string().as_str()), ("fs:///a/it's \\d.csv", "@s/p"));
    }
}
