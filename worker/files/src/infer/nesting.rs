//! FLATTEN_OBJECTS: decides which objects become columns, and which stay whole as VARIANT.
//!
//! Inference first collects every path as a field, objects included. The decision waits until all files are merged, because one file
//! may show only `null` for an object, or a few keys of a map.

use std::collections::{HashMap, HashSet};

use stevedore_types::file_format::FormatKind;
use stevedore_types::flattening::{FlatColumns, SEPARATOR, split_name};
use stevedore_types::sql_type::SqlType;

use super::columns::FileColumn;

/// An object with more keys is a map.
const MAX_KEYS: usize = 200;
/// So is one with this many, if an average instance has less than a tenth of them.
const MIN_SPARSE_KEYS: usize = 16;
/// Fewer keys that occur only once, or fewer objects, show no map.
const MIN_UNIQUE_KEYS: usize = 8;
const MIN_COMPARED_OBJECTS: u64 = 5;
/// This many are enough if no two objects have a key in common.
const MIN_UNSHARED_KEYS: usize = 5;
/// The largest objects stay whole if the table would get wider than this.
const MAX_COLUMNS: usize = 1_000;
/// A key with this many digits is an id or a date.
const DIGITS_OF_ID: usize = 4;

/// Where a field is, and what its objects show. Those are not part of its type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Nesting {
    /// The names of the objects that have it; `None` is the record. There are several if paths collide.
    pub(super) parents: Vec<Option<String>>,
    /// How often it has occurred.
    pub(super) count: u64,
    pub(super) is_object: bool,
    /// Those that are not empty.
    pub(super) objects: u64,
    /// Of all objects together.
    pub(super) members: u64,
    /// Of the largest object.
    pub(super) most_members: usize,
    pub(super) has_nulls: bool,
    /// Some of its keys were not collected.
    pub(super) has_too_many_keys: bool,
    pub(super) is_occasional: bool,
    /// Set by [`Role::apply`].
    pub(super) is_map: bool,
}

impl Nesting {
    pub(super) fn add_parent(&mut self, parent: Option<&str>) {
        // Objects of one field whose names are equally long differ at most in case.
        if self.parents.iter().all(|known| known.as_deref().map(str::len) != parent.map(str::len)) {
            self.parents.push(parent.map(str::to_owned));
            self.parents.sort_by_key(|parent| parent.as_deref().map(str::len));
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.parents.iter().for_each(|parent| self.add_parent(parent.as_deref()));
        self.count += other.count;
        self.is_object |= other.is_object;
        self.objects += other.objects;
        self.members += other.members;
        self.most_members = self.most_members.max(other.most_members);
        self.has_nulls |= other.has_nulls;
        self.has_too_many_keys |= other.has_too_many_keys;
        self.is_occasional |= other.is_occasional;
    }

    /// The object that keeps the field if paths collide.
    pub(super) fn parent(&self) -> Option<&str> {
        self.parents.first()?.as_deref()
    }

    /// The first of its objects that `index_of` knows. A colliding path may have brought the field before the one that keeps it.
    pub(super) fn known_parent(&self, index_of: impl Fn(&str) -> Option<usize>) -> Option<usize> {
        self.parents.iter().find_map(|parent| index_of(parent.as_deref()?))
    }

    /// Counts a new key among the `keys` of this object, and returns whether it is collected.
    pub(super) fn admits_key(&mut self, keys: &mut usize) -> bool {
        *keys += 1;
        self.has_too_many_keys |= *keys > MAX_KEYS;
        !self.has_too_many_keys
    }
}

/// What becomes of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It has the type of its values.
    Column,
    Whole,
    Map,
    /// Its members are the columns.
    Flattened,
    /// An object around it stays whole.
    Hidden,
}

impl Role {
    pub(super) fn is_column(self) -> bool {
        matches!(self, Self::Column | Self::Whole | Self::Map)
    }

    pub(super) fn apply(self, column: &mut FileColumn) {
        if matches!(self, Self::Whole | Self::Map) {
            column.ty.add(SqlType::Variant.into());
            column.ty.nesting_mut().is_map = self == Self::Map;
        }
    }
}

/// The fields of some files, as a tree. They keep their indexes.
pub(super) struct Tree<'a> {
    fields: Vec<&'a FileColumn>,
    table: &'a FlatColumns,
    is_xml: bool,
    roots: Vec<usize>,
    children: Vec<Vec<usize>>,
    /// The objects that must stay whole to keep the names of fields apart.
    colliding: HashSet<usize>,
}

impl<'a> Tree<'a> {
    pub(super) fn new(fields: Vec<&'a FileColumn>, table: &'a FlatColumns, kind: FormatKind) -> Self {
        let mut colliding = HashSet::new();
        let mut indexes = HashMap::new();
        for (index, field) in fields.iter().enumerate() {
            if let Some(namesake) = indexes.insert(field.name.to_lowercase(), index) {
                colliding.extend([namesake, index]);
            }
        }
        let mut roots = Vec::new();
        let mut children = vec![Vec::new(); fields.len()];
        for (index, field) in fields.iter().enumerate() {
            let index_of = |name: &str| indexes.get(&name.to_lowercase()).copied();
            match field.ty.nesting().parent() {
                None => roots.push(index),
                Some(parent) => index_of(parent).into_iter().for_each(|parent| children[parent].push(index)),
            }
            colliding.extend(
                field.ty.nesting().parents.iter().skip(1).filter_map(|parent| index_of(parent.as_deref()?)),
            );
        }
        Self { fields, table, is_xml: kind == FormatKind::Xml, roots, children, colliding }
    }

    pub(super) fn children(&self, field: usize) -> &[usize] {
        &self.children[field]
    }

    /// The fields within an object, or within the record. Each object is followed by its members.
    pub(super) fn descendants(&self, object: Option<usize>) -> Vec<usize> {
        let members = object.map_or(&self.roots, |object| &self.children[object]);
        let mut pending: Vec<usize> = members.iter().rev().copied().collect();
        let mut ordered = Vec::new();
        while let Some(field) = pending.pop() {
            ordered.push(field);
            pending.extend(self.children[field].iter().rev());
        }
        ordered
    }

    /// For each field, whether it or an object around it is occasional.
    pub(super) fn occasional_fields(&self) -> Vec<bool> {
        let mut marks: Vec<bool> = self.fields.iter().map(|field| field.ty.nesting().is_occasional).collect();
        for field in self.descendants(None) {
            for member in &self.children[field] {
                marks[*member] |= marks[field];
            }
        }
        marks
    }

    pub(super) fn roles(&self) -> Vec<Role> {
        let mut roles: Vec<Role> = (0..self.fields.len()).map(|field| self.own_role(field)).collect();
        let ordered = self.descendants(None);
        let widths = self.new_columns_within(&roles, &ordered);
        self.limit_columns(&mut roles, &widths);
        let mut is_hidden = vec![false; roles.len()];
        for field in ordered {
            let FileColumn { name, ty, .. } = self.fields[field];
            let hides_members = is_hidden[field] || matches!(roles[field], Role::Whole | Role::Map);
            self.children[field].iter().for_each(|member| is_hidden[*member] = hides_members);
            let has_only_nulls =
                ty.nesting().has_nulls && widths[field] == 0 && !self.table.has_columns_within(name);
            if is_hidden[field] && !self.table.has_column(name) {
                roles[field] = Role::Hidden;
            } else if roles[field] == Role::Flattened && (has_only_nulls || self.has_own_text(field)) {
                roles[field] = Role::Column;
            }
        }
        roles
    }

    /// Regardless of the objects around it.
    fn own_role(&self, field: usize) -> Role {
        let FileColumn { name, ty, .. } = self.fields[field];
        let is_flattened_in_table = self.table.has_columns_within(name) && !self.table.has_column(name);
        if !ty.nesting().is_object && !is_flattened_in_table {
            return Role::Column;
        }
        if self.table.has_column(name) {
            return if self.table.takes_whole(name) { Role::Whole } else { Role::Flattened };
        }
        let has_other_values = ty.sql_type().is_some_and(|ty| !self.is_xml || ty == SqlType::Variant);
        if self.is_map(field) {
            Role::Map
        } else if has_other_values || self.colliding.contains(&field) {
            Role::Whole
        } else {
            Role::Flattened
        }
    }

    fn has_own_text(&self, field: usize) -> bool {
        let FileColumn { name, ty, .. } = self.fields[field];
        self.is_xml && (ty.sql_type().is_some() || self.table.has_column(name))
    }

    fn is_map(&self, object: usize) -> bool {
        let FileColumn { name, ty, .. } = self.fields[object];
        let nesting = ty.nesting();
        let members = self.children[object].iter().map(|member| self.fields[*member]);
        if nesting.has_too_many_keys {
            return true;
        }
        let new_members: Vec<&FileColumn> =
            members.clone().filter(|member| !self.is_in_table(&member.name)).collect();
        if has_ever_new_keys(nesting, members.len(), &new_members) {
            return true;
        }
        // One new key is no reason to overturn what all earlier files have shown.
        if self.table.has_columns_within(name) {
            let is_member =
                |column: &&str| split_name(column).0.is_some_and(|parent| parent.eq_ignore_ascii_case(name));
            let keys = new_members.len() + self.table.columns_within(name).filter(is_member).count();
            return !new_members.is_empty() && keys > MAX_KEYS
                || new_members.len() >= MIN_UNIQUE_KEYS && is_sparse(nesting, keys);
        }
        let keys = members.len();
        let shares_no_key = keys >= MIN_UNSHARED_KEYS
            && keys > nesting.most_members + 1
            && members.clone().all(|member| member.ty.nesting().count == 1);
        let data_keys = members
            .filter(|member| is_data(member.name.get(name.len() + SEPARATOR.len()..).unwrap_or_default()))
            .count();
        shares_no_key || is_sparse(nesting, keys) || 2 * data_keys > keys
    }

    fn is_in_table(&self, name: &str) -> bool {
        self.table.has_column(name) || self.table.has_columns_within(name)
    }

    /// For each field, the number of columns that it adds to the table.
    fn new_columns_within(&self, roles: &[Role], ordered: &[usize]) -> Vec<usize> {
        let mut widths = vec![0; roles.len()];
        for field in ordered.iter().rev().copied() {
            let is_new = !self.table.has_column(&self.fields[field].name);
            widths[field] = match roles[field] {
                Role::Flattened => {
                    let members: usize = self.children[field].iter().map(|member| widths[*member]).sum();
                    members + usize::from(is_new && self.has_own_text(field))
                }
                _ => usize::from(is_new),
            };
        }
        widths
    }

    /// Keeps as little whole as it can: of the widest objects, only a part that is wide enough.
    fn limit_columns(&self, roles: &mut [Role], widths: &[usize]) {
        let total = self.table.column_count() + self.roots.iter().map(|root| widths[*root]).sum::<usize>();
        let mut excess = total.saturating_sub(MAX_COLUMNS);
        let can_stay_whole =
            |field: &usize| widths[*field] > 1 && !self.table.has_column(&self.fields[*field].name);
        let mut objects: Vec<usize> = self.roots.iter().copied().filter(can_stay_whole).collect();
        objects.sort_by_key(|object| widths[*object]);
        while excess > 0
            && let Some(mut object) = objects.pop()
        {
            while let Some(part) = self.children[object]
                .iter()
                .copied()
                .filter(can_stay_whole)
                .find(|part| widths[*part] > excess)
            {
                object = part;
            }
            roles[object] = Role::Map;
            excess = excess.saturating_sub(widths[object] - 1);
        }
    }
}

/// Whether keys that occur only once are a fifth of all members, so that more objects will bring more keys. That is not so if one
/// object has nearly all of them, as when a producer adds fields.
fn has_ever_new_keys(nesting: &Nesting, keys: usize, new_members: &[&FileColumn]) -> bool {
    let unique_keys = new_members.iter().filter(|member| member.ty.nesting().count == 1).count();
    nesting.objects >= MIN_COMPARED_OBJECTS
        && unique_keys >= MIN_UNIQUE_KEYS
        && 5 * unique_keys as u64 >= nesting.members
        && keys >= nesting.most_members + MIN_UNIQUE_KEYS / 2
}

fn is_sparse(nesting: &Nesting, keys: usize) -> bool {
    keys >= MIN_SPARSE_KEYS && 10 * nesting.members < nesting.objects * keys as u64
}

/// Whether a key looks like a number, date, id, path or address, and not like a name that a programmer has chosen.
fn is_data(key: &str) -> bool {
    let digits = key.bytes().filter(u8::is_ascii_digit).count();
    key.trim_start_matches('-').starts_with(|first: char| first.is_ascii_digit())
        || digits >= DIGITS_OF_ID && 2 * digits >= key.len()
        || key.contains('/')
        || key.rfind('@').is_some_and(|position| position > 0)
}

#[cfg(test)]
mod tests;
