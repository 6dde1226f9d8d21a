//! The `stevedore` binary that the tests start. It has the same command line but is built with the tests, so a test never runs
//! a stale binary.

use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use stevedore::commands::Cli;

fn main() -> ExitCode {
    match Cli::parse().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "error: {error}");
            ExitCode::FAILURE
        }
    }
}
