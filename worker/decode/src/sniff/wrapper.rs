//! Finds the records inside wrapper objects, such as CloudTrail's `{"Records": […]}` or a page of an API.
//!
//! An ordinary record can have an array of objects too, like an order with its lines. The other keys tell them apart: those of
//! a wrapper describe the response, and those of a record are data that RECORD_PATH would drop.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::quoted;
use stevedore_types::remedy;

use crate::errors::some_names;
use crate::json::scan::{skip_space, skip_string, skip_value_of};
use crate::variant::scan::unescape;

const MAX_PATH_KEYS: usize = 4;
/// The number of top-level objects that are examined.
const MAX_WRAPPERS: usize = 20;
/// In a file with a single object, an array of this size is the data, whatever is around it.
const LARGE_ARRAY_BYTES: usize = 128 << 10;

/// Names of arrays that say nothing about their content. These lists are in lowercase, without punctuation.
const GENERIC: &str = "records results result rows data items value values events entries logs hits features docs documents \
    elements content edges nodes objects resources list";
/// Keys that only paged responses have, and prefixes of such keys.
const PAGING: &str = "next nexturl nextlink nextmarker nextoffset nextrecordsurl cursor hasmore istruncated perpage pagesize \
    totalcount totalresults totalsize totalrows totalrecords totalelements totalpages maxresults numfound scannedcount";
const PAGING_PREFIXES: &str = "nextpage nexttoken nextcursor pagination paging pageinfo continuation odata";
/// Other keys that describe a response or an export, and prefixes of such keys.
const METADATA: &str = "count total page pages limit offset skip start size prev previous links meta metadata info status \
    success ok code message error errors warnings kind object version apiversion schema etag requestid took timedout shards \
    maxscore included extensions source currentpage lastpage recordcount rowcount resultcount";
const METADATA_PREFIXES: &str = "generated exported response";

/// The array that may hold a file's records.
#[derive(Debug)]
pub(super) struct Wrapper {
    pub(super) path: String,
    /// If false, the file is read as it is, and the path is only suggested.
    pub(super) is_certain: bool,
    other_keys: Vec<String>,
}

impl Wrapper {
    pub(super) fn note(&self) -> Note {
        let path = quoted(&self.path);
        if !self.is_certain {
            return Note::suggesting(
                Code::RECORD_PATH,
                remedy!(
                    "the file is read as one record; for a row per element of {}, use `RECORD_PATH = {}`",
                    path,
                    path
                ),
            );
        }
        let skipped = match some_names(self.other_keys.iter().map(String::as_str)) {
            keys if keys.is_empty() => keys,
            keys => format!(", and the fields around it are skipped ({keys})"),
        };
        Note::suggesting(
            Code::RECORD_PATH,
            remedy!(
                "each element of {} is a row{}; to read the outer objects instead, use `RECORD_PATH = ''`",
                path,
                skipped
            ),
        )
    }
}

/// A key and its value, which the end of the sample may truncate.
type Member<'a> = (&'a str, &'a str);

/// An array of objects, or an empty array.
struct Candidate<'a> {
    /// Innermost first.
    keys: Vec<&'a str>,
    array: &'a str,
    /// The members of the enclosing objects that are not on the path.
    others: Vec<Member<'a>>,
}

impl Candidate<'_> {
    fn is_wrapped(&self, is_only_object: bool) -> bool {
        let name = self.keys.first().copied().unwrap_or_default();
        let has = |names, prefixes| self.others.iter().any(|(key, _)| is_listed(key, names, prefixes));
        let is_paged = has(PAGING, PAGING_PREFIXES);
        if name == "features" && self.others.contains(&("type", "\"FeatureCollection\"")) {
            return true;
        }
        let mut data = self.others.iter().filter(|(key, _)| !is_metadata(key)).peekable();
        if data.peek().is_none() {
            // Log lines and orders have a status, a message or a total too.
            let is_response = self.others.is_empty() || has("count page offset limit took links", "");
            let is_generic = is_listed(name, GENERIC, "");
            return is_paged
                || if is_only_object {
                    is_generic || has_objects(self.array)
                } else {
                    is_generic && is_response
                };
        }
        let is_table =
            is_paged || is_listed(name, "records rows", "") || self.array.len() >= LARGE_ARRAY_BYTES;
        (is_only_object || is_paged)
            && is_table
            && !has("id uuid", "")
            && !data.any(|(key, value)| {
                has_objects(value) || !is_paged && (key.ends_with("_id") || key.ends_with("Id"))
            })
    }
}

fn is_listed(key: &str, names: &str, prefixes: &str) -> bool {
    let key = key.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase();
    names.split_whitespace().any(|name| name == key)
        || prefixes.split_whitespace().any(|prefix| key.starts_with(prefix))
}

fn is_metadata(key: &str) -> bool {
    is_listed(key, METADATA, METADATA_PREFIXES) || is_listed(key, PAGING, PAGING_PREFIXES)
}

fn has_objects(value: &str) -> bool {
    array_starts_with(value, '{')
}

fn array_starts_with(value: &str, first: char) -> bool {
    value.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with(first))
}

/// The value at the start of `text`, or all of `text` if that value is truncated or invalid.
pub(super) fn first_value(text: &str) -> &str {
    skip_value_of::<true>(text.as_bytes(), 0, usize::MAX).map_or(text, |(end, _)| &text[..end])
}

pub(crate) fn members(object: &str) -> impl Iterator<Item = Member<'_>> {
    let (bytes, mut at) = (object.as_bytes(), 0);
    std::iter::from_fn(move || {
        let after = |at, token| {
            Some(skip_space(bytes, at)).filter(|at| bytes.get(*at) == Some(&token)).map(|at| at + 1)
        };
        let key = after(after(at, if at == 0 { b'{' } else { b',' })?, b'"')?;
        let (key_end, _) = skip_string(bytes, key).ok()?;
        let start = skip_space(bytes, after(key_end, b':')?);
        let value = first_value(&object[start..]);
        at = start + value.len();
        Some((&object[key..key_end - 1], value))
    })
}

/// The largest candidate at most `depth` keys below a value.
fn candidate(value: &str, depth: usize) -> Option<Candidate<'_>> {
    if has_objects(value) || array_starts_with(value, ']') {
        return Some(Candidate { keys: Vec::new(), array: value, others: Vec::new() });
    }
    let below = depth.checked_sub(1)?;
    let found = members(value).filter_map(|(key, value)| Some((key, candidate(value, below)?)));
    let found = found.filter(|(key, _)| !key.is_empty() && !is_listed(key, METADATA, PAGING_PREFIXES));
    let (key, mut best) = found.max_by_key(|(_, found)| found.array.len())?;
    best.keys.push(key);
    best.others.extend(members(value).filter(|(other, _)| *other != key));
    Some(best)
}

/// Examines the first top-level objects, which must all agree.
pub(super) fn find(text: &str) -> Option<Wrapper> {
    let mut rest = text;
    let mut objects = std::iter::from_fn(|| {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || matches!(c, '[' | ',' | ']'));
        let object;
        (object, rest) = rest.split_at(first_value(rest).len());
        (!object.is_empty()).then_some(object)
    })
    .take(MAX_WRAPPERS)
    .peekable();
    let first = candidate(objects.next()?, MAX_PATH_KEYS)?;
    let is_only_object = objects.peek().is_none() && text.trim_start().starts_with('{');
    let agrees = |object: &str| match candidate(object, MAX_PATH_KEYS) {
        Some(other) if other.keys == first.keys => true,
        _ => skip_value_of::<true>(object.as_bytes(), 0, usize::MAX).is_err(),
    };
    let is_certain = first.is_wrapped(is_only_object) && objects.all(agrees);
    (is_certain || is_only_object && has_objects(first.array)).then(|| Wrapper {
        path: first.keys.iter().rev().map(|key| unescape(key)).collect::<Vec<_>>().join("."),
        is_certain,
        other_keys: first.others.iter().map(|(key, _)| (*key).to_owned()).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> Option<String> {
        find(&text.replace('R', r#"[{"a":1},{"a":2}]"#))
            .filter(|found| found.is_certain)
            .map(|found| found.path)
    }

    #[test]
    fn wrappers_are_found() {
        for (text, expected) in [
            (r#"{"records":R}{"records":[]}{"rec"#, "records"),
            (r#"{"records":[]}"#, "records"),
            (r#"{"users": [{"a":1},{"a"#, "users"),
            (r#"{"data":{"items":R,"total":2},"links":R,"status":"ok"}"#, "data.items"),
            (r#"[{"users":R,"next_page":2},{"users":R}]"#, "users"),
            (r#"{"object":"list","url":"/v1/x","has_more":false,"data":R}"#, "data"),
            (r#"{"type":"FeatureCollection","name":"parks","features":R}"#, "features"),
            (r#"{"took":1,"_shards":{},"hits":{"max_score":1,"hits":R}}"#, "hits.hits"),
            (r#"{"@odata.context":"x","value":R}"#, "value"),
        ] {
            assert_eq!(path(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn records_with_an_array_are_not_wrappers() {
        for text in [
            r#"{"id":1,"records":R}"#,
            r#"{"patientId":1,"records":R}"#,
            r#"{"customer":"Ada","total":5,"items":R}"#,
            r#"{"status":"paid","items":R} {"status":"open","items":R}"#,
            r#"{"tags":R} {"tags":R}"#,
            r#"{"data":R} {"data":5}"#,
            r#"{"users":R,"orders":R,"next":null}"#,
            r#"{"values":[1,2]}"#,
            r#"{"tags":[]}"#,
            "R",
        ] {
            assert_eq!(path(text), None, "{text}");
        }
    }
}
