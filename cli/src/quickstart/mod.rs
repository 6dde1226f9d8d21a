//! The quickstart tour: generates files, loads them and explains each step.
//!
//! Owns a marked directory, the files in it, and the tour's commands and expected results. It uses the same instance and
//! client code as a server. An unexpected result ends the tour with an error, so the tour is also a smoke test.

mod events;
mod folder;
mod generate;
mod report;
mod tour;

use std::path::PathBuf;
use std::time::Instant;

use folder::TourFolder;
use generate::{Sizes, generate};
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use tour::Tour;

use crate::client::Client;
use crate::instance::{Instance, InstanceConfig, no_metrics};

/// Runs the tour in a directory, after removing what an earlier tour left there.
///
/// # Errors
/// Fails if the directory does not belong to the tour, a command fails, or a result is unexpected.
pub async fn run(data_dir: PathBuf) -> Result<()> {
    let started = Instant::now();
    let folder = blocking(move || TourFolder::prepare(&data_dir)).await?;
    println!(
        "This tour runs in {}: sample files go in 'files', tables and the catalog in 'instance'.",
        folder.root().display()
    );

    let files = folder.files();
    blocking(move || generate(&files, Sizes::default())).await?;

    let config =
        InstanceConfig { allowed_fs_roots: vec![folder.files()], ..InstanceConfig::new(folder.instance()) };
    let instance =
        Instance::start(config, no_metrics()).await.context(|| "starting the instance".to_owned())?;
    let result = match Client::connect(&instance.url()).await {
        Ok(client) => {
            let (files, runtime) = (report::shortened(&folder.files()).to_owned(), Handle::current());
            // The futures of commands are not `Send`.
            blocking(move || runtime.block_on(Tour::new(&client, &files).run())).await
        }
        Err(error) => Err(error),
    };
    let stopped = instance.stop().await;
    result?;
    stopped.context(|| "stopping the instance".to_owned())?;
    println!("{}", report::farewell(&folder));
    println!("The tour took {:.1} s.", started.elapsed().as_secs_f64());
    if cfg!(debug_assertions) {
        println!("This is a debug build. For real speeds, use `cargo run --release`.");
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|e| Error::internal(format!("the tour panicked: {e}")))?
}
