"""The forms of scalar expressions. None of them may fail, whatever the row.

Kinds are finer than SQL types: `bigint` and `wide` have more digits than a DOUBLE and are never multiplied, `digits` is
a number in a VARCHAR, and `inexact` is never an operand. `json_number` and `json_text` are VARIANTs here, and a DOUBLE
and a VARCHAR in DuckDB, because VARIANTs must behave like their values.
"""

from support.random_sql.grammar import Grammar
from support.random_sql.tables import COLUMNS, DATES, quoted

# The kinds of results, and the type of a column that stores one without loss.
STORED_TYPES = {
    "bool": "BOOLEAN",
    "int": "BIGINT",
    "bigint": "BIGINT",
    "decimal": "DECIMAL(38, 24)",
    "wide": "DECIMAL(38, 10)",
    "double": "DOUBLE",
    "inexact": "DOUBLE",
    "text": "VARCHAR",
    "date": "DATE",
    "timestamp": "TIMESTAMP",
}
PLAIN = [kind for kind in STORED_TYPES if kind != "inexact"]
ORDERED = [*PLAIN, "json_number", "json_text"]
FROM_JSON = {"json_number": "({0} ->> '$')::DOUBLE", "json_text": "({0} ->> '$')"}

CONDITIONALS = """
    coalesce({||NULL, }{$T}, {$T})
    {ifnull|nvl}({$T}, {$T}) => ifnull({1}, {2})
    nvl2({any}, {$T}, {$T}) => if({0} IS NULL, {2}, {1})
    if({bool}, {$T}, {$T})
    (CASE WHEN {bool} THEN {$T} WHEN {bool} THEN {$T} END)
    (CASE {int} WHEN {int} THEN {$T} ELSE {$T} END)
    decode({int}, {int}, {$T}, {$T}) => if({0} IS NOT DISTINCT FROM {1}, {2}, {3})
"""
CHOICES = """
    nullif({$T}, {$T})
    {greatest|least}({$T}, {$T})
    ([{$T}, {$T}][{1|2|3}])
"""
COMPARISONS = """
    ({$T} {compare} {$T.comparable})
    ({$T.comparable} {compare} {$T})
    ({$T} {|NOT }BETWEEN {$T.comparable} AND {$T.comparable})
    ({$T} {|NOT }IN ({$T.comparable}, {$T.comparable}{||, NULL}))
    ({$T} {|NOT }IN ({$T.literal}, {$T.literal}, {$T.literal}, {$T.literal}{||, NULL}))
    ({$T} IS {|NOT }DISTINCT FROM {$T.comparable})
    ({$T} IS {|NOT }DISTINCT FROM {$T} {AND|OR} {bool})
    (CASE {$T} WHEN {$T.comparable} THEN true ELSE false END)
    equal_null({$T}, {$T}) => ({0} IS NOT DISTINCT FROM {1})
"""
# What a kind is compared with, besides itself.
COMPARABLE = {
    "int": "{decimal} \n {double} \n {fraction}",
    "bigint": "{int} \n {wide}",
    "decimal": "{int} \n {fraction}",
    "wide": "{decimal} \n 12345678901234567.89",
    "double": "{int}",
    "date": "'{day}' \n {timestamp}",
    "timestamp": "'{day}{| 00:30:00| 22:30:00}' \n {date} \n '9999-12-31'::DATE",
    "json_number": "{int} \n {double}",
    "json_text": "{text}",
}
FORMS = {
    "compare": "{=|<>|<|<=|>|>=}",
    "fraction": "{0.1|1.15|2.0|0.29|2.5}",
    "divisor": "{3|7|1|(-9)}",
    "day": "\n".join(DATES),
    "count": "{1|2|12|36|0}",
    "date_unit": "{day|month|year|week|quarter}",
    "time_unit": "{hour|minute|second}",
    "bool": """
        ({bool} AND {bool})
        ({bool} OR {bool})
        (NOT {bool})
        ({bool} {AND|OR} {|NOT }{0})
        (NOT {bool} {AND|OR} {bool} {AND|OR} {bool})
        ({bool} IS {|NOT }{TRUE|FALSE})
        ({any} IS {|NOT }NULL)
        is_not_null(NOT {bool}) => ({0} IS NOT NULL)
        is_null({bool} OR {bool}) => (({0} OR {1}) IS NULL)
        ({text} {|NOT }{LIKE|ILIKE} '{a%|%b|_|%|a_b%|%a%||ab}')
        {starts_with|ends_with|contains}({text}, {text})
        regexp_like({text}, '{^a|b$|^ab$|.*|^$|[0-9]+}') => regexp_matches({0}, '{1}')
        ({timestamp} {compare} {0}::DATE)
        ({timestamp} {compare} '2024-03-01{| 00:30:00}')
        ({digits} {compare} {int}) => ({0}::DOUBLE {1} {2})
        ({document}:b = {true|false}) => (({0} ->> 'b')::BOOLEAN = {1})
        is_string({json_text}) => ({0} = {0})
    """,
    "int": """
        ({int} {+|-|*} {int})
        ({int} {+|-|*} {int} {+|-} {int})
        (- {int})
        ({int} % {divisor})
        ({int} DIV {divisor}) => ({0} // {1})
        abs({int})
        {decimal}::BIGINT
        {double}::BIGINT => to_bigint({0})
        {bool}::INT
        length({text})
        length(split({text}, ','))
        strpos({text}, {text})
        {year|quarter|month|day|dayofyear|week}({date})
        {year|month|day|hour|minute|second|week}({timestamp})
        dayofweek({timestamp})
        extract({year|month|day|dow|isodow|doy|week} FROM {date})
        extract({year|month|day|dow|isodow|hour|minute} FROM {timestamp})
        date_diff('{day|month|year|quarter}', {date}, {date})
        date_diff('{day|month|year}', {timestamp}, {timestamp}) => date_diff('{0}', {1}::DATE, {2}::DATE)
        {json_array_length|array_length}({document}:a) => json_array_length({1} -> 'a')::BIGINT
    """,
    "bigint": """
        ({bigint} {+|-} {int})
        (- {bigint})
        ({bigint} % {divisor})
        ({bigint} DIV {divisor}) => ({0} // {1})
        {coalesce|ifnull|greatest}({bigint}, {int})
        {truncate|round}({bigint}, 0)::BIGINT => {1}
        {bigint}::VARCHAR::BIGINT
        {wide}::BIGINT
        to_unix_timestamp({timestamp}) => floor(epoch({0}))::BIGINT
        to_yyyymmddhh({timestamp}) => strftime({0}, '%Y%m%d%H')::BIGINT
    """,
    "decimal": """
        ({decimal} {+|-|*} {decimal})
        ({decimal} {+|-|*} {int})
        ({decimal} {+|-|*} {fraction})::DECIMAL(18, 2)
        ({fraction} {+|-|*} {decimal})::DECIMAL(18, 3)
        ({decimal}::DECIMAL(18, 2) / {divisor}) => quotient({0}::DECIMAL(18, 2) / {1})
        ({decimal} % {divisor})
        (- {decimal})
        {abs|ceil|floor|round}({decimal})
        round({decimal}, {1|2|0|-1})
        truncate({decimal}, {1|2|0})::DECIMAL(18, 2) => trunc({0}, {1})
        {coalesce|ifnull|greatest}({decimal}, {int})
        {decimal}::DECIMAL(18, {1|0|4})
        {int}::DECIMAL(18, 2)
        {digits}::DECIMAL(10, 2)
        {json_number}::DECIMAL(18, 2)
        {to_decimal|try_to_number}({digits}, 10, 1) => {1}::DECIMAL(10, 1)
    """,
    "wide": """
        ({wide} {+|-} {int})
        ({wide} {+|-} {wide})
        ({wide} {+|-|*} {fraction})::DECIMAL(25, 2)
        {coalesce|ifnull|greatest}({wide}, {0|0.1})::DECIMAL(25, 2)
        round({wide}, 1)
        truncate({wide}, 1)::DECIMAL(25, 2) => trunc({0}, 1)
        {bigint}::DECIMAL(25, 2)
    """,
    "double": """
        ({double} {+|-|*} {double})
        ({double} {+|-|*} {int})
        ({int} / {2|4|(-8)})
        (- {double})
        {abs|ceil|floor|round}({double})
        ({digits} {+|*} {int}) => ({0}::DOUBLE {1} {2})
        {abs|round}({digits}) => {0}({1}::DOUBLE)
        TRY_CAST({text} AS DOUBLE)
        {json_number}::DOUBLE
        ({json_number} {+|*} {int})
        round({json_number})
        as_float({json_number}) => {0}
    """,
    "inexact": """
        ({int} / nullif({int}, 0))
        ({double} / nullif({double}, 0))
        div0({double}, {int}) => if({1} = 0, {0} * 0, {0} / {1})
        divnull({int}, {int}) => ({0} / nullif({1}, 0))
        power({decimal}, {2|1|0})::DOUBLE
        sqrt(abs({double}))
        {decimal}::DOUBLE
    """,
    "text": """
        ({text} || {text})
        ({int} || {int}) => ({0}::VARCHAR || {1})
        concat({text}, {text})
        concat_ws('-', {text}, {int}, {date})
        {upper|lower|trim|ltrim|rtrim|reverse|md5}({text})
        substr({text}, {1|2|5}{|, 0|, 2})
        {left|right}({text}, {1|0|3|-1})
        {lpad|rpad}({text}, {3|0|6}, '{x|é-}')
        replace({text}, {text}, {text})
        regexp_replace({text}, '{a|[ab]|^.|,+}', '-')
        split_part({text}, ',', {1|2|-1})
        {int}::VARCHAR
        {date}::VARCHAR
        {decimal}::DECIMAL(18, 2)::VARCHAR
        to_char({date}, 'YYYY-MM') => strftime({0}, '%Y-%m')
        to_char({timestamp}, 'DD.MM.YYYY HH24:MI:SS') => strftime({0}, '%d.%m.%Y %H:%M:%S')
        to_char({timestamp}, '{%Y-%m-%d %H:%M|%j %a %b}') => strftime({0}, '{1}')
        {json_text}::VARCHAR
        as_string({json_text}) => {0}
        ({document} ->> 's')
        json_extract_path_text({document}, 'o.s') => ({0} ->> '$.o.s')
        json_typeof({json_text}) => if({0} IS NULL, NULL, 'string')
    """,
    "date": """
        {timestamp}::DATE
        ({date} {+|-} {count})
        ({date} {+|-} INTERVAL {count} {DAY|MONTH}) => still_date({0} {1} INTERVAL {2} {3})
        ({date} + INTERVAL ({int} % 40) DAY)::DATE
        add_{day|month}s({date}, {int} % 40) => ({1} + INTERVAL ({2} % 40) {0})::DATE
        date_trunc('{date_unit}', {date}) => still_date(date_trunc('{0}', {1}))
        to_start_of_{month|quarter|year}({timestamp}) => date_trunc('{0}', {1}::DATE)::DATE
        last_day({date})
        {|try_}to_date(to_char({date}, '%d/%m/%Y'), '{%d/%m/%Y|DD/MM/YYYY}') => {1}
    """,
    "timestamp": """
        {date}::TIMESTAMP
        '{day} {00:00:00|12:30:00.000001|23:59:59}'::TIMESTAMP
        ({timestamp} {+|-} INTERVAL {count} {time_unit})
        ({timestamp} {+|-} INTERVAL {1|2|12} {DAY|MONTH}) => first_occurrence({0} {1} INTERVAL {2} {3})
        ({timestamp} + ({int} % 40) * INTERVAL 1 HOUR)
        ({date} + INTERVAL {12|36} HOUR)::TIMESTAMP => ({0}::TIMESTAMP + INTERVAL {1} HOUR)
        date_add('{time_unit}', {count}, {timestamp}) => ({2} + INTERVAL {1} {0})
        date_add('{date_unit}', {1|-1|7}, {timestamp}) => first_occurrence({2} + INTERVAL ({1}) {0})
        date_trunc('{date_unit}', {timestamp})
        date_trunc('{time_unit}', {timestamp}) => truncate_time('{0}', {1})
        {coalesce|greatest|least}({timestamp}, {date})
        coalesce({timestamp}, '{day} 12:00:00')
        from_unixtime(to_unix_timestamp({timestamp})) => to_timestamp(floor(epoch({0})))
        to_timestamp({date}::VARCHAR || ' 10:00:00.123456', '{%Y-%m-%d %H:%M:%S.%f|YYYY-MM-DD HH24:MI:SS.FF}') \
            => ({0} || ' 10:00:00.123456')::TIMESTAMP
    """,
    "document": """
        parse_json({document}::VARCHAR) => {0}
        json_object('n', {json_number}, 's', {json_text})
        (json_object('doc', {document}):doc) => {0}
        object_delete({document}, '{n|s|o}') => if({0} IS NULL, NULL, json_merge_patch({0}, json_object('{1}', NULL)))
    """,
    "json_number": """
        ({document}:{n|o.n|a[0]|a[2]|missing}) => ({0} ->> '$.{1}')::DOUBLE
        get_path({document}, '{n|o.n|a[1]}') => ({0} ->> '$.{1}')::DOUBLE
        ({document} -> 'a' -> {0|1}) => ({0} ->> '$.a[{1}]')::DOUBLE
        {int}::VARIANT => {0}::DOUBLE
    """,
    "json_text": """
        ({document}:{s|o.s|missing}) => ({0} ->> '$.{1}')
        ({document}['o']['s']) => ({0} ->> '$.o.s')
        get({document}, 's') => ({0} ->> 's')
        (json_object('k', {text}):k) => {0}
    """,
}


def add_leaves(grammar: Grammar) -> None:
    for name, column in COLUMNS.items():
        kind, in_reference = column.kind, FROM_JSON.get(column.kind, "{0}").format
        grammar.add(f"{kind}.column", f"`{name}` => {in_reference(f'`{name}`')}")
        grammar.add(f"{kind}.literal", "\n".join(f"{sql} => {in_reference(sql)}" for sql in literals(name)))
        # Two of three leaves are columns.
        grammar.add(kind, "{$T.column} \n ({$T.column}) \n {$T.literal}", [kind], leaf=True)
    grammar.add("json_number.column", "(`v`:n) => (`v` ->> 'n')::DOUBLE")
    grammar.add("json_text.column", "(`v`:s) => (`v` ->> 's')")


def literals(name: str) -> list[str]:
    column = COLUMNS[name]
    if column.kind in ("int", "bigint", "bool"):
        values = [f"({value})" if value.startswith("-") else value for value in column.values]
    elif column.type == "VARCHAR":
        values = list(map(quoted, column.values))
    else:
        values = [f"({column.constant(value)})" for value in column.values]
    return [*values, f"({column.constant(None)})"]


def add_expressions(grammar: Grammar) -> None:
    add_leaves(grammar)
    grammar.add("any", "{$T}", ORDERED)
    grammar.add("$T", CONDITIONALS, [*ORDERED, "document"])
    grammar.add("$T", CHOICES, ORDERED)
    grammar.add("bool", COMPARISONS, ORDERED)
    grammar.add("$T.comparable", "{$T}", ORDERED)
    for kind, lines in COMPARABLE.items():
        grammar.add(f"{kind}.comparable", lines)
    for kind, lines in FORMS.items():
        grammar.add(kind, lines)
