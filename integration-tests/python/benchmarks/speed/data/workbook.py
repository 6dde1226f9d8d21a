"""Converts a Parquet file to an Excel workbook: workbook.py PARQUET XLSX.

It runs in the peers' Python, because the tests' environment has no XlsxWriter.
"""

import sys

import duckdb
import xlsxwriter


def main() -> None:
    parquet_file, workbook_file = sys.argv[1:]
    table = duckdb.read_parquet(parquet_file)
    workbook = xlsxwriter.Workbook(workbook_file, {"default_date_format": "dd/mm/yyyy hh:mm"})
    worksheet = workbook.add_worksheet("Orders")
    for number, cells in enumerate([table.columns, *table.fetchall()]):
        worksheet.write_row(number, 0, cells)
    workbook.close()


if __name__ == "__main__":
    main()
