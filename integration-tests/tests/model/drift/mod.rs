//! A model test of loads whose producer drifts.
//!
//! Every loaded value must be what its file said, in the column that the file meant. Any other file must be held, with a fix whose
//! first answers then load it, if they are recommended. Otherwise the user knows the answer, which must be among the others.
//! A harmless variation must load without a warning. Afterwards, `apply` must neither fail
//! nor undo what an answer or schema evolution has changed.

mod changes;
mod feed;
mod producer;
mod scripts;
mod snapshots;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use stevedore_integration_tests::settings::{number, seed};

use self::feed::{Feed, Route, Select, Setup, Violation};
use self::producer::{Drift, Format};
use self::scripts::{EDITINGS, Editing};

const FORMATS: [Format; 4] = [Format::Csv, Format::Ndjson, Format::Parquet, Format::Xlsx];
const WAYS: [(Route, Select); 8] = [
    (Route::Copy, Select::None),
    (Route::Pipe, Select::Star),
    (Route::Upload, Select::None),
    (Route::Task, Select::Listed),
    (Route::Pipe, Select::None),
    (Route::Copy, Select::Star),
    (Route::Pipe, Select::Listed),
    (Route::Copy, Select::Listed),
];

/// Any 32 consecutive seeds have every format in every way.
fn draw(seed: u64, is_nested: bool) -> (Setup, Vec<Drift>) {
    use Drift::*;
    let mut random = StdRng::seed_from_u64(seed);
    let (route, select) = WAYS[seed as usize % WAYS.len()];
    let format = FORMATS[(seed as usize + seed as usize / WAYS.len()) % FORMATS.len()];
    let setup = Setup {
        format: if is_nested { Format::Ndjson } else { format },
        is_nested,
        route,
        select,
        evolves: select != Select::Listed && random.random(),
        rewrites: random.random(),
        has_markers: route != Route::Upload && random.random(),
        awaits_field: random.random(),
        unsafe_format: None,
        editing: EDITINGS[seed as usize % EDITINGS.len()],
    };
    let mut drifts = vec![
        Reorder,
        UpperCase,
        WindowsText,
        QuoteNumbers,
        if setup.format == Format::Csv { AddMarkedField } else { AddField },
        DropField,
        MoreDigits,
        ShortenedId,
        ErrorPage,
        EmptyDay,
        Copy,
    ];
    drifts.extend(["id", "net", "net"].map(Rename));
    if setup.format == Format::Csv {
        drifts.extend([DecimalComma, Semicolons, PaddedDelimiter, Marker, StrayWord, TitleAndTotal]);
    }
    if select != Select::Listed {
        drifts.push(Replace);
    }
    if matches!(setup.format, Format::Csv | Format::Xlsx) && select != Select::Listed {
        drifts.push(RepeatName);
    }
    if setup.format != Format::Xlsx {
        drifts.push(Gzip);
    }
    if setup.has_markers {
        drifts.push(Rerun);
    }
    if is_nested {
        drifts.push(RenameObject);
    }
    drifts.shuffle(&mut random);
    (setup, drifts)
}

async fn run(setup: Setup, drifts: &[Drift]) -> Result<(), (Drift, Violation)> {
    let mut feed = Feed::start(setup).await;
    for drift in [&Drift::Nothing].into_iter().chain(drifts) {
        feed.deliver(*drift).await.map_err(|violation| (*drift, violation))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_table_loads_the_truth_or_holds_the_file() {
    run_seeds(false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_table_that_flattens_objects_loads_the_truth_or_holds_the_file() {
    run_seeds(true).await;
}

async fn run_seeds(is_nested: bool) {
    let mut failed = Vec::new();
    for seed in seed()..seed() + number("STEVEDORE_MODEL_SEEDS", WAYS.len() as u64) {
        let (setup, drifts) = draw(seed, is_nested);
        if let Err((drift, violation)) = Box::pin(run(setup, &drifts)).await {
            println!("seed {seed}, {setup:?}, {drifts:?}\n  at {drift:?}: {violation:?}");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_model_finds_the_swap_the_null_and_the_zero_that_options_allow() {
    for (format, select, options, drift) in [
        (Format::Csv, Select::None, "SKIP_HEADER = 1 PARSE_HEADER = FALSE", Drift::Reorder),
        (Format::Ndjson, Select::Listed, "MISSING_FIELD_AS = NULL", Drift::Rename("net")),
        (
            Format::Csv,
            Select::None,
            "PARSE_HEADER = TRUE MISSING_FIELD_AS = FIELD_DEFAULT",
            Drift::Rename("id"),
        ),
    ] {
        let setup = Setup {
            format,
            is_nested: false,
            route: Route::Copy,
            select,
            evolves: false,
            rewrites: false,
            has_markers: false,
            awaits_field: false,
            unsafe_format: Some(options),
            editing: Editing::Never,
        };
        let result = Box::pin(run(setup, &[drift])).await;
        assert!(
            matches!(result, Err((step, Violation::WrongRows(_))) if step == drift),
            "{setup:?}: {result:?}"
        );
    }
}
