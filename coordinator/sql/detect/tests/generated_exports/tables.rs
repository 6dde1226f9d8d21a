//! Tables as databases and spreadsheets have them.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::writer::Dialect;

/// A missing value is the empty string.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// Empty if the file has no header.
    pub(crate) names: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Key,
    Count,
    Amount,
    Day,
    Time,
    Flag,
    Category,
    Name,
    Remark,
    Email,
    Path,
    Code,
}

const KINDS: [Kind; 12] = {
    use Kind::*;
    [Key, Count, Amount, Day, Time, Flag, Category, Name, Remark, Email, Path, Code]
};

const NAMES: &[&str] = &[
    "id",
    "name",
    "city",
    "order_no",
    "createdAt",
    "Unit Price",
    "QTY",
    "status",
    "kind",
    "price (EUR)",
    "Sales 1. quarter",
    "size 2.5",
    "Line 2",
    "first-name",
    "share %",
    "What do you think of it?",
    "ref/no",
    "label",
    "x",
    "Region",
];
const ENGLISH: &[&str] = &[
    "Alder", "bolt", "cedar", "Delta", "elm", "north", "south", "harbor", "Quinn", "rivet", "spare", "Ulm",
    "valve", "washer", "O'Neil", "AT&T", "open", "closed",
];
/// What people type between the words of a remark.
const BETWEEN_WORDS: &[&str] = &[
    " ", " ", " ", " ", " ", " ", ", ", ". ", "; ", " - ", ": ", "/", " \"a\" ", "\n", " | ", " #2 ",
    " 5\" ", " ~ ",
];

impl Kind {
    fn value(self, random: &mut StdRng, row: usize, dialect: &Dialect) -> String {
        let word = |random: &mut StdRng| {
            let words = if random.random_bool(0.5) { dialect.words } else { &[] };
            *words.choose(random).or_else(|| ENGLISH.choose(random)).unwrap()
        };
        let number = random.random_range(0..3000);
        let day = format!("20{:02}-{:02}-{:02}", number % 26, 1 + number % 12, 1 + number % 28);
        match self {
            Self::Key => (100 + row).to_string(),
            Self::Count => (number - 200).to_string(),
            Self::Amount if dialect.delimiter == ";" => format!("{},{:02}", number / 7, number % 100),
            Self::Amount => format!("{}.{:02}", number / 7, number % 100),
            Self::Day => day,
            Self::Time => format!("{day} {:02}:{:02}:00", number % 24, number % 60),
            Self::Flag => (number % 2 == 0).to_string(),
            Self::Category => ["red", "green", "blue"][number as usize % 3].to_owned(),
            Self::Name => format!("{} {}", word(random), word(random)),
            Self::Remark => {
                let parts = (0..random.random_range(1..6))
                    .map(|_| format!("{}{}", word(random), BETWEEN_WORDS.choose(random).unwrap()));
                parts.collect::<String>() + word(random)
            }
            Self::Email => format!("user{number}@shop{}.example", number % 7),
            Self::Path => format!("/srv/part{}/file_{number}.dat", number % 9),
            Self::Code => format!("{}-{number:04}", ["AB", "KX", "RT"][number as usize % 3]),
        }
    }
}

impl Table {
    pub(crate) fn draw(random: &mut StdRng, dialect: &Dialect) -> Self {
        let width = *[1, 2, 2, 3, 3, 4, 5, 6, 9].choose(random).unwrap();
        let mut kinds: Vec<Kind> = (0..width).map(|_| *KINDS.choose(random).unwrap()).collect();
        // Detection promises to notice another quote only around several columns.
        if dialect.quote != '"' {
            kinds.extend([Kind::Name, Kind::Category]);
            kinds.shuffle(random);
        }
        let missing = if kinds.len() > 2 && random.random_bool(0.4) { 0.15 } else { 0.0 };
        let row = |row: usize, random: &mut StdRng| {
            let value = |(column, kind): (usize, &Kind)| match column > 0 && random.random_bool(missing) {
                true => String::new(),
                false => kind.value(random, row, dialect),
            };
            kinds.iter().enumerate().map(value).collect()
        };
        let height = *[3, 4, 6, 10, 20, 40].choose(random).unwrap();
        let names = NAMES.sample(random, if dialect.has_header { kinds.len() } else { 0 });
        let names = names.map(|name| (*name).to_owned()).collect();
        Self { names, rows: (0..height).map(|index| row(index, random)).collect() }
    }

    pub(crate) fn difference(&self, loaded: &Self) -> String {
        if self.names != loaded.names {
            return format!("the names are {:?}", loaded.names);
        }
        let other = loaded.rows.iter().find(|row| !self.rows.contains(row));
        format!("{} rows for {}, such as {other:?}", loaded.rows.len(), self.rows.len())
    }
}
