//! Column names for JSON keys that differ only in case, which a table does not allow.

use std::collections::HashSet;

/// Numbers names that differ only in case, as in a CSV header: `id`, `Id_2`. The spelling that matches a column of `table`
/// keeps its name; if none does, the first one keeps it.
pub fn number_case_variants<'a>(names: impl Iterator<Item = &'a mut String>, table: &[&str]) {
    let mut names: Vec<&mut String> = names.collect();
    let mut taken: HashSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
    let in_table: HashSet<String> = table.iter().map(|name| name.to_lowercase()).collect();
    let spelled: HashSet<&str> = table.iter().copied().collect();
    names.sort_by_key(|name| !spelled.contains(name.as_str()));
    let mut seen = HashSet::new();
    for name in names {
        if seen.insert(name.to_lowercase()) {
            continue;
        }
        let known = table.iter().find(|column| unnumbered(column) == Some(name.as_str()));
        let is_free = |other: &String| {
            !taken.contains(&other.to_lowercase()) && !in_table.contains(&other.to_lowercase())
        };
        let numbered =
            known.map(|known| (*known).to_owned()).filter(|known| !taken.contains(&known.to_lowercase()));
        if let Some(numbered) =
            numbered.or_else(|| (2..u32::MAX).map(|n| format!("{name}_{n}")).find(is_free))
        {
            taken.insert(numbered.to_lowercase());
            *name = numbered;
        }
    }
}

/// Returns the key that [`number_case_variants`] may have renamed to `name`: `Id` for `Id_2`.
pub fn unnumbered(name: &str) -> Option<&str> {
    let (key, number) = name.rsplit_once('_')?;
    (number.starts_with(|digit| matches!(digit, '1'..='9')) && number.parse::<u8>().ok()? >= 2).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_in_case_are_numbered() {
        let numbered = |names: &[&str], table: &[&str]| {
            let mut names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            number_case_variants(names.iter_mut(), table);
            names.join(" ")
        };
        assert_eq!(numbered(&["id", "Id", "x", "ID"], &[]), "id Id_2 x ID_3");
        assert_eq!(numbered(&["e", "E", "e_2"], &[]), "e E_3 e_2");
        assert_eq!(numbered(&["ID", "Id", "id"], &["id", "Id_2"]), "ID_3 Id_2 id");
    }
}
