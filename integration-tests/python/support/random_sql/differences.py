"""Every intended difference from DuckDB that the random SQL meets. A fault never belongs here: fix it.

VARIANTs have no counterpart: `expressions` gives DuckDB their values.
"""

# Each difference, with the statement that makes DuckDB behave as Stevedore does.
DIFFERENCES = {
    "DESC sorts NULL first": "SET default_null_order = 'nulls_last_on_asc_first_on_desc'",
    "concat is NULL if an argument is": "CREATE MACRO concat(a, b) AS a || b",
    "A DOUBLE is cast to an integer half away from zero": "CREATE MACRO to_bigint(x) AS round(x)::BIGINT",
    "A quotient of decimals is a DECIMAL with four more digits": "CREATE MACRO quotient(x) AS x::DECIMAL(22, 6)",
    "Days and longer units keep a DATE a DATE": "CREATE MACRO still_date(t) AS t::DATE",
    "EXCEPT and INTERSECT keep the type of their left input": "CREATE MACRO left_type(t) AS t::DATE",
    "Sunday is day 7 of the week": "CREATE MACRO dayofweek(t) AS isodow(t)",
    "date_trunc stays within the same occurrence of a repeated hour": """
        CREATE MACRO truncate_time(unit, t) AS t - (t::TIMESTAMP - date_trunc(unit, t::TIMESTAMP))""",
    "A local time that occurs twice means the first": """
        CREATE MACRO first_occurrence(t) AS
        if((t - INTERVAL 1 HOUR)::TIMESTAMP = t::TIMESTAMP, t - INTERVAL 1 HOUR, t)""",
}
