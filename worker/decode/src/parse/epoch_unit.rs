//! Chooses one unit for all numbers that a load puts into a TIMESTAMP column.
//!
//! The magnitude of a single number can mislead: 9999-12-31 in milliseconds looks like 1978 in microseconds. So the unit comes
//! from EPOCH_UNIT or is inferred for the column, and a number that suggests another unit rejects its row. The exception is a
//! column that really mixes units, which is recognized by numbers in different units for about the same time.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};

use stevedore_types::file_format::EpochUnit;

use super::Reason;
use super::datetime::{INSTANTS, MICROS_PER_DAY, OUT_OF_YEARS, Zone};
use super::epoch::{Moment, calendar_day, moment, timestamp_from_integer, timestamp_from_millionths};

/// 1980-01-01. Dates up to the year 9999 in one unit look like earlier times in the next finer one.
const FIRST_TYPICAL: i64 = 3_652 * MICROS_PER_DAY;

/// A number in another unit is accepted if it is this close to the column's latest time.
const NEARBY: u64 = 366 * MICROS_PER_DAY as u64;

const DOUBTFUL: Reason = "as a count since 1970, this number is an unlikely time, so it may be a date without separators; \
     set TIMESTAMP_FORMAT or EPOCH_UNIT in the file format";

macro_rules! readings {
    ($($name:literal),*) => {
        [$(($name, concat!(
            "the numbers of this column are read as ", $name, ", and the magnitude of this one suggests another unit; ",
            "set EPOCH_UNIT in the file format"
        ))),*]
    };
}

/// The interpretations of a number, finest last. Each has a name and the reason for rejecting numbers that do not match it.
const READINGS: [(&str, Reason); 5] =
    readings!("YYYYMMDD[HHMMSS]", "seconds", "milliseconds", "microseconds", "nanoseconds");
const CALENDAR: usize = 0;
const UNDECIDED: usize = usize::MAX;

/// How numbers become timestamps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Epochs {
    /// Each number is read by its own magnitude, as in SQL casts.
    #[default]
    ByMagnitude,
    /// All numbers use one unit, for the years 1 to 9999.
    Stated {
        /// Units per second.
        per_second: i64,
    },
    /// By magnitude, which must agree with the rest of the column.
    Inferred(Arc<InferredUnit>),
}

impl Epochs {
    /// Converts the EPOCH_UNIT option. Returns `None` for AUTO.
    pub fn stated(unit: EpochUnit) -> Option<Self> {
        let per_second = match unit {
            EpochUnit::Auto => return None,
            EpochUnit::Seconds => 1,
            EpochUnit::Milliseconds => 1_000,
            EpochUnit::Microseconds => 1_000_000,
            EpochUnit::Nanoseconds => 1_000_000_000,
        };
        Some(Self::Stated { per_second })
    }

    /// Converts an integer to a timestamp in microseconds.
    #[inline]
    pub(crate) fn of_integer(&self, value: i64, zone: Zone) -> Result<i64, Reason> {
        match self {
            Self::ByMagnitude => timestamp_from_integer(value, zone),
            Self::Stated { per_second: per_second @ ..=1_000_000 } => {
                within_years(value.checked_mul(1_000_000 / per_second))
            }
            Self::Stated { per_second } => Ok(value.div_euclid(per_second / 1_000_000)),
            Self::Inferred(unit) => unit.check(value, timestamp_from_integer(value, zone)?),
        }
    }

    /// Converts a fractional number, given in millionths, to a timestamp.
    pub(crate) fn of_millionths(&self, value: i128, zone: Zone) -> Result<i64, Reason> {
        match self {
            Self::ByMagnitude => timestamp_from_millionths(value, zone),
            Self::Stated { per_second } => {
                within_years(value.div_euclid(i128::from(*per_second)).try_into().ok())
            }
            Self::Inferred(unit) => {
                let micros = timestamp_from_millionths(value, zone)?;
                unit.check((value / 1_000_000) as i64, micros)
            }
        }
    }

    /// Whether a valid timestamp, given as a number in millionths, is a whole number of microseconds. A local time must also
    /// exist in the zone.
    pub(crate) fn is_exact(&self, value: i128, zone: Zone) -> bool {
        let read_as = match self {
            Self::Stated { per_second } => Some(Moment::Since1970 { per_second: *per_second }),
            _ => i64::try_from(value / 1_000_000).ok().and_then(moment),
        };
        match read_as {
            Some(Moment::Since1970 { per_second }) => value % i128::from(per_second) == 0,
            Some(Moment::Local(local)) => local % MICROS_PER_DAY == 0 || zone.has_local_time(local),
            None => true,
        }
    }
}

fn within_years(micros: Option<i64>) -> Result<i64, Reason> {
    micros.filter(|micros| INSTANTS.contains(micros)).ok_or(OUT_OF_YEARS)
}

/// The unit of one column, shared by all threads that decode it. Equal only to itself.
///
/// Until it is decided, numbers are counted and accepted. The owner must call [`InferredUnit::decide`] before it uses
/// rows that were decoded while [`InferredUnit::is_pending`].
#[derive(Debug)]
pub struct InferredUnit {
    /// An index into `READINGS`.
    decided: AtomicUsize,
    /// The latest time in that reading at the moment of the decision.
    latest: AtomicI64,
    has_numbers: AtomicBool,
    tallies: [Tally; READINGS.len()],
    /// The time of the load, if doubtful numbers are rejected.
    loaded_at: Option<i64>,
}

/// Statistics for the numbers of one reading.
#[derive(Debug)]
struct Tally {
    /// Counts before the decision: times from 1980 onward, and all others.
    counts: [AtomicU64; 2],
    earliest: AtomicI64,
    latest: AtomicI64,
    /// Whether some numbers were accepted although another reading was chosen.
    is_mixed_in: AtomicBool,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            counts: Default::default(),
            earliest: AtomicI64::new(i64::MAX),
            latest: AtomicI64::new(i64::MIN),
            is_mixed_in: AtomicBool::new(false),
        }
    }
}

impl Tally {
    fn counts(&self) -> [u64; 2] {
        self.counts.each_ref().map(|count| count.load(SeqCst))
    }
}

impl Default for InferredUnit {
    fn default() -> Self {
        Self {
            decided: AtomicUsize::new(UNDECIDED),
            latest: AtomicI64::new(0),
            has_numbers: AtomicBool::new(false),
            tallies: Default::default(),
            loaded_at: None,
        }
    }
}

impl PartialEq for InferredUnit {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for InferredUnit {}

impl Hash for InferredUnit {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}

impl InferredUnit {
    /// For a load, which rejects the numbers that may not be counts since 1970. `now` is in microseconds.
    pub fn of_load(now: i64) -> Self {
        Self { loaded_at: Some(now), ..Self::default() }
    }

    /// Day serials and most dates without separators give times before 1980. YYYYMMDDHH gives one from 2030 onward.
    fn is_doubtful(&self, whole: i64, micros: i64) -> bool {
        let Some(now) = self.loaded_at else { return false };
        let is_far_ahead = micros > now + NEARBY as i64;
        micros < FIRST_TYPICAL || (is_far_ahead && whole % 100 < 24 && calendar_day(whole / 100).is_some())
    }

    #[inline]
    fn check(&self, whole: i64, micros: i64) -> Result<i64, Reason> {
        // Zero is the same in all units.
        if micros == 0 {
            return Ok(micros);
        }
        let reading = match moment(whole) {
            Some(Moment::Since1970 { per_second }) => 1 + per_second.ilog10() as usize / 3,
            _ => CALENDAR,
        };
        if reading != CALENDAR && self.is_doubtful(whole, micros) {
            return Err(DOUBTFUL);
        }
        let tally = &self.tallies[reading];
        if self.decided.load(SeqCst) == UNDECIDED {
            tally.earliest.fetch_min(micros, SeqCst);
            tally.latest.fetch_max(micros, SeqCst);
            tally.counts[usize::from(micros < FIRST_TYPICAL)].fetch_add(1, SeqCst);
            self.has_numbers.store(true, SeqCst);
        }
        // Loaded again after counting: either this sees a concurrent decision, or the decision sees the count.
        match self.decided.load(SeqCst) {
            decided if decided == UNDECIDED || decided == reading => Ok(micros),
            _ if self.is_nearby(micros) => {
                tally.is_mixed_in.store(true, SeqCst);
                Ok(micros)
            }
            decided => Err(READINGS[decided].1),
        }
    }

    fn is_nearby(&self, micros: i64) -> bool {
        micros >= FIRST_TYPICAL && micros.abs_diff(self.latest.load(SeqCst)) <= NEARBY
    }

    /// Whether numbers were accepted that still await a decision.
    pub fn is_pending(&self) -> bool {
        self.has_numbers.load(SeqCst) && self.decided.load(SeqCst) == UNDECIDED
    }

    /// The readings that at least one number had.
    fn counted(&self) -> impl Iterator<Item = (usize, &Tally)> {
        self.tallies.iter().enumerate().filter(|(_, tally)| tally.counts() != [0, 0])
    }

    /// Returns the best reading and its latest time. The best has the most times from 1980 onward, or else the most numbers.
    /// Such times count for more in a finer unit: in a coarser unit they would be beyond the year 9999, whereas the reverse
    /// mistake gives a date in 1970.
    fn best(&self) -> Option<(usize, i64)> {
        let rank = |(reading, tally): &(usize, &Tally)| match tally.counts() {
            [0, others] => (0, others),
            [typical, _] => (typical << (4 * reading), 0),
        };
        self.counted().max_by_key(rank).map(|(reading, tally)| (reading, tally.latest.load(SeqCst)))
    }

    /// Chooses the unit from the numbers of `sample` or, if it has none, from those accepted so far.
    ///
    /// Returns whether all numbers accepted so far are still acceptable. If not, their rows must be decoded again.
    pub fn decide(&self, sample: &Self) -> bool {
        let Some((decided, latest)) = sample.best().or_else(|| self.best()) else { return true };
        self.latest.store(latest, SeqCst);
        self.decided.store(decided, SeqCst);
        let others: Vec<_> = self.counted().filter(|(reading, _)| *reading != decided).collect();
        let are_nearby = others.iter().all(|(_, tally)| {
            self.is_nearby(tally.earliest.load(SeqCst)) && self.is_nearby(tally.latest.load(SeqCst))
        });
        others.iter().for_each(|(_, tally)| tally.is_mixed_in.store(are_nearby, SeqCst));
        are_nearby
    }

    /// After the decision, returns the units that numbers were read in, such as `seconds and milliseconds`.
    pub fn names(&self) -> Option<String> {
        let decided = self.decided.load(SeqCst);
        let is_used =
            |reading: &usize| *reading == decided || self.tallies[*reading].is_mixed_in.load(SeqCst);
        let names: Vec<&str> =
            (CALENDAR + 1..READINGS.len()).filter(is_used).map(|unit| READINGS[unit].0).collect();
        (!names.is_empty()).then(|| names.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(values: &[i64]) -> (Arc<InferredUnit>, Epochs) {
        let unit = Arc::new(InferredUnit::default());
        let epochs = Epochs::Inferred(Arc::clone(&unit));
        assert!(values.iter().all(|value| epochs.of_integer(*value, Zone::Utc).is_ok()));
        (unit, epochs)
    }

    #[test]
    fn recent_times_outvote_placeholders() {
        let (unit, epochs) =
            counted(&[253_402_214_400_000, -62_135_596_800_000, 86_400_000, 1_714_557_600_000]);
        assert!(unit.is_pending());
        assert!(!unit.decide(&InferredUnit::default()));
        assert_eq!(unit.names().as_deref(), Some("milliseconds"));
        assert!(epochs.of_integer(86_400_000, Zone::Utc).is_err());
        assert!(epochs.of_integer(20_100_501, Zone::Utc).is_err());
        assert_eq!(epochs.of_integer(0, Zone::Utc), Ok(0));
        assert_eq!(epochs.of_integer(-400_000_000_000, Zone::Utc), Ok(-400_000_000_000_000));
    }

    #[test]
    fn a_load_rejects_numbers_that_may_be_dates() {
        let read_at = |seconds: i64, value: i64| {
            Epochs::Inferred(Arc::new(InferredUnit::of_load(seconds * 1_000_000)))
                .of_integer(value, Zone::Utc)
        };
        for value in [202_603_010_615, 2_026_030_106, 1_032_026, 46_082] {
            assert_eq!(read_at(1_772_000_000, value), Err(DOUBTFUL), "{value}");
        }
        for value in [0, 1_772_000_000, 1_772_000_000_000, 2_026_039_999, 19_700_301, 20_260_301_061_500] {
            assert!(read_at(1_772_000_000, value).is_ok(), "{value}");
        }
        assert!(read_at(2_026_000_000, 2_026_030_106).is_ok());
    }

    #[test]
    fn units_may_mix_where_they_give_about_the_same_time() {
        let (unit, epochs) = counted(&[1_714_557_600, 1_714_557_601, 1_714_557_600_000]);
        assert!(unit.decide(&InferredUnit::default()));
        assert_eq!(unit.names().as_deref(), Some("seconds and milliseconds"));
        assert!(epochs.of_integer(1_714_000_000, Zone::Utc).is_ok());
        assert!(epochs.of_integer(1_209_600_000, Zone::Utc).is_err());
    }

    #[test]
    fn the_sample_decides_for_a_later_part_of_the_file() {
        let (sample, _) = counted(&[1_714_557_600_000]);
        let (unit, _) = counted(&[864_000_000, 864_000_001]);
        assert!(!unit.decide(&sample));
        assert_eq!(unit.names().as_deref(), Some("milliseconds"));
        let (unit, _) = counted(&[0, -864_000_000, 86_400_000]);
        assert!(unit.decide(&InferredUnit::default()));
        assert_eq!(unit.names().as_deref(), Some("seconds"));
    }
}
