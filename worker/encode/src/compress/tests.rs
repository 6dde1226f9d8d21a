//! The library reads what the shortcuts write, and has the pages that it does better.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use proptest::prelude::{ProptestConfig, any, prop_oneof, proptest};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

const PAGE_VALUES: usize = 32 << 10;

/// By both of the library's decoders: that for streams checks windows and the sizes of blocks.
fn assert_holds(frame: &[u8], page: &[u8]) {
    assert!(zstd::bulk::decompress(frame, page.len()).unwrap() == page);
    assert!(zstd::stream::decode_all(io::BufReader::with_capacity(1000, frame)).unwrap() == page);
}

fn by_shortcut(compressor: &mut Compressor, page: &[u8], content: Content) -> usize {
    compressor.by_shortcut(page, content);
    assert_holds(compressor.frame.bytes(), page);
    compressor.frame.bytes().len()
}

fn fractions(seed: u64, below: u32, places: i32) -> impl Iterator<Item = u8> {
    let numbers = StdRng::seed_from_u64(seed).random_iter::<u32>();
    numbers.flat_map(move |n| (f64::from(n % below) / 10f64.powi(places)).to_le_bytes())
}

fn noise(seed: u64) -> impl Iterator<Item = u8> {
    StdRng::seed_from_u64(seed).random_iter::<u64>().flat_map(u64::to_le_bytes)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Stretches of doubles that match more or less, with stretches between that do not.
    #[test]
    fn a_page_of_any_bytes_comes_back(
        levels in 1..20usize,
        stretches in proptest::collection::vec(
            (prop_oneof![0..300usize, 0..20_000usize], 0..30u32, 0..8, prop_oneof![0..40usize, 0..17_000usize]),
            0..6,
        ),
        seed in any::<u64>(),
    ) {
        let mut noise = noise(seed);
        let mut page: Vec<u8> = noise.by_ref().take(levels).collect();
        for (values, bits, places, unmatched) in stretches {
            page.extend(fractions(seed, 1 << bits, places).take(8 * values).chain(noise.by_ref().take(8 * unmatched)));
        }
        let mut compressor = Compressor::default();
        for page in page.rchunks(doubles::MAX_BYTES) {
            by_shortcut(&mut compressor, page, Content::Doubles);
            by_shortcut(&mut compressor, page, Content::Packed);
        }
    }
}

#[test]
fn the_farthest_match_may_follow_the_most_literals() {
    let far: Vec<u8> = noise(1).take(8 * 300).collect();
    let mut compressor = Compressor::default();
    // Each number of matches behind it leaves another number of bits unwritten.
    for matches in 250..270 {
        let mut page = far.clone();
        page.resize(doubles::MAX_BYTES - frame::BLOCK_BYTES + 80, 0);
        page.extend(noise(2).take(8 * 16_000).chain(far[..8 * matches].iter().copied()));
        assert!(by_shortcut(&mut compressor, &page, Content::Doubles) < 8 * (16_000 + 300) + 24_000);
    }
}

#[test]
fn decimal_fractions_take_the_shortcut() {
    for (below, places) in [(10_000_000, 2), (140_000, 3), (1_000_000, 6)] {
        let page: Vec<u8> = fractions(1, below, places).take(8 * PAGE_VALUES).collect();
        let (mut compressor, trials) = (Compressor::default(), Trials::default());
        assert_holds(compressor.compress(&page, Content::Doubles, &trials).unwrap(), &page);
        assert_eq!(
            trials.chosen(Content::Doubles, page.len()),
            Some(CompressionPath::Shortcut),
            "{places} places"
        );
    }
}

#[test]
fn a_column_that_begins_to_repeat_itself_goes_to_the_library() {
    let prices: Vec<u8> = fractions(1, 10_000_000, 2).take(8 * PAGE_VALUES).collect();
    for (content, first) in [(Content::Doubles, prices), (Content::Packed, noise(1).take(64 << 10).collect())]
    {
        let (mut compressor, trials) = (Compressor::default(), Trials::default());
        compressor.compress(&first, content, &trials).unwrap();
        let series = first[..first.len() / 32].repeat(32);
        let is_small = |_| {
            let frame = compressor.compress(&series, content, &trials).unwrap();
            assert_holds(frame, &series);
            frame.len() < series.len() / 16
        };
        let small: Vec<bool> = (0..trials::PAGES_DECIDED + 2).map(is_small).collect();
        assert_eq!(small, [&[false; trials::PAGES_DECIDED][..], &[true; 2]].concat(), "{content:?}");
    }
}
