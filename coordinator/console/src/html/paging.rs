//! Numbered pages of a list whose length is known.

use maud::{Html, html};

use super::format::{count, counted};
use super::url::Url;

/// The query parameter with the number of the page, from 1.
pub(crate) const PAGE: &str = "page";

pub(crate) struct Paging {
    number: usize,
    last_number: usize,
    size: usize,
}

impl Paging {
    /// The nearest page that exists, because a list can shrink while it is open.
    pub(crate) fn new(here: &Url, length: usize, size: usize) -> Self {
        let last_number = length.div_ceil(size).max(1);
        let requested: usize = here.get(PAGE).parse().unwrap_or(1);
        Self { number: requested.clamp(1, last_number), last_number, size }
    }

    pub(crate) fn slice<'a, T>(&self, items: &'a [T]) -> &'a [T] {
        items.chunks(self.size).nth(self.number - 1).unwrap_or_default()
    }

    /// Renders nothing if there is only one page.
    pub(crate) fn links(&self, here: &Url) -> Html {
        let address = |number: usize| here.with(PAGE, &number.to_string());
        let has_previous = self.number > 1;
        let has_next = self.number < self.last_number;
        html! {
            @if has_previous || has_next {
                div.actions {
                    span.muted { "Page " (self.number) " of " (self.last_number) }
                    @if has_previous { a.button href=(address(self.number - 1)) { "Previous page" } }
                    @if has_next { a.button href=(address(self.number + 1)) { "Next page" } }
                }
            }
        }
    }
}

/// `20 of 500 pipes`, or `500 pipes` if all match.
pub(crate) fn match_count(matching: usize, total: usize, noun: &str) -> String {
    let all = counted(total as u64, noun);
    if matching == total { all } else { format!("{} of {all}", count(matching as u64)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_does_not_exist_becomes_the_nearest_one() {
        let items = [1, 2, 3, 4, 5];
        for (address, expected) in [
            ("/", vec![1, 2]),
            ("/?page=2", vec![3, 4]),
            ("/?page=3", vec![5]),
            ("/?page=9", vec![5]),
            ("/?page=0", vec![1, 2]),
            ("/?page=last", vec![1, 2]),
        ] {
            assert_eq!(
                Paging::new(&Url::local(address), items.len(), 2).slice(&items),
                expected,
                "{address}"
            );
        }
        assert!(Paging::new(&Url::local("/?page=2"), 0, 2).slice(&items[..0]).is_empty());
    }

    #[test]
    fn a_count_names_the_total_that_was_filtered() {
        assert_eq!(match_count(20, 1_500, "pipe"), "20 of 1,500 pipes");
        assert_eq!(match_count(1, 1, "pipe"), "1 pipe");
    }
}
