"""The same rows, as each producer in docs/how-to/load-by-producer.md writes them."""

import gzip
import io
import json
from datetime import date
from typing import Any

import openpyxl
import pyarrow as pa
import pyarrow.parquet

from support.data.archive_files import hadoop, tar_of, zip_of

NAMES = ["id", "part", "price", "day"]
ROWS = [(1, "axle", 1250.5, date(2025, 1, 31)), (2, "cog", -0.25, date(2025, 2, 1)), (3, "rim", 7.75, date(2025, 2, 3))]
RECORDS = [dict(zip(NAMES, row, strict=True)) for row in ROWS]
OBJECTS = [json.dumps(record, default=str) for record in RECORDS]


def lines(template: str) -> str:
    return "".join(template.format(*row) + "\n" for row in ROWS)


def delimited(delimiter: str, header: bool = True) -> str:
    return (delimiter.join(NAMES) + "\n") * header + lines(delimiter.join(["{}"] * len(NAMES)))


def gzipped(text: str) -> bytes:
    return gzip.compress(text.encode())


def workbook() -> bytes:
    book = openpyxl.Workbook()
    book.active.title = "Parts"
    for row in [["Parts list"], [], NAMES, *ROWS]:
        book.active.append(row)
    book.save(buffer := io.BytesIO())
    return buffer.getvalue()


def parquet() -> bytes:
    pyarrow.parquet.write_table(pa.Table.from_pylist(RECORDS), buffer := io.BytesIO())
    return buffer.getvalue()


CSV = delimited(",")
ARRAY = f"[{','.join(OBJECTS)}]"
GERMAN = "id;part;price;day\n1;axle;1.250,50;31.01.2025\n2;cog;-0,25;01.02.2025\n3;rim;7,75;03.02.2025\n"
US = 'id,part,price,day\n1,axle,"$1,250.50",1/31/2025\n2,cog,($0.25),2/1/2025\n3,rim,$7.75,2/3/2025\n'
MONGODB = '{{"id":{{"$numberLong":"{}"}},"part":"{}","price":{},"day":{{"$date":"{}T00:00:00Z"}}}}'
XML = '<item id="{}"><part>{}</part><price>{}</price><day>{}</day></item>'

FILES: dict[str, dict[str, Any]] = {
    "Amazon Data Firehose": {"stream-1-2025-02-03": gzipped("".join(OBJECTS))},
    "AWS CloudTrail": {"trail.json.gz": gzipped(f'{{"Records":{ARRAY}}}')},
    "Amazon CloudFront": {"E1.gz": gzipped("#Version: 1.0\n#Fields: id part price day\n" + delimited("\t", False))},
    "VPC Flow Logs": {"flow.log.gz": gzipped(delimited(" "))},
    "AWS DMS, full load": {"LOAD00000001.csv": delimited(",", False)},
    "REST API": {"page.json": f'{{"data":{{"items":{ARRAY}}},"next":null}}'},
    "Redshift UNLOAD": {
        "0000_part_00": delimited("|", False),
        "manifest": '{"entries":[{"url":"s3://exports/0000_part_00"}]}',
    },
    "BigQuery export": {"0.json.gz": gzipped(""), "1.json.gz": gzipped("\n".join(OBJECTS))},
    "PostgreSQL COPY, MySQL INTO OUTFILE": {"parts.txt": delimited("\t", False)},
    "SQL Server sqlcmd": {"a.csv": CSV.replace("day\n", "day\n--,----,-----,---\n") + "\n(3 rows affected)\n"},
    "Oracle": {"a.csv": lines("{},{},{},{:%d-%b-%y}")},
    "mongoexport": {"a.json": lines(MONGODB)},
    "Hive": {"000000_0.snappy": hadoop(delimited("\x01", False).encode(), "snappy")},
    "Spark": {"part-0.snappy.parquet": parquet(), "_SUCCESS": ""},
    "Excel workbook": {"a.xlsx": workbook()},
    "Excel CSV, US": {"a.csv": US.replace("\n", "\r\n").encode("utf-8-sig")},
    "Excel CSV, European; SAP": {"a.csv": GERMAN.replace("-0,25", "0,25-")},
    "Excel Unicode Text": {"a.txt": delimited("\t").encode("utf-16")},
    "Batch feed": {"a.csv": CSV + "TRAILER,3\n"},
    "Printed report": {"a.txt": "id   part      price    day\n" + lines("{:<5}{:<10}{:<9}{}")},
    "XML export": {"a.xml": f"<items>\n{lines(XML)}</items>\n"},
    "`cat *.csv`": {"a.csv": CSV.replace("3,rim", "id,part,price,day\n3,rim")},
    "zip, macOS Finder": {"a.zip": zip_of({"a.csv": CSV, "__MACOSX/._a.csv": "\0\5\x16\7"})},
    "tar": {"a.tar.gz": gzip.compress(tar_of({f"{n}.json": text.encode() for n, text in enumerate(OBJECTS)}))},
}
