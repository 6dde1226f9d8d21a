//! Entry point: parses the command line, runs the command, prints one error.

use std::io::Write;
use std::process::ExitCode;

use stevedore::commands::Cli;
use stevedore_types::printable::printable;
use stevedore_worker::query::QueryAllocator;

#[global_allocator]
static ALLOCATOR: QueryAllocator = QueryAllocator;

fn main() -> ExitCode {
    let cli = Cli::from_arguments();
    match cli.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            stevedore::events::emit_error(&error);
            // Standard error may be closed.
            let _ = writeln!(std::io::stderr(), "error: {}", printable(&error.to_string(), &['\n', '\t']));
            ExitCode::FAILURE
        }
    }
}
