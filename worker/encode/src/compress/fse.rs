//! Finite state entropy, as zstd codes the symbols of its sequences (RFC 8878, 4.1).

/// Bits of a state: the most that the format allows for all three kinds of symbols.
const ACCURACY: u32 = 8;
const STATES: usize = 1 << ACCURACY;
/// More than any kind has.
const SYMBOLS: usize = 64;

/// Writes bits, the lowest first, into bytes that have room for them and for a word more.
pub(super) struct BitWriter<'a> {
    bytes: &'a mut [u8],
    written: usize,
    word: u64,
    bits: u32,
}

impl<'a> BitWriter<'a> {
    pub(super) fn new(bytes: &'a mut [u8]) -> Self {
        Self { bytes, written: 0, word: 0, bits: 0 }
    }

    /// Takes a value that has no more than so many bits. At most 56 may come between two flushes.
    #[inline(always)]
    pub(super) fn push(&mut self, value: u32, bits: u32) {
        self.word |= u64::from(value) << self.bits;
        self.bits += bits;
    }

    #[inline(always)]
    pub(super) fn flush(&mut self) {
        self.bytes[self.written..self.written + 8].copy_from_slice(&self.word.to_le_bytes());
        self.written += self.bits as usize / 8;
        self.word >>= self.bits & !7;
        self.bits &= 7;
    }

    /// Fills the last byte with zeros, and says how many are written.
    #[inline(always)]
    pub(super) fn align(&mut self) -> usize {
        self.bits = self.bits.next_multiple_of(8);
        self.flush();
        self.written
    }
}

/// What coding a symbol does in a state.
#[derive(Clone, Copy, Default)]
#[repr(align(4))]
struct Step {
    state: u8,
    value: u8,
    bits: u8,
}

/// The code for one kind of symbols.
pub(super) struct Table {
    /// How many states each symbol has.
    shares: Vec<usize>,
    /// By symbol and state.
    steps: Box<[[Step; STATES]; SYMBOLS]>,
}

impl Default for Table {
    fn default() -> Self {
        Self { shares: Vec::new(), steps: Box::new([[Step::default(); STATES]; SYMBOLS]) }
    }
}

impl Table {
    /// Makes it a code for the symbols up to `greatest`, at least 1, that is shortest for those of a sample.
    pub(super) fn fit(&mut self, greatest: u8, sample: impl ExactSizeIterator<Item = u8>) {
        let (symbols, sampled) = (usize::from(greatest) + 1, sample.len().max(1));
        let mut counts = [0; SYMBOLS];
        sample.for_each(|symbol| counts[usize::from(symbol)] += 1);
        self.shares =
            counts[..symbols].iter().map(|count| 1 + count * (STATES - symbols) / sampled).collect();
        let left = STATES - self.shares.iter().sum::<usize>();
        self.shares.iter_mut().max().into_iter().for_each(|largest| *largest += left);

        // The format says which states a symbol has, and to which others a reader gets from each.
        let mut owners = [0; STATES];
        let dealt =
            self.shares.iter().enumerate().flat_map(|(symbol, share)| std::iter::repeat_n(symbol, *share));
        dealt
            .enumerate()
            .for_each(|(turn, symbol)| owners[turn * (STATES / 2 + STATES / 8 + 3) % STATES] = symbol);
        let mut ranks = self.shares.clone();
        for (state, symbol) in (0..=u8::MAX).zip(owners) {
            let bits = ACCURACY - ranks[symbol].ilog2();
            let reached = &mut self.steps[symbol][(ranks[symbol] << bits) - STATES..][..1 << bits];
            for (value, step) in reached.iter_mut().enumerate() {
                *step = Step { state, value: value as u8, bits: bits as u8 };
            }
            ranks[symbol] += 1;
        }
    }

    /// Writes the shares, from which a reader makes the same code. None is zero, which would need more to be said.
    #[inline(always)]
    pub(super) fn describe(&self, out: &mut BitWriter<'_>) {
        out.push(ACCURACY - 5, 4);
        let mut greatest = STATES as u32 + 1;
        for share in &self.shares {
            let (value, bits) = (*share as u32 + 1, greatest.ilog2());
            // As many values are a bit shorter as there are numbers of full length that cannot occur.
            let short = (2 << bits) - 1 - greatest;
            match value {
                _ if value < short => out.push(value, bits),
                _ if value < 1 << bits => out.push(value, bits + 1),
                _ => out.push(value + short, bits + 1),
            }
            out.flush();
            greatest -= *share as u32;
        }
        out.align();
    }

    /// Begins with the symbol that is read last.
    pub(super) fn begin(&self, symbol: u8) -> Encoder<'_> {
        Encoder { steps: &self.steps, state: self.steps[usize::from(symbol)][0].state }
    }
}

/// Codes symbols, from the last to the first.
pub(super) struct Encoder<'a> {
    steps: &'a [[Step; STATES]; SYMBOLS],
    state: u8,
}

impl Encoder<'_> {
    #[inline(always)]
    pub(super) fn push(&mut self, symbol: u8, out: &mut BitWriter<'_>) {
        let step = &self.steps[usize::from(symbol) % SYMBOLS][usize::from(self.state)];
        out.push(step.value.into(), step.bits.into());
        self.state = step.state;
    }

    #[inline(always)]
    pub(super) fn finish(self, out: &mut BitWriter<'_>) {
        out.push(self.state.into(), ACCURACY);
    }
}
