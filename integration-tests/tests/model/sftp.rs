//! Loads with PURGE or PURGE_TO from an SFTP server that drops connections, and on which files are replaced during their removal.
//!
//! Every delivered row must be in the table once. Without a fault, no file may stay. PURGE_TO neither loses nor doubles a file.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};
use stevedore_integration_tests::sftp_server::SftpServer;
use stevedore_integration_tests::site::Site;

const COPY: &str = "COPY INTO t FROM @remote FILE_FORMAT = (TYPE = CSV) ON_CHANGE = APPEND";
const PURGE_TO: &str = "PURGE_TO = '@remote/_done/csv/'";
const STEPS: usize = 12;
/// All ids have the same length, so that all files have the same size.
const FIRST_ID: u32 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    Race,
    DroppedConnection,
    Restart,
}

/// Those in the location and in the archive, sorted.
fn ids_in_files(server: &SftpServer) -> Vec<u32> {
    let directory = server.directory();
    let contents =
        directory.names().into_iter().map(|name| String::from_utf8(directory.content(&name)).unwrap());
    let mut ids: Vec<u32> = contents.map(|row| row.trim_end_matches(",x\n").parse().unwrap()).collect();
    ids.sort_unstable();
    ids
}

async fn run(seed: u64, purge: &str) {
    let copy = format!("{COPY} {purge}");
    let mut random = StdRng::seed_from_u64(seed);
    let site = Site::start().await;
    let server = SftpServer::start().await;
    server.directory().renames_by_copying = seed.is_multiple_of(2);
    site.run(&format!("CREATE STAGE remote {}", server.stage_options)).await;
    let mut delivered: Vec<u32> = Vec::new();
    let mut archived: Vec<u32> = Vec::new();
    for step in 0..STEPS {
        let faults =
            [Fault::None, Fault::Race, Fault::DroppedConnection, Fault::DroppedConnection, Fault::Restart];
        let fault = if step == 0 { Fault::None } else { *faults.choose(&mut random).unwrap() };
        let name = format!("{}.csv", random.random_range(0..3));
        println!("seed {seed}, step {step}: {name}, {fault:?}");
        let mut next_content = || {
            let id = FIRST_ID + delivered.len() as u32;
            delivered.push(id);
            format!("{id},x\n").into_bytes()
        };
        server.directory().put(&name, next_content());
        match fault {
            Fault::None => {}
            Fault::Race => server.directory().racing_content = Some(next_content()),
            Fault::DroppedConnection => {
                server.directory().requests_until_drop = Some(random.random_range(0..16))
            }
            Fault::Restart => site.restart().await,
        }
        let is_complete = async || {
            let has_succeeded = site.try_run(&copy).await.is_ok();
            let ids = site.ids().await;
            assert!(ids.is_sorted_by(|a, b| a < b), "doubled: {ids:?}");
            has_succeeded && ids == delivered
        };
        site.advance_until("every row is loaded", is_complete).await;
        server.directory().requests_until_drop = None;
        if fault == Fault::None {
            assert!(!server.directory().names().contains(&name));
        }
        if purge == PURGE_TO {
            let ids = ids_in_files(&server);
            assert!(ids.is_sorted_by(|a, b| a < b), "copied twice: {ids:?}");
            assert!(ids.contains(delivered.last().unwrap()), "lost: {ids:?}");
            assert!(archived.iter().all(|id| ids.contains(id)), "replaced: {ids:?}");
            archived.extend(delivered.last().filter(|_| fault == Fault::None));
        }
    }
    site.run(&copy).await;
    assert_eq!(site.ids().await, delivered);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn purge_on_sftp_loses_and_doubles_nothing() {
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 2) {
        Box::pin(run(seed, "PURGE = TRUE")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn purge_to_on_sftp_loses_and_doubles_nothing() {
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", 2) {
        Box::pin(run(seed, PURGE_TO)).await;
    }
}
