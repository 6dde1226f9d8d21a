//! JSON files that share no field with their table.

use stevedore_types::file_format::MissingFieldAs;

use super::*;

fn of_table(kind: FormatKind) -> Arc<DecodeSpec> {
    let mut spec = spec(kind).as_ref().clone();
    spec.format.missing_field_as = MissingFieldAs::Null;
    spec.of_table = true;
    Arc::new(spec)
}

fn records(field: &str, count: usize) -> String {
    (0..count).map(|n| format!("{{\"{field}\": {n}}}\n")).collect()
}

#[tokio::test]
async fn a_file_without_any_field_of_its_table_fails_alone() {
    let store = Store::in_memory();
    let wrong = "none of the file's columns (b) is a column of the table (a)";
    let late = records("b", 30_000) + "{\"A\": 7}\n";
    let files = [
        ("small.ndjson", records("b", 3), Err(wrong)),
        ("right.ndjson", records("a", 3), Ok(3)),
        ("null.ndjson", "{\"a\": null}\n{\"b\": 1}\n".to_owned(), Ok(2)),
        ("nothing.ndjson", "{}\n{}\n".to_owned(), Ok(2)),
        ("large.ndjson", records("b", 30_000), Err(wrong)),
        ("late.ndjson", late, Ok(30_001)),
    ];
    let mut tasks = Vec::new();
    for (n, (name, content, _)) in (0..).zip(&files) {
        tasks.push(put(&store, n, name, content.clone()).await);
    }
    // With little memory, the second read must not wait for memory that the first holds.
    for memory in [64 << 20, 256 << 10] {
        let seen = read_all(tasks.clone(), &store, of_table(FormatKind::Ndjson), resources(memory)).await;
        for ((name, _, expected), seen) in files.iter().zip(&seen) {
            match expected {
                Ok(rows) => assert_eq!(seen.totals().rows, *rows, "{name}"),
                Err(message) => {
                    assert_eq!(seen.error().message(), *message, "{name}");
                    assert!(seen.values.is_empty(), "{name}");
                }
            }
        }
    }
    // One part has none of the table's fields, but the file does.
    let late = tasks.pop().unwrap();
    let part = FileTask { range_start: 0, range_end: 100_000, ..late };
    let seen = read_all(vec![part], &store, of_table(FormatKind::Ndjson), resources(64 << 20)).await;
    assert!(seen[0].totals().rows > 1000);
}

#[tokio::test]
async fn json_array_elements_are_checked_too() {
    let store = Store::in_memory();
    let tasks = vec![put(&store, 0, "a.json", "[{\"b\": 1}, {\"c\": 2}]").await];
    let seen = read_all(tasks, &store, of_table(FormatKind::Json), resources(64 << 20)).await;
    assert_eq!(seen[0].error().message(), "none of the file's columns (b, c) is a column of the table (a)");
}
