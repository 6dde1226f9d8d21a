//! A list of objects that can be filtered, sorted and paged. The address holds every choice, so a refresh keeps them.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use maud::{Html, ToHtml, html};

use super::format::label;
use super::paging::{PAGE, Paging, match_count};
use super::url::Url;
use super::widgets::{empty, hidden_fields, select_field, table, table_with_headings};
use crate::resources::problems::Status;

const PAGE_SIZE: usize = 50;
/// The query parameters. A value of `sort` that begins with `-` sorts in descending order.
pub(crate) const TEXT: &str = "name";
pub(crate) const STATUS: &str = "status";
const SORT: &str = "sort";
/// The value of `status` that matches every object with a problem.
pub(crate) const WITH_PROBLEMS: &str = "problems";

pub(crate) struct Row<T> {
    pub(crate) item: T,
    pub(crate) name: String,
    pub(crate) status: Status,
    /// What the text filter searches, in addition to the name and the causes.
    pub(crate) keywords: String,
    /// The default order is by rank, and then by name.
    pub(crate) rank: usize,
}

impl<T> Row<T> {
    /// Ranks an object with problems before the others.
    pub(crate) fn new(name: String, status: Status, item: T) -> Self {
        let rank = usize::from(!status.has_problems());
        Self { item, name, status, keywords: String::new(), rank }
    }

    fn has_words(&self, words: &str) -> bool {
        let text = format!("{} {} {}", self.name, self.keywords, self.status.causes.join(" ")).to_lowercase();
        words.split_whitespace().all(|word| text.contains(word))
    }

    fn has_status(&self, wanted: &str) -> bool {
        match wanted {
            "" => true,
            WITH_PROBLEMS => self.status.has_problems(),
            state => self.status.has_state(state),
        }
    }
}

/// What a column is sorted by.
pub(crate) enum Sort<T> {
    Never,
    Name,
    Status,
    Text(fn(&T) -> &str),
    Number(fn(&T) -> u64),
    Time(fn(&T) -> Option<DateTime<Utc>>),
}

impl<T> Sort<T> {
    fn compare(&self, a: &Row<T>, b: &Row<T>) -> Ordering {
        match self {
            Self::Never => Ordering::Equal,
            Self::Name => a.name.cmp(&b.name),
            Self::Status => a.status.states.cmp(&b.status.states),
            Self::Text(key) => key(&a.item).cmp(key(&b.item)),
            Self::Number(key) => key(&a.item).cmp(&key(&b.item)),
            Self::Time(key) => key(&a.item).cmp(&key(&b.item)),
        }
    }
}

pub(crate) struct List<T: 'static> {
    /// What a row is, in the singular.
    pub(crate) noun: &'static str,
    /// A heading that begins with `#` is that of a column of numbers.
    pub(crate) columns: &'static [(&'static str, Sort<T>)],
}

impl<T: 'static> List<T> {
    /// The filters, and the page of rows that the address selects. `if_empty` is shown if there are no objects at all.
    pub(crate) fn render(
        &self,
        here: &Url,
        rows: Vec<Row<T>>,
        if_empty: impl ToHtml,
        cells: impl Fn(&Row<T>) -> Html,
    ) -> Html {
        let total = rows.len();
        let form = filter_form(here, &rows);
        let selected = self.select(here, rows);
        let paging = Paging::new(here, selected.len(), PAGE_SIZE);
        let shown: Vec<Html> = paging.slice(&selected).iter().map(cells).collect();
        let headings = html! { @for column in self.columns { (heading(here, column.0, &column.1)) } };
        let has_pages = selected.len() > PAGE_SIZE;
        html! {
            (form)
            div #result.card {
                @if total == 0 {
                    (empty(if_empty))
                } @else {
                    header { span role="status" { (match_count(selected.len(), total, self.noun)) } (paging.links(here)) }
                    @if shown.is_empty() { (empty("Nothing matches the filter.")) } @else { (table_with_headings(headings, &shown)) }
                    @if has_pages { footer { (paging.links(here)) } }
                }
            }
        }
    }

    /// A plain table of the first rows in the default order.
    pub(crate) fn render_first(
        &self,
        limit: usize,
        rows: Vec<Row<T>>,
        if_empty: impl ToHtml,
        cells: impl Fn(&Row<T>) -> Html,
    ) -> Html {
        let headings: Vec<&str> = self.columns.iter().map(|column| column.0).collect();
        let sorted = self.select(&Url::default(), rows);
        table(&headings, sorted.iter().take(limit), if_empty, cells)
    }

    /// Filters and sorts. Rows that are equal in the sorted column keep the default order.
    fn select(&self, here: &Url, mut rows: Vec<Row<T>>) -> Vec<Row<T>> {
        let words = here.get(TEXT).to_lowercase();
        rows.retain(|row| row.has_status(here.get(STATUS)) && row.has_words(&words));
        rows.sort_by(|a, b| a.rank.cmp(&b.rank).then_with(|| a.name.cmp(&b.name)));
        let wanted = here.get(SORT).trim_start_matches('-');
        let is_descending = here.get(SORT).starts_with('-');
        if let Some((_, sort)) = self.columns.iter().find(|column| sort_name(column.0) == wanted) {
            rows.sort_by(|a, b| if is_descending { sort.compare(b, a) } else { sort.compare(a, b) });
        }
        rows
    }
}

/// `#Rows per minute` becomes `rows_per_minute`.
fn sort_name(heading: &str) -> String {
    heading.trim_start_matches('#').to_lowercase().replace(' ', "_")
}

/// The first click sorts numbers and times in descending order, and text in ascending order. The next one reverses that.
fn heading<T>(here: &Url, heading: &str, sort: &Sort<T>) -> Html {
    let ascending = sort_name(heading);
    let descending = format!("-{ascending}");
    let (direction, next) = match sort {
        _ if here.get(SORT) == ascending => (Some("ascending"), descending),
        _ if here.get(SORT) == descending => (Some("descending"), ascending),
        Sort::Number(_) | Sort::Time(_) => (None, descending),
        _ => (None, ascending),
    };
    let address = here.with(PAGE, "").with(SORT, &next);
    let is_sortable = !matches!(sort, Sort::Never);
    let text = heading.trim_start_matches('#');
    html! {
        th.number[heading.starts_with('#')] aria-sort=[direction] {
            @if is_sortable { a.sort href=(address) { (text) } } @else { (text) }
        }
    }
}

/// It has no field for the page, so a new filter shows its first page.
fn filter_form<T>(here: &Url, rows: &[Row<T>]) -> Html {
    let mut states: BTreeSet<&str> =
        rows.iter().flat_map(|row| &row.status.states).map(String::as_str).collect();
    // The chosen state stays selected after the last object has left it.
    states.insert(here.get(STATUS));
    states.retain(|state| !state.is_empty() && *state != WITH_PROBLEMS);
    let mut choices = vec![("", "Any".to_owned()), (WITH_PROBLEMS, "With problems".to_owned())];
    choices.extend(states.into_iter().map(|state| (state, label(state))));
    html! {
        form.fields role="search" data-instant {
            (hidden_fields(here, &[SORT]))
            div.field {
                label for="filter" { "Filter" }
                input #filter type="search" name=(TEXT) value=(here.get(TEXT)) placeholder="Any part of a name or cause"
                    spellcheck="false" autocomplete="off";
            }
            (select_field("Status", STATUS, here.get(STATUS), choices))
            noscript { button { "Apply" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: List<u64> = List {
        noun: "pipe",
        columns: &[
            ("Pipe", Sort::Name),
            ("State", Sort::Status),
            ("#Pending files", Sort::Number(|files| *files)),
        ],
    };

    fn row(name: &str, state: &str, cause: Option<&str>, pending_files: u64) -> Row<u64> {
        let causes = cause.into_iter().map(str::to_owned).collect();
        Row::new(name.to_owned(), Status { states: vec![state.to_owned()], causes }, pending_files)
    }

    fn rows() -> Vec<Row<u64>> {
        vec![
            row("refunds", "stalled", Some("The stage was dropped"), 9),
            row("clicks", "running", None, 10),
            Row { keywords: "ledger".to_owned(), ..row("bills", "paused", None, 9) },
            row("orders", "overdue", Some("No file has arrived"), 0),
        ]
    }

    #[test]
    fn the_address_filters_and_sorts_the_rows() {
        for (address, expected) in [
            ("/", "orders refunds bills clicks"),
            ("/?name=LIC", "clicks"),
            ("/?name=ledger", "bills"),
            ("/?name=dropped+the+ref", "refunds"),
            ("/?status=problems", "orders refunds"),
            ("/?status=paused", "bills"),
            ("/?status=problems&name=bills", ""),
            ("/?sort=pipe", "bills clicks orders refunds"),
            ("/?sort=state", "orders bills clicks refunds"),
            ("/?sort=pending_files", "orders refunds bills clicks"),
            ("/?sort=-pending_files", "clicks refunds bills orders"),
            ("/?sort=unknown", "orders refunds bills clicks"),
        ] {
            let names: Vec<String> =
                LIST.select(&Url::local(address), rows()).into_iter().map(|row| row.name).collect();
            assert_eq!(names.join(" "), expected, "{address}");
        }
    }

    #[test]
    fn a_heading_keeps_the_filter_and_returns_to_the_first_page() {
        let here = Url::local("/pipes?status=problems&sort=pipe&page=2");
        let page = LIST.render(&here, rows(), "", |row| html! { td { (row.name) } }).into_string();
        for expected in [
            "2 of 4 pipes",
            r#"aria-sort="ascending""#,
            r#"href="/pipes?status=problems&amp;sort=-pipe""#,
            r#"href="/pipes?status=problems&amp;sort=-pending_files""#,
        ] {
            assert!(page.contains(expected), "{expected} is not in {page}");
        }
    }
}
