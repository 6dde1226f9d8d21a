//! Proposes a key from the values in the files, and checks a stated one against them.

use stevedore_parser::quote;
use stevedore_types::quote::shell_word;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::choices::{Answer, Proposal};
use super::sample::{CHANGE_FIELDS, Sample, query};
use crate::client::Client;
use crate::load::counted;

/// The rows that are read from a change file.
const SAMPLED_ROWS: usize = 100_000;
const MAX_CANDIDATES: usize = 16;
const KEY_ENDINGS: [&str; 6] = ["id", "key", "code", "sku", "number", "_no"];

/// Whether a keyed table accepts the column in its key or sequence.
pub(super) fn is_comparable(column: &Column) -> bool {
    use SqlType::{Array, Float32, Float64, Map, Tuple, Variant};
    !matches!(column.ty, Float32 | Float64 | Variant | Array(_) | Map(..) | Tuple(_))
}

/// The source's comparable columns that every file has.
fn stable_columns(sample: &Sample) -> impl Iterator<Item = &Column> {
    sample.columns.list.iter().filter(|column| {
        is_comparable(column)
            && sample.columns.is_stable(column)
            && !CHANGE_FIELDS.contains(&column.name.as_str())
    })
}

fn name_list<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    names.into_iter().map(|name| quote::name(name)).collect::<Vec<_>>().join(", ")
}

/// Columns that are never NULL in the sample.
#[derive(Debug)]
struct Candidate {
    columns: Vec<String>,
    distinct: u64,
}

/// Reads the beginning of one file.
pub(super) async fn propose(
    client: &Client,
    sample: &Sample,
    table: &str,
    sequence: &[String],
    path: &str,
) -> Result<Proposal> {
    let may_identify = |column: &&Column| {
        !matches!(column.ty, SqlType::Timestamp | SqlType::Boolean | SqlType::Binary)
            && !column.has_name("op")
            && !sequence.iter().any(|name| column.has_name(name))
    };
    let names: Vec<String> = stable_columns(sample)
        .filter(may_identify)
        .take(MAX_CANDIDATES)
        .map(|column| column.name.clone())
        .collect();
    let no_key = || {
        Error::invalid(format!("no column of '{path}' looks like a key")).hint(format!(
            "add --key {}=COLUMNS; the columns are {}",
            shell_word(table),
            Column::in_sql(&sample.columns.list)
        ))
    };
    if names.is_empty() {
        return Err(no_key());
    }
    // Each column alone, and the first with each other one.
    let mut keys: Vec<Vec<String>> = names.iter().map(|name| vec![name.clone()]).collect();
    keys.extend(names[1..].iter().map(|name| vec![names[0].clone(), name.clone()]));
    let mut counts = vec!["count(*)".to_owned()];
    for (index, key) in keys.iter().enumerate() {
        let parts: Vec<String> = key.iter().map(|name| format!("{}::VARCHAR", quote::name(name))).collect();
        let value = parts.join(" || '|' || ");
        counts.push(format!("count({value}) AS filled_{index}, count(DISTINCT {value}) AS distinct_{index}"));
    }
    let sql = format!(
        "SELECT {} FROM (SELECT {} FROM {} LIMIT {SAMPLED_ROWS})",
        counts.join(", "),
        name_list(&names),
        sample.relation(&[path])
    );
    let result = query(client, &sql)
        .await
        .map_err(|error| error.context("looking for a key, because --key names none"))?;
    let counts: Vec<u64> = result.concat().iter().map(|count| count.parse().unwrap_or(0)).collect();
    let (&rows, counts) = counts.split_first().ok_or_else(no_key)?;
    let filled =
        keys.into_iter().zip(counts.as_chunks::<2>().0).filter(|(_, counts)| rows > 0 && counts[0] == rows);
    let candidates: Vec<Candidate> =
        filled.map(|(columns, counts)| Candidate { columns, distinct: counts[1] }).collect();
    let best = choose(&candidates, table, rows).ok_or_else(no_key)?;
    let evidence = format!(
        "the key may be ({}), which has no NULL and {} in {} of '{path}'",
        best.columns.join(", "),
        counted(best.distinct, "distinct value"),
        counted(rows, "row")
    );
    Ok(Proposal { evidence, answer: Answer::Key(best.columns.clone()) })
}

/// Change files repeat keys, and other columns are unique by chance, so names count more than values.
fn choose<'c>(candidates: &'c [Candidate], table: &str, rows: u64) -> Option<&'c Candidate> {
    let own_names = ["id".to_owned(), format!("{table}_id"), format!("{}_id", table.trim_end_matches('s'))];
    let rank = |(position, candidate): (usize, &'c Candidate)| {
        let first = candidate.columns.first()?.to_lowercase();
        let is_named_like_key = KEY_ENDINGS.iter().any(|ending| first.ends_with(ending));
        let rank = if candidate.columns.len() == 1 && own_names.contains(&first) {
            0
        } else if candidate.distinct == rows && (is_named_like_key || position == 0) {
            1
        } else if is_named_like_key {
            2
        } else {
            return None;
        };
        Some((rank, candidate))
    };
    candidates
        .iter()
        .enumerate()
        .filter_map(rank)
        .min_by_key(|(rank, _)| *rank)
        .map(|(_, candidate)| candidate)
}

/// Where a key must be unique.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Uniqueness {
    /// In all rows of the files.
    Snapshot,
    /// Among the different rows at one position of a producer's log, such as those of its full load.
    LogPosition,
    /// Changes may repeat it.
    Nowhere,
}

/// Describes a key that is NULL or repeated.
pub(super) async fn find_violation(
    client: &Client,
    sample: &Sample,
    key: &[String],
    paths: &[&str],
    uniqueness: Uniqueness,
) -> Result<Option<String>> {
    let relation = sample.relation(paths);
    let list = name_list(key);
    let is_null =
        key.iter().map(|name| format!("{} IS NULL", quote::name(name))).collect::<Vec<_>>().join(" OR ");
    let groups = match uniqueness {
        Uniqueness::Snapshot => format!("{relation} GROUP BY {list} HAVING count(*) > 1 OR {is_null}"),
        Uniqueness::LogPosition => format!(
            "(SELECT DISTINCT * FROM (SELECT {}, _sequence FROM {relation} WHERE NOT _deleted LIMIT {SAMPLED_ROWS})) \
             GROUP BY {list}, _sequence HAVING count(*) > 1 OR {is_null}",
            name_list(stable_columns(sample).map(|column| &column.name))
        ),
        Uniqueness::Nowhere => {
            format!("(SELECT {list} FROM {relation} LIMIT {SAMPLED_ROWS}) WHERE {is_null} GROUP BY {list}")
        }
    };
    let found =
        query(client, &format!("SELECT {is_null}, count(*), {list} FROM {groups} LIMIT 1")).await?.concat();
    let [is_missing, count, values @ ..] = found.as_slice() else { return Ok(None) };
    let rows = counted(count.parse().unwrap_or(0), "row");
    let problem = match is_missing.as_str() {
        "true" => format!("is NULL in {rows}"),
        _ => format!("is not unique: ({}) appears in {rows}", values.join(", ")),
    };
    let others = if paths.len() > 1 { " and the other files of its snapshot" } else { "" };
    Ok(Some(format!("the key ({}) {problem} of '{}'{others}", key.join(", "), paths.first().unwrap_or(&""))))
}

/// A table of snapshots keeps only the rows with the greatest sequence, so a column such as `updated_at` would lose the others.
pub(super) async fn require_one_sequence(
    client: &Client,
    sample: &Sample,
    sequence: &[String],
    path: &str,
) -> Result<()> {
    let sql = format!("SELECT DISTINCT {} FROM {} LIMIT 2", name_list(sequence), sample.relation(&[path]));
    if query(client, &sql).await?.len() > 1 {
        return Err(Error::invalid(format!(
            "({}) differs between the rows of '{path}', so it does not identify a snapshot",
            sequence.join(", ")
        ))
        .hint("use --file-order in place of --sequence-by"));
    }
    Ok(())
}

/// The number of different sequences among the rows of the files.
pub(super) async fn count_sequences(
    client: &Client,
    sample: &Sample,
    sequence: &[String],
    paths: &[&str],
) -> Result<usize> {
    let sql = format!(
        "SELECT DISTINCT {} FROM {} LIMIT {}",
        name_list(sequence),
        sample.relation(paths),
        paths.len()
    );
    Ok(query(client, &sql).await?.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_count_more_than_values() {
        let cases = [
            (vec![("event_id", 10), ("ID", 7)], Some("ID")),
            (vec![("shop_id", 10), ("item_id", 7)], Some("item_id")),
            (vec![("order_id", 4), ("note", 10), ("order_id,line", 10)], Some("order_id,line")),
            (vec![("email", 10), ("city", 10)], Some("email")),
            (vec![("city", 3), ("sku", 9)], Some("sku")),
            (vec![("city", 3), ("note", 10)], None),
        ];
        for (counts, expected) in cases {
            let candidate = |(names, distinct): &(&str, u64)| Candidate {
                columns: names.split(',').map(str::to_owned).collect(),
                distinct: *distinct,
            };
            let candidates: Vec<Candidate> = counts.iter().map(candidate).collect();
            assert_eq!(
                choose(&candidates, "items", 10).map(|best| best.columns.join(",")).as_deref(),
                expected
            );
        }
    }
}
