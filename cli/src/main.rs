//! Entry point: parses the command line, runs the command, prints one error.

use std::io::Write;
use std::process::ExitCode;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use stevedore::commands::Cli;
use stevedore_compute::execution::allocator::QueryAllocator;
use stevedore_types::printable::printable;

#[global_allocator]
static ALLOCATOR: QueryAllocator = QueryAllocator;

/// The usual soft limit of 1,024 is too low for hundreds of connections to each store. If it cannot be raised, it stays.
fn raise_open_file_limit() {
    /// macOS reports no hard limit, but may reject a soft limit above this.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if raise(maximum).is_err() && current.is_some_and(|current| current < OPEN_MAX) {
        let _ = raise(Some(OPEN_MAX));
    }
}

fn main() -> ExitCode {
    raise_open_file_limit();
    let cli = Cli::from_arguments();
    let result = cli.run();
    stevedore::json_output::finish(result.as_ref().err());
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            stevedore::events::emit_error(&error);
            // Standard error may be closed.
            let _ = writeln!(std::io::stderr(), "error: {}", printable(&error.to_string(), &['\n', '\t']));
            ExitCode::FAILURE
        }
    }
}
