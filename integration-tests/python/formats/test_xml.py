"""XML files, with a declared or a detected row element."""

from datetime import date
from decimal import Decimal

from support.load_fixture import Loads

ORDERS = """<?xml version="1.0" encoding="ISO-8859-15"?>
<export xmlns="urn:shop" xmlns:x="urn:extra" xmlns:xsi="urn:instance">
  <header><source>shop</source></header>
  <orders>
    <order id="1">
      <x:item><![CDATA[bolt & nut, 2 €]]></x:item><zip>01067</zip><day>2024-05-01</day><paid>true</paid>
      <total currency="EUR">2.50</total><tags><tag>new</tag><tag>gift</tag></tags>
    </order>
    <order id="2"><x:item xsi:nil="true"/><day/><total>3</total><tags><tag>sale</tag></tags></order>
  </orders>
</export>
""".encode("iso-8859-15")


def test_load_detects_rows_and_types(loads: Loads) -> None:
    loads.write({"a.xml": ORDERS, "b.xml": "<export><header/><orders/></export>"})
    assert "each <order> element is a row, and anything outside them is skipped (header)" in loads.loaded()
    flattened_total = ["DECIMAL(18, 2)", "VARCHAR"]
    assert list(loads.types().values()) == [
        "BIGINT",
        "VARCHAR",
        "VARCHAR",
        "DATE",
        "BOOLEAN",
        *flattened_total,
        "VARIANT",
    ]
    assert [row[:5] for row in loads.rows()] == [
        (1, "bolt & nut, 2 €", "01067", date(2024, 5, 1), True),
        (2, None, None, None, None),
    ]
    assert loads.sql(f"SELECT id, total:currency::STRING FROM {loads.location} ORDER BY 1") == [
        ("1", "EUR"),
        ("2", None),
    ]


def test_copy_adapts_elements_to_the_columns(loads: Loads) -> None:
    loads.write({"a.xml": ORDERS})
    loads.create("id INT, total DECIMAL(5, 2), tags ARRAY(VARCHAR)")
    assert "ROW_TAG = 'order'" in loads.follow_copy_hint("TYPE = XML ERROR_ON_UNKNOWN_FIELD = FALSE")
    assert loads.rows() == [(1, Decimal("2.50"), ["new", "gift"]), (2, Decimal(3), ["sale"])]


def test_an_external_entity_is_a_bad_row(loads: Loads) -> None:
    declaration = f'<!DOCTYPE all [<!ENTITY e SYSTEM "file://{loads.folder}/other.txt">]>'
    loads.write({"a.xml": f"{declaration}\n<all>\n<r><s>&e;</s></r>\n<r><s>ok</s></r></all>", "other.txt": "unread"})
    loads.create("s VARCHAR")
    error = loads.copy_error("TYPE = XML", "FILES = ('a.xml')")
    assert "line 3" in error and "the entity &e; is not supported" in error and "ROW_TAG" not in error
    assert loads.copied("TYPE = XML", "FILES = ('a.xml') ON_ERROR = CONTINUE") == [("ok",)]


def test_html_is_not_a_table(loads: Loads) -> None:
    loads.write({"a.xml": "<!DOCTYPE html>\n<html><body><p>Sign in</p><p>Help</p></body></html>"})
    assert "HTML page" in loads.refused()
    loads.create("p VARCHAR")
    assert "HTML page" in loads.copy_error("TYPE = XML ROW_TAG = 'p'")
