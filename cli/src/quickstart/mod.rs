//! The quickstart tour: generates files, loads them and explains each step.
//!
//! Owns a marked directory, the files in it, and the tour's statements and expected results. It uses the same instance and
//! client code as a server. An unexpected result ends the tour with an error, so the tour is also a smoke test.

mod events;
mod folder;
mod generate;
mod report;
mod statements;
mod tour;

use std::io::Write;
use std::path::PathBuf;
use std::time::Instant;

use folder::TourFolder;
use generate::{Sizes, generate};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};
use tour::Tour;

use crate::client::Client;
use crate::instance::{Instance, InstanceConfig, no_metrics};

/// Runs the tour in a directory, after removing what an earlier tour left there.
///
/// # Errors
/// Fails if the directory does not belong to the tour, a statement fails, or a result is unexpected.
pub async fn run(data_dir: PathBuf) -> Result<()> {
    let started = Instant::now();
    let folder = blocking(move || TourFolder::prepare(&data_dir)).await?;
    println!(
        "This tour runs in {}: sample files go in 'files', tables and the catalog in 'instance'.",
        folder.root().display()
    );

    print!("Generating road-test files … ");
    std::io::stdout().flush()?;
    let files = folder.files();
    let generated = blocking(move || generate(&files, Sizes::default())).await?;
    println!(
        "{} files, {} ({} ms)",
        generated.files,
        report::size(generated.bytes),
        started.elapsed().as_millis()
    );

    print!("Starting an embedded instance … ");
    std::io::stdout().flush()?;
    let starting = Instant::now();
    let config =
        InstanceConfig { allowed_fs_roots: vec![folder.files()], ..InstanceConfig::new(folder.instance()) };
    let instance =
        Instance::start(config, no_metrics()).await.context(|| "starting the instance".to_owned())?;
    println!("{} ({} ms)", instance.url(), starting.elapsed().as_millis());

    let result = match Client::connect(&instance.url()).await {
        Ok(client) => {
            let mut out = std::io::stdout();
            Tour::new(&client, &folder, generated.expected, &mut out).run().await
        }
        Err(error) => Err(error),
    };
    let stopped = instance.stop().await;
    result?;
    stopped.context(|| "stopping the instance".to_owned())?;
    println!("{}", report::farewell(&folder));
    println!("The tour took {:.1} s.", started.elapsed().as_secs_f64());
    if cfg!(debug_assertions) {
        println!(
            "These times are from a debug build. For real speeds, run `cargo run --release -- quickstart`."
        );
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|e| Error::internal(format!("the tour panicked: {e}")))?
}
