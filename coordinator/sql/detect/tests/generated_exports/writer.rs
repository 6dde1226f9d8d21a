//! Writes tables as other programs do. Shares no code with the product.

use encoding_rs::{Encoding, SHIFT_JIS, UTF_8, UTF_16LE, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::tables::Table;

const WESTERN: &[&str] =
    &["Manhã", "café", "Größe", "Århus", "niño", "ações", "Müller", "crème", "João", "élève"];
const CENTRAL: &[&str] =
    &["Plzeň", "řízení", "Łódź", "člověk", "źródło", "účet", "Gdańsk", "město", "žádost", "część"];
const CYRILLIC: &[&str] = &["Москва", "склад", "отдел", "продажа", "Иванов", "товар", "заказ", "север"];
const JAPANESE: &[&str] = &["東京都", "さくら", "在庫", "ボルト", "大阪府", "注文する", "田中", "センター"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quoting {
    WhereNeeded,
    Text,
    All,
}

#[derive(Debug)]
pub(crate) struct Dialect {
    pub(crate) delimiter: &'static str,
    pub(crate) quote: char,
    quoting: Quoting,
    /// What precedes a quote inside a value. It may be the quote itself.
    escape: char,
    line_end: &'static str,
    encoding: &'static Encoding,
    has_byte_order_mark: bool,
    /// Words that the encoding can write.
    pub(crate) words: &'static [&'static str],
    pub(crate) has_header: bool,
    has_titles: bool,
    has_footer: bool,
}

/// The first choice in this share of the draws, and otherwise any of the others.
fn mostly<T: Copy>(random: &mut StdRng, share: f64, choices: &[T]) -> T {
    if random.random_bool(share) { choices[0] } else { *choices[1..].choose(random).unwrap() }
}

impl Dialect {
    pub(crate) fn draw(random: &mut StdRng) -> Self {
        let usual = *[",", ",", ";", "\t", "|"].choose(random).unwrap();
        let delimiter =
            mostly(random, 0.7, &[usual, "~", "^", "#", "!", "*", "\u{1}", "\u{1f}", "||", "~|~", "$$"]);
        let quote = Some(mostly(random, 0.85, &['"', '\'', '`', '^', '~']))
            .filter(|quote| !delimiter.contains(*quote));
        let quote = quote.unwrap_or('"');
        let minimal = if quote == '"' { Quoting::WhereNeeded } else { Quoting::Text };
        let line_end =
            mostly(random, 0.55, &["\n", "\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\r", "&@\n", "@@\r\n"]);
        let (encoding, words) = mostly(
            random,
            0.3,
            &[
                (UTF_8, &[][..]),
                (UTF_8, WESTERN),
                (UTF_8, JAPANESE),
                (UTF_16LE, CENTRAL),
                (WINDOWS_1252, WESTERN),
                (WINDOWS_1252, WESTERN),
                (WINDOWS_1250, CENTRAL),
                (WINDOWS_1251, CYRILLIC),
                (SHIFT_JIS, JAPANESE),
            ],
        );
        Self {
            delimiter,
            quote,
            quoting: mostly(random, 0.6, &[minimal, Quoting::Text, Quoting::All]),
            escape: mostly(
                random,
                0.85,
                &[quote, '\\', '\\', if delimiter == usual && quote == '"' { '=' } else { '\\' }],
            ),
            line_end,
            encoding,
            has_byte_order_mark: encoding == UTF_16LE || encoding == UTF_8 && random.random_bool(0.2),
            words,
            has_header: random.random_bool(0.7),
            has_titles: random.random_bool(0.2),
            has_footer: random.random_bool(0.1),
        }
    }

    /// Nothing detects a legacy encoding.
    pub(crate) fn stated_options(&self) -> String {
        if self.encoding == UTF_8 || self.has_byte_order_mark {
            return String::new();
        }
        format!("ENCODING = '{}'", self.encoding.name())
    }

    /// A single column does not show its delimiter, so any usual one is quoted there.
    fn field(&self, value: &str, is_alone: bool) -> String {
        let is_special = |c: char| [self.quote, self.escape, '\n'].contains(&c) || self.delimiter.contains(c);
        let is_quoted = match self.quoting {
            _ if value.contains(is_special) || is_alone && value.contains([',', ';', '|']) => true,
            Quoting::WhereNeeded => false,
            Quoting::Text => value.contains(char::is_alphabetic),
            Quoting::All => true,
        };
        if !is_quoted {
            return value.to_owned();
        }
        let mut field = String::from(self.quote);
        for c in value.chars() {
            if c == self.quote || c == self.escape {
                field.push(self.escape);
            }
            field.push(c);
        }
        field + &self.quote.to_string()
    }

    /// Adds empty fields up to `width`.
    fn line(&self, values: &[impl AsRef<str>], width: usize) -> String {
        let mut fields: Vec<String> =
            values.iter().map(|value| self.field(value.as_ref(), width == 1)).collect();
        fields.resize(width.max(fields.len()), String::new());
        fields.join(self.delimiter) + self.line_end
    }

    pub(crate) fn write(&self, random: &mut StdRng, table: &Table) -> Vec<u8> {
        let width = table.rows[0].len();
        let padded = if random.random_bool(0.4) { width } else { 1 };
        let mut text = String::from(if self.has_byte_order_mark { "\u{feff}" } else { "" });
        // In one column, nothing distinguishes a title or a footer from a row.
        if self.has_titles && width > 1 {
            let titles = ["Monthly stock report", "Spend\nJuly", "Created on 3 May 2024", "All regions, net"];
            let count = random.random_range(1..=2);
            text.extend(titles.sample(random, count).map(|title| self.line(&[title], padded)));
            text += if random.random_bool(0.3) { self.line_end } else { "" };
        }
        for values in std::iter::once(&table.names).filter(|names| !names.is_empty()).chain(&table.rows) {
            text += &self.line(values, width);
        }
        if self.has_footer && width > 1 {
            let footers = [format!("({} rows)", table.rows.len()), "End of report".to_owned()];
            text += &self.line(&[footers.choose(random).unwrap()], padded);
        }
        if random.random_bool(0.1) && self.line_end.trim().is_empty() {
            text.truncate(text.len() - self.line_end.len());
        }
        if self.encoding == UTF_16LE {
            return text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        }
        let (bytes, _, has_unmappable_characters) = self.encoding.encode(&text);
        assert!(!has_unmappable_characters);
        bytes.into_owned()
    }
}
