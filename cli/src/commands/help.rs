//! The layout of `--help`: examples first, then the common flags, then the others under headings.

use std::io::Write;

use clap::{Arg, Command};
use clap_complete::Shell;
use stevedore_types::Result;

const TEMPLATE: &str = "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n{all-args}";

/// The order of the program's help. Other subcommands follow the last group.
const COMMAND_GROUPS: &[(&str, &[&str])] = &[
    ("Commands", &["quickstart", "init", "apply", "fix", "load", "sql", "verify", "put", "get"]),
    ("Set up this client", &["login", "logout", "completion"]),
    ("Run a server", &["local", "coordinator", "worker"]),
    ("Operate a cluster", &["status"]),
];

/// By subcommand. The empty name is that of the program itself.
const EXAMPLES: &[(&str, &[&str])] = &[
    (
        "",
        &[
            "quickstart",
            "local --data-dir ./stevedore-data --allow-fs ./export",
            "init export/ --tables '{table}/' --into shop --kind append",
            "apply feeds",
            "fix feeds",
            "load orders.csv --into orders --data-dir ./stevedore-data",
            "sql --data-dir ./stevedore-data",
        ],
    ),
    (
        "load",
        &[
            "load orders.csv --into orders",
            "load 's3://acme/events/*.parquet' --into events --partition-by 'day(at)'",
            "load exports/ --into orders --on-error continue --rejects rejects.csv",
            "load exports/ --into orders --on-change replace",
            "load exports/ --into orders --replace",
            "load exports/ --into orders --dry-run",
            "load @landing/2024/ --into orders --json",
            "load incoming/ --into orders --watch",
            "load export/ --tables '{table}.csv' --into 'shop.{table}'",
        ],
    ),
    (
        "init",
        &[
            "init s3://acme/export/ --tables '{table}/' --into shop --kind changes --key id",
            "init s3://acme/prices/ --into shop.prices --kind snapshots --file-order YYYY-MM-DD",
            "init @landing/events/ --into events --kind append",
        ],
    ),
    ("sql", &["sql", "sql 'SHOW TABLES'", "sql -f report.sql --output report.csv"]),
    (
        "local",
        &[
            "local --data-dir ./stevedore-data",
            "local --data-dir ./stevedore-data --allow-fs /data --memory-budget 2GB",
        ],
    ),
    ("coordinator", &["coordinator --config coordinator.toml"]),
    (
        "worker",
        &["worker --config worker.toml", "worker --config worker.toml --group etl --memory-budget 8GiB"],
    ),
    (
        "doctor",
        &[
            "doctor --config coordinator.toml",
            "doctor --warehouse s3://tables/stevedore/",
            "doctor worker --config worker.toml",
        ],
    ),
    ("verify", &["verify orders @landing/2024/", "verify events 's3://acme/events/*.parquet'"]),
    (
        "apply",
        &[
            "apply pipeline/ --var env=dev --dry-run",
            "apply pipeline/ --var env=prod --secret key=env:VENDOR_KEY",
        ],
    ),
    ("fix", &["fix pipeline/", "fix --json", "fix pipeline/ --answer 3fa2c41e=1,2"]),
    ("put", &["put 'orders/*.csv' @landing/2024/"]),
    ("get", &["get @landing/2024/ copies/ --pattern '.*[.]csv'"]),
    ("login", &["login --addr grpc+tls://db.example.com:8900 --user ada"]),
    ("backup", &["backup", "backup --to /mnt/backups", "backup list"]),
    ("restore", &["restore --cluster-id local --data-dir new --warehouse /srv/tables"]),
    (
        "certs",
        &[
            "certs --out certs --coordinator main=db.example.com --worker worker-a",
            "certs --out certs --revoke worker-a",
        ],
    ),
    (
        "completion",
        &[
            "completion bash > ~/.local/share/bash-completion/completions/stevedore",
            "completion fish > ~/.config/fish/completions/stevedore.fish",
        ],
    ),
    ("member", &["member list"]),
    ("seal", &["seal status"]),
    ("status", &["status --addr grpc+tls://db.example.com:8900", "status --check --warning-hours 1"]),
];

/// Headings with the prefixes of their flags, for the subcommands that are clients of a server.
const CLIENT_HEADINGS: &[(&str, &[&str])] = &[
    ("Server connection", &["addr", "profile", "user", "password-file", "tls-"]),
    ("Without a server", &["data-dir", "allow-", "warehouse", "take-over"]),
];
/// These take precedence over [`CLIENT_HEADINGS`].
const LOAD_HEADINGS: &[(&str, &[&str])] = &[
    ("Files and their format", &["name", "format", "header", "columns", "pattern", "exclude", "connection"]),
    ("Many tables", &["tables", "max-tables"]),
    ("New tables", &["create", "no-create", "partition-by", "types"]),
    ("Keyed tables", &["key", "sequence-by", "delete-when", "with-ties", "file-order", "allow-empty"]),
    ("Bad data", &["on-error", "on-warning", "rejects", "rescued-", "allow-unrelated-"]),
    ("Repeated loads", &["on-change", "force", "replace", "idempotency-key"]),
    ("Watching a directory", &["watch", "settle-time", "marker-file"]),
];
const SERVER_HEADINGS: &[(&str, &[&str])] = &[
    ("TLS", &["tls-", "insecure"]),
    ("Outgoing connections", &["proxy", "no-proxy", "ca-bundle"]),
    ("Iceberg REST catalog", &["vend"]),
    ("Single sign-on", &["issuer"]),
    ("Audit log", &["audit"]),
    ("File limits", &["max-"]),
    ("Shutdown", &["stop-"]),
];

pub(super) fn arrange(program: Command) -> Command {
    let template = TEMPLATE.replace("{all-args}", &(grouped_commands(&program) + "\nOptions:\n{options}"));
    with_examples(program, "").help_template(template).mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        let headings = match name.as_str() {
            "sql" | "load" | "init" | "apply" | "fix" | "verify" | "put" | "get" => CLIENT_HEADINGS,
            "local" | "coordinator" | "worker" | "doctor" => SERVER_HEADINGS,
            _ => &[],
        };
        let own = if matches!(name.as_str(), "load" | "init") { LOAD_HEADINGS } else { &[] };
        with_examples(command, &name).mut_args(|arg| under_heading(under_heading(arg, headings), own))
    })
}

fn grouped_commands(program: &Command) -> String {
    let width = program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let line = |command: &Command| {
        format!("  {:width$}  {}\n", command.get_name(), command.get_about().cloned().unwrap_or_default())
    };
    let mut groups = Vec::new();
    for (heading, names) in COMMAND_GROUPS {
        let lines: String = names.iter().filter_map(|name| program.find_subcommand(name)).map(line).collect();
        groups.push(format!("{heading}:\n{lines}"));
    }
    let is_listed = |name: &str| COMMAND_GROUPS.iter().any(|(_, names)| names.contains(&name));
    let mut text = groups.join("\n");
    text.extend(program.get_subcommands().filter(|command| !is_listed(command.get_name())).map(line));
    text
}

pub(super) fn print_completion(shell: Shell, mut program: Command) -> Result<()> {
    // The generator panics if a write fails.
    let mut script: Vec<u8> = Vec::new();
    clap_complete::generate(shell, &mut program, "stevedore", &mut script);
    Ok(std::io::stdout().write_all(&script)?)
}

fn with_examples(command: Command, name: &str) -> Command {
    let Some((_, examples)) = EXAMPLES.iter().find(|(known, _)| *known == name) else { return command };
    let lines: String = examples.iter().map(|example| format!("\n  stevedore {example}")).collect();
    command.help_template(TEMPLATE).before_help(format!("Examples:{lines}"))
}

fn under_heading(arg: Arg, headings: &[(&'static str, &[&str])]) -> Arg {
    let flag = arg.get_long().unwrap_or_default();
    match headings.iter().find(|(_, prefixes)| prefixes.iter().any(|prefix| flag.starts_with(prefix))) {
        Some((heading, _)) => arg.help_heading(*heading),
        None => arg,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::CommandFactory;

    use super::*;
    use crate::commands::Cli;

    #[test]
    fn every_example_is_a_valid_command_line() {
        let word = regex::Regex::new(r"'([^']*)'|(\S+)").unwrap();
        for example in EXAMPLES.iter().flat_map(|(_, examples)| *examples) {
            let words = word.captures_iter(example).map(|found| found.extract::<1>().1[0]);
            let words = words.take_while(|word| *word != ">");
            let parsed = arrange(Cli::command()).try_get_matches_from(["stevedore"].into_iter().chain(words));
            assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn examples_and_common_flags_come_first() {
        let help = arrange(Cli::command())
            .try_get_matches_from(["stevedore", "load", "--help"])
            .unwrap_err()
            .to_string();
        let parts =
            ["Examples:", "Usage:", "--format <", "--on-error <", "--addr <", "--data-dir <", "--log <"];
        assert!(parts.map(|part| help.find(part).unwrap()).is_sorted(), "{help}");
    }
}
