use stevedore_types::drift::{SampleProfile, ValueSampler};

use super::*;

/// Forty values of a kind, from an earlier or a later file.
fn values(kind: &str, is_later: bool) -> (SqlType, ValueSample) {
    let mut sampler = ValueSampler::default();
    for row in 0..40 {
        let n = row + if is_later { 40 } else { 0 };
        sampler.add(&match kind {
            "towns" => format!("Town {row}x"),
            "notes" => format!("note {n}x"),
            "currency" => "EUR".to_owned(),
            "totals" => (5_000 + n).to_string(),
            "hundreds" => (700 + n).to_string(),
            "changes" => (n % 7 - 3).to_string(),
            _ => n.to_string(),
        });
    }
    let is_text = ["towns", "notes", "currency"].contains(&kind);
    (if is_text { SqlType::String } else { SqlType::Int64 }, sampler.finish(256))
}

/// Both layouts are lists of `name:kind`.
fn change(earlier: &str, later: &str, traits: &str) -> String {
    let read = |layout: &str, is_later: bool| -> Vec<(String, (SqlType, ValueSample))> {
        let fields = layout.split(',').map(|field| field.split_once(':').unwrap_or((field, "")));
        fields.map(|(name, kind)| (name.to_owned(), values(kind, is_later))).collect()
    };
    let (earlier, later) = (read(earlier, false), read(later, true));
    let only_in = |one: &[(String, _)], other: &[(String, (SqlType, ValueSample))]| -> Vec<String> {
        one.iter()
            .map(|(name, _)| name.clone())
            .filter(|name| other.iter().all(|(own, _)| own != name))
            .collect()
    };
    let names = UnmatchedNames {
        needed: only_in(&earlier, &later),
        optional: Vec::new(),
        new: only_in(&later, &earlier),
    };
    let columns: Vec<String> = earlier.iter().map(|(name, (ty, _))| format!("\"{name}\" {ty}")).collect();
    let profile = Profile {
        fields: later.iter().map(|(name, (ty, _))| Field::with_type(name.clone(), ty.clone())).collect(),
        samples: later.into_iter().map(|(name, (_, sample))| (name, sample)).collect(),
        names,
        ..Profile::default()
    };
    let loaded = earlier.into_iter().map(|(name, (_, sample))| (name, sample)).collect();
    let described = describe(fix_after(&loaded, &columns.join(", "), traits, &profile));
    // Only the aliases matter.
    let aliases = described.split(['\'']).skip(1).step_by(2);
    format!("{} {}", &described[..2], Vec::from_iter(aliases).join(",")).trim().to_owned()
}

#[test]
fn a_rename_rests_on_values() {
    for (earlier, later, in_change_files, in_other_files) in [
        ("id,town:towns", "id,place:towns", "1: place", "0: place"),
        ("id,town:towns", "id,currency:currency", "1:", "1:"),
        ("id,town:towns", "id,town_code:currency", "1?", "1?"),
        ("id,unit price:totals", "id,Unit-Price:hundreds", "1: Unit-Price", "0: Unit-Price"),
        ("id,price($):totals", "id,price(€):totals", "1?", "1?"),
        ("id,sales_2025:totals", "id,sales_2026:totals", "1?", "1?"),
        // A place and a range could be a coincidence.
        ("id,amount:totals", "id,sum:totals", "1?", "1?"),
        ("id,amount:totals", "sum:totals,id,currency:currency", "1?", "1?"),
        ("id,amount:totals", "id,amount_net:totals", "1: amount_net", "1: amount_net"),
        ("id,note:notes", "id,notes:notes", "1: notes", "1: notes"),
        // The values outrank the name.
        ("id,new_loans:changes", "id,change:changes,new_loan:hundreds", "1: change", "1: change"),
        // The name and the place disagree.
        ("id,new_loans:totals", "id,change:totals,new_loan:totals", "1?", "1?"),
        // Two names fit equally.
        ("id,dose given:totals", "id,dose 1 given:notes,dose 2 given:totals", "1?", "1?"),
        // Each name has passed to the next column.
        ("id,region:towns,place:notes", "id,place:towns,regions:notes", "1?", "1?"),
        // Another column had these values too.
        ("id,origin:towns,target:towns", "id,origin:towns,via:towns", "1: via", "1: via"),
        ("id,origin:towns,target:towns", "id,a:towns,b:towns", "2: a,b", "2: a,b"),
        ("day,town:towns,qty:totals", "Tag,Ort:towns,Menge:totals", "3: Tag,Ort,Menge", "3: Tag,Ort,Menge"),
        // Its header is missing.
        ("id,town:towns,qty:totals", "7,Town 3x:towns,5003:totals", "no", "no"),
        ("id,town:towns,qty:totals", "error:notes", "no", "no"),
    ] {
        assert_eq!(change(earlier, later, "evolves changes"), in_change_files, "{earlier} to {later}");
        assert_eq!(change(earlier, later, "evolves"), in_other_files, "{earlier} to {later}");
    }
    assert_eq!(change("id,town:towns", "id,place:towns", ""), "1: place");
}

#[test]
fn a_nested_field_is_renamed_within_its_object_or_together_with_it() {
    for (earlier, later, expected) in [
        ("id,to__town:towns", "id,to__place:towns", "0: to__place"),
        ("id,to__id,to__town:towns", "id,to__id,from__town:towns", "1:"),
        // The names are alike only because of their object.
        ("id,delivery_address__x:totals", "id,delivery_address__y:changes", "1:"),
        (
            "id,to__town:towns,to__sum:totals",
            "id,goal__town:towns,goal__sum:totals",
            "1: goal__town,goal__sum",
        ),
        ("id,ship_to__a:totals,ship_to__b", "id,shipTo__a:totals,shipTo__b", "0: shipTo__a,shipTo__b"),
        ("id,to__a:totals,to__b:notes", "id,by__a:totals,by__b:notes", "1?"),
    ] {
        assert_eq!(change(earlier, later, "evolves flattens"), expected, "{earlier} to {later}");
    }
}

#[test]
fn a_rare_field_is_paired_only_by_its_values_or_its_name() {
    for (later, expected) in
        [("id,amount_net:totals", "1?"), ("id,AMOUNT_:totals", "0: AMOUNT_"), ("id,sum:totals", "1:")]
    {
        assert_eq!(change("id,amount:totals", later, "evolves flattens rare=amount"), expected, "{later}");
    }
}

#[test]
fn a_sample_has_a_rename_only_if_the_old_name_ends_where_an_agreeing_field_begins() {
    for (layouts, expected) in [
        ("id,total id,totals", "total,totals"),
        ("id,total id,totals id,totals_eur", "total,totals,totals_eur"),
        ("id,total id,totals id,total", ""),
        ("id,total id,total,totals id,totals", ""),
        ("id,total id,rank", ""),
        ("id,total id,total_code", ""),
        ("id,town place,id", "town,place"),
    ] {
        let mut sample =
            SampleProfile { layouts: layouts.split(' ').map(words).collect(), ..SampleProfile::default() };
        for name in words("id,total,totals,totals_eur,rank,total_code,town,place") {
            let kind = match name.as_str() {
                "town" | "place" => "towns",
                "total_code" => "changes",
                _ => "totals",
            };
            sample.fields.push(Field::with_type(name.clone(), values(kind, false).0));
            sample.last_values.insert(name.clone(), values(kind, false).1);
            sample.first_values.insert(name, values(kind, true).1);
        }
        add_renames(&mut sample, FormatKind::Csv, false);
        let found: String = sample.renames.iter().map(|rename| rename.names.join(",")).collect();
        assert_eq!(found, expected, "{layouts}");
    }
}
