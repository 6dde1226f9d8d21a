//! A producer that knows its true rows, and changes how it writes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use stevedore_integration_tests::files;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Csv,
    Ndjson,
    Parquet,
    Xlsx,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drift {
    Nothing,
    Reorder,
    UpperCase,
    /// A byte order mark, CRLF and a blank line. In CSV, also a line of only delimiters.
    WindowsText,
    QuoteNumbers,
    /// The file is compressed under its usual name.
    Gzip,
    Rename(&'static str),
    /// The object around the fields gets another name.
    RenameObject,
    /// An unrelated field takes the place of `note`, and has values of the same type.
    Replace,
    /// One number is a word that means nothing.
    StrayWord,
    /// For one file, a title precedes the header, and a total follows the rows.
    TitleAndTotal,
    AddField,
    /// The first value of the new field is `NA`, which means NULL.
    AddMarkedField,
    DropField,
    MoreDigits,
    /// A spreadsheet or a DOUBLE has cut the ids.
    ShortenedId,
    /// For one file, a new field has the name of the one that follows it.
    RepeatName,
    /// `NA` is a missing number, and also the text of a note.
    Marker,
    DecimalComma,
    Semicolons,
    /// `a, b` instead of `a,b`.
    PaddedDelimiter,
    ErrorPage,
    EmptyDay,
    Copy,
    /// The last directory is written again, with other rows and another file name.
    Rerun,
}

/// The values by column.
pub type TrueRow = BTreeMap<&'static str, String>;

struct Field {
    column: &'static str,
    name: String,
}

pub struct Producer {
    format: Format,
    fields: Vec<Field>,
    /// In JSON, the name of the object that has all fields but the id.
    object: Option<&'static str>,
    quotes_numbers: bool,
    next_id: u32,
}

impl Producer {
    pub fn new(format: Format, is_nested: bool) -> Self {
        let fields = ["id", "net", "tax", "note"].map(|column| Field { column, name: column.to_owned() });
        Self {
            format,
            fields: fields.into(),
            object: is_nested.then_some("sale"),
            quotes_numbers: false,
            next_id: 1,
        }
    }

    /// The next file, and the rows that it means. Changes to names and types last.
    pub fn write(&mut self, drift: Drift) -> (Vec<u8>, Vec<TrueRow>) {
        match drift {
            Drift::ErrorPage => {
                return (b"<html>\n<body>503 Service Unavailable</body>\n</html>\n".to_vec(), Vec::new());
            }
            Drift::Reorder => self.fields.swap(1, 2),
            Drift::UpperCase => self.fields.iter_mut().for_each(|field| field.name.make_ascii_uppercase()),
            Drift::QuoteNumbers => self.quotes_numbers = true,
            Drift::Rename(column) => {
                self.fields.iter_mut().find(|field| field.column == column).unwrap().name += " new"
            }
            Drift::RenameObject => self.object = Some("deal"),
            Drift::AddField | Drift::AddMarkedField => {
                self.fields.push(Field { column: "extra", name: "extra".to_owned() })
            }
            Drift::Replace => {
                let field = self.fields.iter_mut().find(|field| field.column == "note");
                field
                    .into_iter()
                    .for_each(|field| *field = Field { column: "currency", name: "currency".to_owned() });
            }
            Drift::DropField => self.fields.retain(|field| field.column != "note"),
            Drift::RepeatName => {
                self.fields.insert(1, Field { column: "other", name: self.fields[1].name.clone() })
            }
            _ => {}
        }
        let count = if drift == Drift::EmptyDay { 0 } else { 3 };
        let mut rows: Vec<TrueRow> = (0..count).map(|_| self.next_row(drift)).collect();
        if drift == Drift::AddMarkedField {
            rows[0].insert("extra", "NA".to_owned());
        }
        if drift == Drift::StrayWord {
            rows[1].insert("net", "t.b.c.".to_owned());
        }
        let content = match self.format {
            Format::Csv => text(self.csv_lines(&rows, drift), drift),
            Format::Ndjson => text(rows.iter().map(|row| self.json_line(row)).collect(), drift),
            Format::Parquet => self.parquet(&rows, drift),
            Format::Xlsx => self.workbook(&rows),
        };
        self.fields.retain(|field| field.column != "other");
        if drift == Drift::AddMarkedField {
            rows[0].remove("extra");
        }
        if drift == Drift::StrayWord {
            rows[1].remove("net");
        }
        if drift == Drift::Marker {
            rows.iter_mut().for_each(|row| drop(row.remove("net")));
        }
        if matches!(drift, Drift::ShortenedId | Drift::RepeatName) {
            return (content, Vec::new());
        }
        (if drift == Drift::Gzip { files::gzip(&content) } else { content }, rows)
    }

    fn next_row(&mut self, drift: Drift) -> TrueRow {
        let id = self.next_id;
        self.next_id += 1;
        let value = |column| match column {
            "id" if drift == Drift::ShortenedId => "9.91214E+15".to_owned(),
            "net" | "note" if drift == Drift::Marker => "NA".to_owned(),
            "net" if drift == Drift::MoreDigits => format!("{id}.0625"),
            "net" => format!("{}.25", id * 100),
            "tax" => format!("{id}.5"),
            "note" => format!("order {id}"),
            "currency" => "EUR".to_owned(),
            _ => id.to_string(),
        };
        self.fields.iter().map(|field| (field.column, value(field.column))).collect()
    }

    fn is_text(&self, field: &Field) -> bool {
        self.quotes_numbers || ["note", "currency"].contains(&field.column)
    }

    fn csv_lines(&self, rows: &[TrueRow], drift: Drift) -> Vec<String> {
        let delimiter = match drift {
            Drift::Semicolons => ";",
            Drift::PaddedDelimiter => ", ",
            _ => ",",
        };
        let line =
            |cell: &dyn Fn(&Field) -> String| Vec::from_iter(self.fields.iter().map(cell)).join(delimiter);
        let value = |row: &TrueRow, field: &Field| match &row[field.column] {
            value if drift == Drift::DecimalComma => format!("{:?}", value.replace('.', ",")),
            value if self.quotes_numbers => format!("{value:?}"),
            value => value.clone(),
        };
        let header = line(&|field| field.name.clone());
        let mut lines = vec![header];
        lines.extend(rows.iter().map(|row| line(&|field| value(row, field))));
        if drift == Drift::WindowsText {
            lines.push(line(&|_| String::new()));
        }
        if drift == Drift::TitleAndTotal {
            lines.splice(..0, ["Orders of the day".to_owned(), String::new()]);
            lines.push(line(&|field| if field.column == "id" { "Total" } else { "" }.to_owned()));
        }
        lines
    }

    fn json_line(&self, row: &TrueRow) -> String {
        let members = self.fields.iter().map(|field| match self.is_text(field) {
            true => format!("{:?}: {:?}", field.name, row[field.column]),
            false => format!("{:?}: {}", field.name, row[field.column]),
        });
        let mut members: Vec<String> = members.collect();
        if let Some(object) = self.object {
            let nested = members.split_off(1).join(", ");
            members.push(format!("{object:?}: {{{nested}}}"));
        }
        format!("{{{}}}", members.join(", "))
    }

    fn parquet(&self, rows: &[TrueRow], drift: Drift) -> Vec<u8> {
        let columns = self.fields.iter().map(|field| {
            let values: ArrayRef =
                Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row[field.column])));
            let ty = match field.column {
                _ if self.is_text(field) => DataType::Utf8,
                "net" | "tax" => DataType::Float64,
                "id" if drift == Drift::ShortenedId => DataType::Float64,
                _ => DataType::Int64,
            };
            (&field.name, cast(&values, &ty).unwrap())
        });
        files::parquet_of(&RecordBatch::try_from_iter(columns).unwrap())
    }

    fn workbook(&self, rows: &[TrueRow]) -> Vec<u8> {
        const RELATIONSHIPS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
        let string = |text: &str| format!("<c t=\"inlineStr\"><is><t>{text}</t></is></c>");
        let line = |cell: &dyn Fn(&Field) -> String| {
            format!("<row>{}</row>", String::from_iter(self.fields.iter().map(cell)))
        };
        let mut lines = line(&|field| string(&field.name));
        for row in rows {
            lines += &line(&|field| {
                if self.is_text(field) {
                    string(&row[field.column])
                } else {
                    format!("<c><v>{}</v></c>", row[field.column])
                }
            });
        }
        let link = |kind: &str, target: &str| {
            format!(
                "<Relationships><Relationship Id=\"r1\" Type=\"{RELATIONSHIPS}/{kind}\" Target=\"{target}\"/></Relationships>"
            )
        };
        let workbook = format!(
            "<workbook xmlns:r=\"{RELATIONSHIPS}\"><sheets><sheet name=\"s\" sheetId=\"1\" r:id=\"r1\"/></sheets></workbook>"
        );
        files::zip(&[
            ("[Content_Types].xml", b"<Types/>"),
            ("_rels/.rels", link("officeDocument", "xl/workbook.xml").as_bytes()),
            ("xl/workbook.xml", workbook.as_bytes()),
            ("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/sheet1.xml").as_bytes()),
            (
                "xl/worksheets/sheet1.xml",
                format!("<worksheet><sheetData>{lines}</sheetData></worksheet>").as_bytes(),
            ),
        ])
    }
}

fn text(lines: Vec<String>, drift: Drift) -> Vec<u8> {
    match drift {
        Drift::WindowsText => format!("\u{feff}{}\r\n\r\n", lines.join("\r\n")).into_bytes(),
        _ => (lines.join("\n") + "\n").into_bytes(),
    }
}
