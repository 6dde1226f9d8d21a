//! Number formats that show codes with leading zeros, such as `00000` and `000-00-0000`.

use calamine::Style;

/// A floating-point number holds every integer of this many digits.
const MAX_DIGITS: usize = 15;

/// Zeros, and hyphens or spaces between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ZeroPadding {
    mask: String,
    digits: usize,
}

impl ZeroPadding {
    /// Returns one entry for each style, or none if no style pads.
    pub(super) fn of_styles(styles: &[Style]) -> Vec<Option<Self>> {
        let padding = |style: &Style| Self::parse(&style.number_format.as_ref()?.format_code);
        let paddings: Vec<Option<Self>> = styles.iter().map(padding).collect();
        if paddings.iter().any(Option::is_some) { paddings } else { Vec::new() }
    }

    pub(super) fn parse(code: &str) -> Option<Self> {
        let mask = code.split(';').next()?.replace(['\\', '"'], "");
        let digits = mask.matches('0').count();
        let is_mask = mask.starts_with('0') && mask.ends_with('0') && mask.chars().all(|c| "0- ".contains(c));
        (is_mask && (2..=MAX_DIGITS).contains(&digits)).then_some(Self { mask, digits })
    }

    /// Replaces the number that starts at `start` and ends `line` with what the sheet shows. Leaves fractions and negative
    /// numbers as they are.
    pub(super) fn apply(&self, line: &mut String, start: usize) {
        if !line[start..].bytes().all(|byte| byte.is_ascii_digit()) {
            return;
        }
        while line.len() - start < self.digits {
            line.insert(start, '0');
        }
        // Further digits precede the mask.
        let mask_start = line.len() - self.digits;
        for (offset, separator) in self.mask.char_indices().filter(|(_, c)| *c != '0') {
            line.insert(mask_start + offset, separator);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(code: &str, number: &str) -> Option<String> {
        let mut line = format!("a\t{number}");
        ZeroPadding::parse(code)?.apply(&mut line, 2);
        Some(line.split_off(2))
    }

    #[test]
    fn a_code_is_written_as_the_sheet_shows_it() {
        for (code, number, expected) in [
            ("00000", "1234", "01234"),
            ("00000", "1234567", "1234567"),
            (r"000\-00\-0000", "12345678", "012-34-5678"),
            ("00-0;@", "1234", "123-4"),
            ("00000", "12.5", "12.5"),
            ("00000", "-3", "-3"),
        ] {
            assert_eq!(shown(code, number).as_deref(), Some(expected), "{code}");
        }
        for code in ["0", "0.00", "00.0", "#,##0", "00%", "General", "0 \"kg\""] {
            assert_eq!(shown(code, "1"), None, "{code}");
        }
    }
}
