//! Detects the row element of an XML document.
//!
//! Starts at the root and follows the largest child until an element repeats. It stops earlier at an element that is evidently
//! a row, so that a file with a single order yields that order and not its lines.

use std::collections::{BTreeSet, HashMap};

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::{Confidence, Detection, certain, set};
use crate::errors::some_names;
use crate::xml::MAX_DEPTH;
use crate::xml::tokens::{Token, as_str, data_attributes, local_name, tokens};

/// Elements that describe the data.
const DESCRIPTIONS: [&str; 8] =
    ["schema", "table_structure", "header", "head", "meta", "metadata", "info", "summary"];
/// Elements that are rows wherever they appear.
const ROWS: [&str; 3] = ["row", "record", "entry"];

/// All elements that have the same path. The first group is the document itself.
#[derive(Debug, Default)]
struct Group<'a> {
    name: &'a str,
    parent: usize,
    children: Vec<usize>,
    attributes: BTreeSet<&'a str>,
    has_text: bool,
    count: usize,
    bytes: usize,
    /// Whether an element continues beyond the sample.
    is_open: bool,
}

impl Group<'_> {
    fn is_named(&self, names: &[&str]) -> bool {
        names.iter().any(|name| name.eq_ignore_ascii_case(self.name))
    }

    fn has_fields(&self) -> bool {
        !self.children.is_empty() || !self.attributes.is_empty()
    }

    /// Whether the names are like `orders`, `OrderList` or `ArrayOfOrder` around `order`.
    fn is_list_of(&self, child: &Self) -> bool {
        let (list, item) = (self.name.to_lowercase(), child.name.to_lowercase());
        matches!(list.strip_prefix(&item), Some("s" | "es" | "list" | "_list" | "set"))
            || item.strip_suffix('y').is_some_and(|stem| list.strip_suffix("ies") == Some(stem))
            || list.strip_prefix("arrayof") == Some(item.as_str())
            || list == "channel" && item == "item"
    }
}

struct Document<'a>(Vec<Group<'a>>);

impl<'a> Document<'a> {
    /// Returns `None` if there is text outside the elements.
    fn parse(text: &'a str) -> Option<Self> {
        let (mut groups, mut known, mut open) =
            (vec![Group::default()], HashMap::new(), Vec::<(usize, usize)>::new());
        for (token, range) in tokens(text) {
            match token {
                Token::Text { is_blank: false } | Token::CData => groups[open.last()?.0].has_text = true,
                Token::Start { .. } if open.len() == MAX_DEPTH => break,
                Token::Start { name, attributes, .. } => {
                    let (name, parent) =
                        (local_name(as_str(name)), open.last().map_or(0, |(group, _)| *group));
                    let index = *known.entry((parent, name)).or_insert(groups.len());
                    if index == groups.len() {
                        groups.push(Group { name, parent, ..Group::default() });
                        groups[parent].children.push(index);
                    }
                    groups[index].count += 1;
                    groups[index].attributes.extend(
                        data_attributes(attributes).map_while(Result::ok).map(|(name, _)| local_name(name)),
                    );
                    open.push((index, range.start));
                }
                _ => {}
            }
            if matches!(token, Token::End(_) | Token::Start { is_empty: true, .. })
                && let Some((index, start)) = open.pop()
            {
                groups[index].bytes += range.end - start;
            }
        }
        for (index, start) in open {
            groups[index].bytes += text.len() - start;
            groups[index].is_open = true;
        }
        Some(Self(groups))
    }

    fn children(&self, group: &Group<'a>) -> impl Iterator<Item = &Group<'a>> {
        group.children.iter().map(|child| &self.0[*child])
    }

    /// A group followed by its ancestors.
    fn path<'s>(&'s self, group: &'s Group<'a>) -> impl Iterator<Item = &'s Group<'a>> {
        std::iter::successors(Some(group), |group| (group.parent > 0).then(|| &self.0[group.parent]))
    }

    fn matches(&self, group: &Group<'a>, row_tag: &str) -> bool {
        let mut path = self.path(group);
        row_tag.rsplit('/').all(|step| path.next().is_some_and(|group| group.name == local_name(step)))
    }

    /// Returns the rows at or below a group, and whether their number or their name confirms them.
    fn rows<'s>(&'s self, group: &'s Group<'a>) -> (&'s Group<'a>, bool) {
        let is_row = group.is_named(&ROWS) || self.0[group.parent].is_list_of(group);
        if group.count > 1 || is_row && self.children(group).all(|child| child.name != group.name) {
            return (group, true);
        }
        let is_item =
            |child: &Group<'_>| group.is_list_of(child) || child.is_named(&ROWS) && child.has_fields();
        let is_list =
            |child: &Group<'_>| child.count > 1 && (child.has_fields() || group.children.len() == 1);
        let candidates = self.children(group).filter(|child| {
            is_item(child) || is_list(child) || child.has_fields() && !child.is_named(&DESCRIPTIONS)
        });
        let Some(child) = candidates.max_by_key(|child| (is_item(child), child.bytes)) else {
            return (group, false);
        };
        let values = || self.children(group).filter(|child| child.count == 1 && !child.has_fields());
        let has_values = values().next().is_some();
        let ids = ["id".to_owned(), format!("{}id", group.name), format!("{}_id", group.name)];
        let mut names = values().map(|child| child.name).chain(group.attributes.iter().copied());
        let has_id = names.any(|name| ids.iter().any(|id| id.eq_ignore_ascii_case(name)))
            && (has_values || group.parent > 0);
        let (rows, is_confirmed) = self.rows(child);
        let is_record = has_id
            || if is_confirmed {
                has_values && !rows.has_fields()
            } else {
                has_values && (group.parent > 0 || child.children.is_empty())
            };
        if is_record && !group.is_open && !is_item(child) { (group, false) } else { (rows, is_confirmed) }
    }

    /// Whether the root is empty, or ends with an empty list such as `<orders/>` and has no other rows.
    fn is_empty(&self, root: &Group<'a>) -> bool {
        let (rows, is_confirmed) = self.rows(root);
        let is_list =
            root.name.ends_with('s') || root.attributes.len() < 2 || root.attributes.contains("count");
        let is_empty_list =
            |last: &Group<'_>| last.name.ends_with('s') && !last.has_text && !last.has_fields();
        !is_confirmed
            && std::ptr::eq(rows, root)
            && !root.has_text
            && self.children(root).last().map_or(is_list, is_empty_list)
    }

    /// The shortest ROW_TAG that selects no other element outside the rows.
    fn row_tag(&self, rows: &Group<'a>) -> String {
        let is_outside = |group: &&Group<'a>| !self.path(group).any(|outer| std::ptr::eq(outer, rows));
        let mut tag = rows.name.to_owned();
        for parent in self.path(rows).skip(1) {
            if !self.0.iter().filter(|group| self.matches(group, &tag)).any(|group| is_outside(&group)) {
                break;
            }
            tag = format!("{}/{tag}", parent.name);
        }
        tag
    }

    fn note(&self, rows: &Group<'a>) -> String {
        let siblings = self.path(rows).flat_map(|group| {
            self.children(&self.0[group.parent]).filter(move |other| other.name != group.name)
        });
        let skipped = match some_names(siblings.map(|group| group.name).collect::<Vec<_>>().into_iter()) {
            names if names.is_empty() => names,
            names => format!(" ({names})"),
        };
        format!(
            "each <{}> element is a row, and anything outside them is skipped{skipped}; ROW_TAG selects another element",
            rows.name
        )
    }
}

/// Detects the format of text that consists of XML elements.
pub(super) fn detect(text: &str, asked: Option<&FileFormat>) -> Option<Detection> {
    let document = Document::parse(text)?;
    let root = document.children(&document.0[0]).max_by_key(|root| root.bytes)?;
    let mut notes = Vec::new();
    let mut look = certain(FormatKind::Xml, asked, "it consists of XML elements".to_owned(), 0);
    let rows = if look.format.is_explicit("ROW_TAG") {
        let stated =
            document.0.iter().find(|group| document.matches(group, &look.format.row_tag) && group.count > 0);
        stated.or_else(|| document.children(root).next().filter(|_| !document.is_empty(root)))
    } else if document.is_empty(root) {
        None
    } else {
        let (mut rows, is_confirmed) = document.rows(root);
        // Concatenated documents repeat their root.
        if std::ptr::eq(rows, root)
            && let Some(items) = document.children(root).find(|child| root.is_list_of(child))
        {
            rows = items;
        }
        look.format.row_tag = document.row_tag(rows);
        set(&mut look.format, "ROW_TAG");
        look.confidence = match is_confirmed {
            _ if !root.children.is_empty()
                && document.children(root).all(|child| std::ptr::eq(child, rows)) =>
            {
                Confidence::Sure
            }
            true => Confidence::Likely,
            false => Confidence::Unsure,
        };
        notes.push(Note::new(Code::RECORD_PATH, document.note(rows)));
        Some(rows)
    };
    let Some(rows) = rows else { return Some(look.into()) };
    look.records = rows.count;
    let mut fields = rows.attributes.clone();
    fields.extend(document.children(rows).map(|child| child.name));
    fields.extend((!rows.has_fields()).then_some(rows.name));
    Some(Detection::new(look, notes, fields.into_iter().map(str::to_owned).collect(), None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_element_is_found() {
        for (text, expected) in [
            ("<export><at>1</at><data><p><a>1</a></p><p><a>2</a></p></data></export>", "p"),
            ("<orders><order><line n='1'/><line n='2'/></order></orders>", "order"),
            ("<order><id>1</id><lines><line n='1'/><line n='2'/></lines></order>", "order"),
            ("<data><person><name>A</name><home><city>B</city></home></person></data>", "person"),
            ("<data><person><name>A</name><tags><tag>B</tag></tags></person></data>", "person"),
            ("<rss><channel><image><url>a long one</url></image><item><a/></item></channel></rss>", "item"),
            ("<feed><id>1</id><link a='1'/><link a='2'/><entry><id>2</id></entry></feed>", "entry"),
            ("<set><xs:schema><e a='1'/><e a='2'/></xs:schema><T><a>1</a></T></set>", "T"),
            ("<response><row><row a='1'/><row a='2'/></row></response>", "row/row"),
            ("<Event a='1'/>\n<Event a='2'/>", "Event"),
            ("<batch><id>1</id><x:p a='1'/><x:p a='2'/><x:p", "p"),
            ("<all><n>1</n><n>2</n></all>", "n"),
            ("<order id='1' item='bolt'/>", "order"),
            ("<orders count='0'/>", ""),
            ("<export><at>1</at><orders/></export>", ""),
        ] {
            assert_eq!(
                detect(text, None).map(|found| found.look.format.row_tag).as_deref(),
                Some(expected),
                "{text}"
            );
        }
        assert_eq!(detect("<b>x</b>,1\n<b>y</b>,2\n", None), None);
    }
}
