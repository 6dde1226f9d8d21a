"""Calls of every function and operator, on the columns of the random SQL's table `t`.

A line stands for every combination of its `{a|b}` choices. The release may reject some of them.
"""

import itertools
import re

CHOICES = {
    "NUMBER": "{i|big|n|f}",
    "TIME": "{d|ts}",
    "VALUE": "{i|n|f|s|b|d|ts|v}",
    "ARRAY": "{[i, j, 2]|[s, 'a']}",
    # Values of different types, which a function must either unify or leave alone.
    "PAIR": "{i, big|i, f|n, 0|n, 0.5|n, f|s, i|d, ts|d, '2024-01-01'|'4711', ts|vn, i|s, NULL}",
}

SCALARS = r"""
    NUMBER {+|-|*|/|%|DIV|//} {3|0.19|1.5::DECIMAL(4, 2)}
    {i|big} {^|XOR|&|<<|>>} 2
    i {+|&|<<|XOR} j {&|<<|XOR|*} 2
    s {LIKE|ILIKE|RLIKE|REGEXP|SIMILAR TO} {'a%'|'a.*'|'a'}
    v {->|->>|?} 's'
    v - {'s'|'2'}
    array_append(parse_json('[1, true]'), NULL)::VARIANT
    TIME {+|-} INTERVAL {1 MONTH|1 DAY|36 HOUR}
    TIME - TIME
    {d|ts|'2024-03-01 06:30:00'} AT TIME ZONE 'Asia/Tokyo'
    {to_unix_timestamp|hour|to_date}(ts AT TIME ZONE 'Asia/Tokyo')
    TRY_CAST(VALUE AS {INT|DOUBLE|DECIMAL(12, 1)|VARCHAR|BOOLEAN|DATE|TIMESTAMP|VARIANT})
    {if|iff|nvl2}(b, PAIR)
    {coalesce|ifnull|nvl|nullif|greatest|least|equal_null|concat}(PAIR)
    {json_array|array_construct|make_array|struct}(PAIR)
    {make_list|row}(i, j)
    decode(i, 1, PAIR)
    {is_null|isnull|is_not_null|isnotnull|assume_not_null|to_nullable|arrow_typeof|arrow_metadata}({s|v})
    {typeof|to_variant|to_string|md5|length}(VALUE)
    {abs|ceil|ceiling|floor|round|trunc|truncate|sign|signum|humanize_size|humanize_number|isnan|iszero}(NUMBER)
    {round|truncate|power|pow|mod|div0|divnull|nanvl|atan2}(NUMBER, 2)
    {|a}{sin|cos|tan}{|h}(f / 20)
    {cbrt|cot|degrees|radians|exp|ln|log|log2|log10|sqrt}({j|m} + 3)
    {factorial|bin|oct|hex|to_hex|space|char|chr}(j + 1)
    {gcd|lcm}(i, j)
    {|try_}to_{|u}int{8|16|32|64}(j)
    {|try_}to_{double|float32|float64|decimal|number|numeric|string|varchar|variant}({digits|n})
    {|try_}to_decimal{(10, 1)(digits)|(digits, 10, 1)}
    {to_boolean|try_to_boolean|to_text}(i)
    arrow_cast(i, 'Int64')
    {|to_}{year|quarter|month|hour|minute|second}(TIME)
    {day|dayofmonth|dayofweek|dayofyear|weekday|week|weekofyear|yearofweekiso|last_day|time_slot|date}(TIME)
    to_{day_of_month|day_of_week|day_of_year|week_of_year|iso_year|monday|unix_timestamp|unixtime}(TIME)
    to_{local_time|time|date|timestamp}(TIME)
    to_yyyymm{|dd|ddhh|ddhhmmss}(TIME)
    to_{start|last}_of_{week|month|quarter|year}(TIME)
    to_start_of_{iso_year|day|hour|fifteen_minutes|ten_minutes|five_minutes|minute|second}(TIME)
    {add|subtract}_{years|quarters|months|weeks|days|hours|minutes|seconds}(TIME, i)
    ts + to_{years|quarters|months|weeks|days|hours|minutes|seconds|milliseconds|microseconds}(i)
    {date_add|dateadd|date_sub|datesub|timestampadd}({'month'|'hour'}, i, TIME)
    {date|timestamp}{_|}{diff|between}({'month'|'hour'}, d, ts)
    date{_|}{trunc|part}({'week'|'hour'}, TIME)
    date_part({'dow'|'isodow'|'doy'|'epoch'|'second'}, ts)
    date_bin(INTERVAL 2 HOUR, ts)
    months_between(d, ts)
    {next|previous}_day(TIME, 'friday')
    {|try_}{to_date|str_to_date|to_timestamp|str_to_timestamp|to_datetime|to_timestamp_ntz}('29.02.2024', '%d.%m.%Y')
    {to_string|to_varchar|to_char|date_format}(TIME, {'%d.%m.%Y %H:%M'|'YYYY-MM-DD'})
    {from_unixtime|to_timestamp|to_timestamp_seconds|to_timestamp_millis|to_timestamp_micros|to_timestamp_nanos}(i)
    {|try_}to_timestamp_{tz|ltz}('2024-03-01 06:30:00+02:00')
    convert_timezone({|'UTC', }'Asia/Tokyo', ts)
    make_{date|time}(20, 2, j + 1)
    {pi|timezone|user|current_user|currentuser|database|current_database|currentdatabase|current_catalog}()
    arrow_typeof({now|today|yesterday|tomorrow|curdate|current_date|current_time|current_timestamp|version}())
    arrow_typeof({rand|random|uuid|uuid_string|gen_random_uuid}())
    {upper|ucase|lower|lcase|initcap|reverse|trim|btrim|ltrim|rtrim|quote|soundex|ascii|ord|unicode}({s|i|vs})
    {len|length|char_length|character_length|bit_length|octet_length}({s|[i, j]|s::BINARY})
    {md5_hex|sha|sha1|crc32|xxhash32|xxhash64|siphash|siphash64|hex|hex_encode|to_base64}({s|n|ts})
    sha2(s, {224|512})
    {|try_}{unhex|from_hex|from_base64}('6162')
    {encode|decode}('6162', 'hex')
    {starts_with|startswith|ends_with|endswith|contains|instr|strpos|locate|find_in_set|glob}(s, 'a')
    {strcmp|levenshtein|jaro_winkler|split|string_to_array|string_to_list}(s, {','|''})
    regexp_{like|count|instr|match|substr|extract|extract_all}(s, '(a).')
    position('a' IN s)
    overlay(s PLACING 'x' FROM 1 FOR 1)
    {left|right|lpad|rpad|repeat|substr|substring|mid}({s|ts}, {2|-2})
    {replace|translate|regexp_replace|concat_ws}(s, {'a'|''}, 'x')
    {split_part|substr_index|substring_index}(s, ',', 2)
    insert(s, 1, 1, 'x')
    {trim_both|trim_leading|trim_trailing|regexp_split_to_array}(s, 'a')
    {|try_}to_binary('6162')
    {|try_}parse_json(digits::DOUBLE::VARCHAR)
    {is|as}_{object|array|string|integer|float|boolean}({v|vn|vs})
    json_{typeof|to_string|pretty|strip_nulls|replace_surrogates|object_keys|array_length}({v|v:a})
    {object_keys|array_size|to_array|is_null_value|strip_null_value|check_json}({v|v:a})
    {get|get_ignore_case|get_path|get_string|json_exists_key|json_extract_path_text}(v, {'s'|'o'})
    json_path_{exists|query_first}(v, '$.a[0]')
    {|json_}object_{delete|pick}(v, 'n')
    {|json_}object_insert(v, 'new', ts)
    {json_object|object_construct}{|_keep_null}('a', VALUE, 'b', '4711')
    get_field(named_struct('a', s), 'a')
    {array|list}_{any_value|dims|distinct|empty|length|max|min|ndims|pop_back|pop_front|reverse|sort|sum|avg}(ARRAY)
    {array|list}_{append|push_back|contains|has|indexof|position|positions|remove|remove_all}({[i, 2], j|[d], ts})
    {array|list}_{prepend|push_front}({j, [i]|ts, [d]})
    {array|list}_{cat|concat|except|intersect|union|has_all|has_any}({[i, 2], [j]|[d], [ts]})
    {array|list}_{element|extract|repeat|resize}(ARRAY, 2)
    {array|list}_{slice|remove_n|replace|replace_all}([i, j, 2], 2, 3)
    {array|list}_replace_n([i, j, 2], 2, 3, 1)
    {array|list}_{join|to_string}(ARRAY, '-')
    {arrays_overlap|arrays_zip|list_zip}([i], [j])
    {array|list|l1|l2|cosine}_distance([1.0, 2.0], [0.5, 4.0])
    array_compact(ARRAY)
    json_concat(v, v)
    (SELECT count(*) FROM {json_each(json_object('a', 1))|json_array_elements(parse_json('[1, 2]'))})
    {cardinality|empty|flatten}([[i], [j]])
    {range|generate_series}({1, j|d, d + INTERVAL 3 DAY, INTERVAL 2 DAY})
    map_{keys|values|entries|size}(map(['a'], [1]))
    {map_extract|element_at}(map(['a'], [1]), 'a')
    {rank|dense_rank|row_number|percent_rank|cume_dist}() OVER (ORDER BY j, id)
    {ntile(4)|nth_value(s, 2)} OVER (ORDER BY id)
    {lag|lead|first_value|last_value}({n|ts|v}) OVER (ORDER BY id)
"""

AGGREGATES = """
    {sum|avg|mean|median|approx_median}({i|j::BIGINT|n|f})
    {count|min|max|uniq}(VALUE)
    {approx_distinct|approx_count_distinct}({i|s})
    {std|stddev|stddev_pop|stddev_samp|var|var_pop|var_population|var_samp|var_sample|variance_pop|variance_samp}(n)
    {corr|covar|covar_pop|covar_samp}(i, f)
    regr_{avgx|avgy|count|intercept|r2|slope|sxx|sxy|syy}(i, f)
    bit_{and|or|xor}(i)
    {bool_and|bool_or|count_if|countif}(b)
    {sum|avg|min|max}_if({i|n}, b)
    {arg_max|arg_min|max_by|min_by}({s|v}, id)
    {any|any_value|array_agg|group_array|list|json_array_agg}({n|ts|vs} ORDER BY id)
    {string_agg|listagg|group_concat}(s, ',' ORDER BY id)
    quantile_cont(0.25)({i|n|f})
    {percentile_cont|approx_percentile_cont}(f, 0.25)
    approx_percentile_cont_with_weight(f, 1, 0.25)
    grouping(id % 2)
"""

# They take Arrow's unions, which no SQL type produces.
UNCALLABLE = {"union_extract", "union_tag"}


def expand(lines: str) -> list[str]:
    calls: list[str] = []
    for line in lines.strip().splitlines():
        with_choices = re.sub(rf"\b({'|'.join(CHOICES)})\b(?! ZONE)", lambda name: CHOICES[name[0]], line.strip())
        parts = [part.split("|") for part in re.split(r"[{}]", with_choices)]
        calls += map("".join, itertools.product(*parts))
    return list(dict.fromkeys(calls))
