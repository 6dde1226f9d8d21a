//! A small summary of a column's values, which shows whether another column has the same ones.

use chrono::{NaiveDate, NaiveTime};
use serde::{Deserialize, Serialize};

use crate::checksum::Checksum;

const MAX_EXAMPLES: usize = 3;
const MAX_EXAMPLE_CHARS: usize = 40;
/// Equal values prove nothing unless there are this many different ones.
const MANY_VALUES: usize = 10;
/// Fewer values than this have no typical range or variety.
const FEW_VALUES: usize = 5;
/// This many values in a row, of which enough differ, hardly recur by chance.
const RUN_LENGTH: usize = 8;
const MIN_DISTINCT_IN_RUN: usize = 4;
const NEARLY_ALL_PERCENT: usize = 90;
const MAX_SCALE: i32 = 6;
const SECONDS_PER_DAY: f64 = 86_400.0;
const FLAGS: [&str; 8] = ["true", "false", "t", "f", "yes", "no", "y", "n"];

/// How the values of a new field compare with those that a column had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Agreement {
    Different,
    /// One of them has no values.
    Unknown,
    /// They have the same range or shape, as unrelated columns may have too.
    Alike,
    /// The column had most of the values, or nearly those, and hardly by chance.
    Shared,
    /// It had nearly all of them, and they are many.
    Same,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ValueSample {
    /// The start of the first distinct values.
    pub examples: Vec<String>,
    count: usize,
    distinct: Sketch,
    runs: Sketch,
    /// The runs of rounded numbers. They recur where each delivery updates the figures of the same rows.
    rounded_runs: Sketch,
    /// `None` without values.
    spread: Option<Spread>,
    /// The values are flags, small integers, or numbers or days without gaps. Unrelated columns share those.
    is_dense: bool,
}

/// The smallest hashes of a set, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Sketch {
    hashes: Vec<u32>,
    total: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Spread {
    /// The bounds omit a tenth of the values on each side.
    Numbers {
        low: f64,
        high: f64,
    },
    Times,
    Text {
        median_length: usize,
        digit_percent: usize,
        lower_case_percent: usize,
    },
}

/// Its numbers are finite.
impl Eq for Spread {}

/// Collects values in the order of their rows.
#[derive(Debug, Default)]
pub struct ValueSampler {
    examples: Vec<String>,
    hashes: Vec<u32>,
    numbers: Vec<f64>,
    /// In days.
    times: Vec<f64>,
    lengths: Vec<usize>,
    with_digits: usize,
    with_lower_case: usize,
    flags: usize,
}

impl ValueSampler {
    /// Numbers and times must be in the notation of SQL.
    pub fn add(&mut self, text: &str) {
        let text = text.trim();
        if text.is_empty() {
            return;
        }
        let hash = hash_of(text);
        if self.examples.len() < MAX_EXAMPLES && !self.examples.iter().any(|known| text.starts_with(known)) {
            self.examples.push(text.chars().take(MAX_EXAMPLE_CHARS).collect());
        }
        self.hashes.push(hash);
        self.numbers.extend(parse_number(text));
        self.times.extend(parse_days(text));
        self.lengths.push(text.len());
        self.with_digits += usize::from(text.bytes().any(|byte| byte.is_ascii_digit()));
        self.with_lower_case += usize::from(text.chars().any(char::is_lowercase));
        self.flags += usize::from(FLAGS.iter().any(|flag| flag.eq_ignore_ascii_case(text)));
    }

    /// A sample with fewer hashes is smaller, but shows less about columns with many more distinct values than it has.
    pub fn finish(mut self, max_hashes: usize) -> ValueSample {
        let count = self.hashes.len();
        let is_most = |part: usize| percent(part, count) >= NEARLY_ALL_PERCENT;
        let runs = self.hashes.windows(RUN_LENGTH).filter_map(hash_of_run).collect();
        let rounded_runs = rounded_runs(&self.numbers);
        let (spread, is_dense) = if count == 0 {
            (None, false)
        } else if is_most(self.numbers.len()) {
            self.numbers.sort_by(f64::total_cmp);
            let tenth = self.numbers.len() / 10;
            let (low, high) = (self.numbers[tenth], self.numbers[self.numbers.len() - 1 - tenth]);
            (Some(Spread::Numbers { low, high }), lacks_gaps(self.numbers))
        } else if is_most(self.times.len()) {
            self.times.sort_by(f64::total_cmp);
            (Some(Spread::Times), lacks_gaps(self.times))
        } else {
            let spread = Spread::Text {
                median_length: *self.lengths.select_nth_unstable(count / 2).1,
                digit_percent: percent(self.with_digits, count),
                lower_case_percent: percent(self.with_lower_case, count),
            };
            (Some(spread), is_most(self.flags))
        };
        ValueSample {
            examples: self.examples,
            count,
            distinct: Sketch::new(self.hashes, max_hashes),
            runs: Sketch::new(runs, max_hashes),
            rounded_runs: Sketch::new(rounded_runs, max_hashes),
            spread,
            is_dense,
        }
    }
}

/// `None` if too few of the values differ.
fn hash_of_run(run: &[u32]) -> Option<u32> {
    let distinct = (0..run.len()).filter(|index| !run[..*index].contains(&run[*index])).count();
    let hash = run.iter().fold(0, |all: u32, hash| all.rotate_left(5).wrapping_mul(31) ^ hash);
    (distinct >= MIN_DISTINCT_IN_RUN).then_some(hash)
}

/// Omits sorted runs, which unrelated columns of the same range share.
fn rounded_runs(numbers: &[f64]) -> Vec<u32> {
    let rounded: Vec<f64> = numbers.iter().map(|number| round_to_two_digits(*number)).collect();
    let hashes: Vec<u32> = rounded.iter().map(|number| hash_of_number(*number)).collect();
    let is_sorted = |run: &[f64]| run.is_sorted() || run.iter().rev().is_sorted();
    let runs = rounded.windows(RUN_LENGTH).zip(hashes.windows(RUN_LENGTH));
    runs.filter(|(run, _)| !is_sorted(run)).filter_map(|(_, hashes)| hash_of_run(hashes)).collect()
}

fn round_to_two_digits(number: f64) -> f64 {
    if !number.is_normal() {
        return 0.0;
    }
    let unit = 10f64.powf(number.abs().log10().floor() - 1.0);
    (number / unit).round() * unit
}

fn percent(part: usize, all: usize) -> usize {
    100 * part / all.max(1)
}

fn parse_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Ignores fractions of a second, and the time zone.
fn parse_days(text: &str) -> Option<f64> {
    let date = text.get(..10).filter(|date| date.as_bytes()[4] == b'-')?;
    let date: NaiveDate = date.parse().ok()?;
    let time = match text.len() {
        10 => NaiveTime::MIN,
        _ => text.get(11..19)?.parse().ok()?,
    };
    Some(date.and_time(time).and_utc().timestamp() as f64 / SECONDS_PER_DAY)
}

/// Equal for a number or a time in any type.
fn hash_of(text: &str) -> u32 {
    match parse_number(text).or_else(|| parse_days(text)) {
        Some(number) => hash_of_number(number),
        None => Checksum::of(text.as_bytes()) as u32,
    }
}

fn hash_of_number(number: f64) -> u32 {
    // The addition removes the sign of a zero.
    Checksum::of(&(number + 0.0).to_le_bytes()) as u32
}

/// Whether a quarter of the sorted numbers are followed by the next one that their decimal places allow, or are small integers.
fn lacks_gaps(mut numbers: Vec<f64>) -> bool {
    numbers.dedup();
    let is_whole = |number: f64| (number - number.round()).abs() < 1e-6;
    let mut units = (0..=MAX_SCALE).map(|scale| 10f64.powi(scale));
    let Some(unit) = units.find(|unit| numbers.iter().all(|number| is_whole(number * unit))) else {
        return false;
    };
    let adjacent = numbers.windows(2).filter(|pair| (pair[1] - pair[0]) * unit < 1.5).count();
    let small = numbers.iter().filter(|number| number.abs() < 10.0 && is_whole(**number)).count();
    4 * adjacent.max(small) >= numbers.len()
}

impl Sketch {
    fn new(mut hashes: Vec<u32>, max_hashes: usize) -> Self {
        hashes.sort_unstable();
        hashes.dedup();
        let total = hashes.len();
        hashes.truncate(max_hashes);
        Self { hashes, total }
    }

    /// The percentage of this set that `other` has. `None` if too few hashes can be compared.
    fn percent_in(&self, other: &Self) -> Option<usize> {
        let is_complete = other.hashes.len() == other.total;
        let limit = if is_complete { u32::MAX } else { *other.hashes.last()? };
        let comparable = &self.hashes[..self.hashes.partition_point(|hash| *hash <= limit)];
        let known = comparable.iter().filter(|hash| other.hashes.binary_search(hash).is_ok()).count();
        (comparable.len() >= self.total.clamp(1, MANY_VALUES)).then(|| percent(known, comparable.len()))
    }
}

impl ValueSample {
    /// Whether the text is one of the values, or at least a number or time as they are.
    pub fn could_have(&self, text: &str) -> bool {
        match self.spread {
            Some(Spread::Numbers { .. }) => parse_number(text).is_some(),
            Some(Spread::Times) => parse_days(text).is_some(),
            _ => self.distinct.hashes.contains(&hash_of(text)),
        }
    }

    /// `self` has the values of a new field.
    pub fn agreement_with(&self, earlier: &Self) -> Agreement {
        let (Some(spread), Some(earlier_spread)) = (self.spread, earlier.spread) else {
            return Agreement::Unknown;
        };
        let is_text = matches!(spread, Spread::Text { .. });
        if is_text && (self.is_constant() && earlier.is_varied() || self.is_varied() && earlier.is_constant())
        {
            return Agreement::Different;
        }
        let known_percent = self.distinct.percent_in(&earlier.distinct);
        let has_same_order = self.runs.percent_in(&earlier.runs) >= Some(50);
        let is_telling = has_same_order || !(self.is_dense || earlier.is_dense);
        if is_telling && known_percent >= Some(NEARLY_ALL_PERCENT) && self.distinct.total >= MANY_VALUES {
            return Agreement::Same;
        }
        let is_updated = self.rounded_runs.percent_in(&earlier.rounded_runs) >= Some(50);
        if has_same_order || is_telling && (is_updated || known_percent >= Some(50)) {
            return Agreement::Shared;
        }
        // Categories would recur.
        let has_other_categories =
            is_text && self.repeats() && earlier.repeats() && known_percent.is_some_and(|known| known < 20);
        let has_enough_values = self.count.min(earlier.count) >= FEW_VALUES;
        if has_other_categories || spread.differs_from(earlier_spread, has_enough_values) {
            return Agreement::Different;
        }
        Agreement::Alike
    }

    fn is_constant(&self) -> bool {
        self.count >= FEW_VALUES && self.distinct.total == 1
    }

    fn is_varied(&self) -> bool {
        self.distinct.total >= FEW_VALUES && !self.repeats()
    }

    fn repeats(&self) -> bool {
        3 * self.distinct.total <= self.count
    }
}

impl Spread {
    fn differs_from(self, other: Self, has_enough_values: bool) -> bool {
        match (self, other) {
            (Self::Numbers { low, high }, Self::Numbers { low: other_low, high: other_high }) => {
                let size = low.abs().max(high.abs());
                let other_size = other_low.abs().max(other_high.abs());
                let (smaller, larger) = (size.min(other_size), size.max(other_size));
                let gap = low.max(other_low) - high.min(other_high);
                let width = (high - low).max(other_high - other_low);
                let is_apart = has_enough_values && gap > 2.0 * width && gap > larger / 2.0;
                is_apart || smaller > 0.0 && larger > 10.0 * smaller
            }
            (Self::Times, Self::Times) => false,
            (
                Self::Text { median_length, digit_percent, lower_case_percent },
                Self::Text {
                    median_length: other_length,
                    digit_percent: other_digits,
                    lower_case_percent: other_lower_case,
                },
            ) => {
                has_enough_values
                    && (median_length.max(other_length) > 3 * median_length.min(other_length)
                        || digit_percent.abs_diff(other_digits) > 70
                        || lower_case_percent.abs_diff(other_lower_case) > 70)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(values: impl IntoIterator<Item = impl ToString>, max_hashes: usize) -> ValueSample {
        let mut sampler = ValueSampler::default();
        values.into_iter().for_each(|value| sampler.add(&value.to_string()));
        sampler.finish(max_hashes)
    }

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn numbers(count: u64, value: impl Fn(u64) -> u64) -> Vec<String> {
        (0..count).map(|n| value(n).to_string()).collect()
    }

    fn scrambled(n: u64) -> u64 {
        Checksum::of(&n.to_le_bytes())
    }

    #[test]
    fn values_agree_only_where_chance_does_not_explain_it() {
        use Agreement::*;
        let towns = words("Aldby Brinton Corfe Dunlow Elsham Fenwick Garth Holme Ivel Jarrow Kelby Lund");
        let reversed: Vec<String> = towns.iter().rev().cloned().collect();
        let ages = numbers(3_000, |n| 18 + scrambled(n) % 70);
        let totals = |added: u64| numbers(10, |n| (11 + n * 37 % 29) * 100_000 + 4_321 + added);
        for (earlier, new, expected) in [
            (towns.clone(), reversed, Same),
            (towns.clone(), words("Aldby Corfe Moor"), Shared),
            (towns.clone(), words("Mells Norton Oake Pill Quarr Rode"), Alike),
            (towns.clone(), vec!["EUR".to_owned(); 12], Different),
            (towns.clone(), vec!["Aldby".to_owned(); 12], Different),
            (towns.clone(), words("A-1 A-2 A-3 A-4 A-5"), Different),
            (towns.clone(), numbers(12, |n| n), Different),
            (towns, Vec::new(), Unknown),
            (words("open open open shut shut shut"), words("east east east west west west"), Different),
            (words("Y N N Y"), words("N Y Y Y"), Alike),
            (ages.clone(), ages.clone(), Same),
            (ages, numbers(3_000, |n| 20 + scrambled(n + 9_000) % 60), Alike),
            (numbers(40, |n| 5_001 + n), numbers(40, |n| 5_041 + n), Alike),
            (numbers(40, |n| 5_001 + n), numbers(40, |n| 741 + n), Different),
            (numbers(40, |n| 12 + n * 7), numbers(40, |n| 1_200 + n * 700), Different),
            (numbers(40, |n| n % 7), numbers(40, |n| (n + 41) % 7), Shared),
            (totals(0), totals(310), Shared),
            (
                totals(0),
                totals(0).into_iter().map(|total| total.replacen('1', "2", 1)).rev().collect(),
                Alike,
            ),
            (numbers(40, |n| 1_000 + n * 150), numbers(40, |n| 1_001 + n * 150), Alike),
            (words("1.50 22.25 300"), words("1.5 22.250 300.0"), Shared),
            (words("2026-01-01 2026-01-02"), words("2026-01-03T10:00:00"), Alike),
            (words("2026-01-01 2026-01-02"), words("7"), Different),
        ] {
            let found = sample(&new, 256).agreement_with(&sample(&earlier, 256));
            assert_eq!(found, expected, "{:?} after {:?}", new.first(), earlier.first());
        }
    }

    #[test]
    fn a_small_sketch_of_many_values_still_recognizes_them() {
        let ids = |range: std::ops::Range<u64>| range.map(|n| format!("id-{}", scrambled(n)));
        let earlier = sample(ids(0..20_000), usize::MAX);
        assert_eq!(sample(ids(500..20_400).rev(), 256).agreement_with(&earlier), Agreement::Same);
        assert_eq!(sample(ids(20_000..40_000), 256).agreement_with(&earlier), Agreement::Alike);
    }
}
