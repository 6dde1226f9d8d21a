"""The column types and file names on which the generators and the engines agree."""

Schema = dict[str, str]


def columns_of_type(kind: str, names: str) -> Schema:
    return dict.fromkeys(names.split(), kind)


def numbered_columns(kind: str, prefix: str, count: int) -> Schema:
    return {f"{prefix}_{number}": kind for number in range(count)}


def column_definitions(schema: Schema) -> str:
    return ", ".join(f"{name} {kind}" for name, kind in schema.items())


PAGE_VIEWS = (
    columns_of_type("BIGINT", "view_id visitor_id device_id page_hash referrer_hash order_value")
    | columns_of_type("TIMESTAMP", "server_time browser_time visitor_time")
    | columns_of_type("DATE", "view_date")
    | columns_of_type("VARCHAR", "page_title page_url referrer_url landing_url search_terms")
    | numbered_columns("VARCHAR", "label", 23)
    | numbered_columns("INTEGER", "counter", 19)
    | numbered_columns("SMALLINT", "setting", 48)
)
TRIPS = (
    columns_of_type("BIGINT", "operator_id")
    | columns_of_type("TIMESTAMP", "started ended")
    | columns_of_type("BIGINT", "riders")
    | columns_of_type("DOUBLE", "miles longitude latitude")
    | columns_of_type("BIGINT", "tariff")
    | columns_of_type("VARCHAR", "upload")
    | columns_of_type("BIGINT", "start_zone end_zone paid_by")
    | columns_of_type("DOUBLE", "fare night_fee city_tax tip tolls congestion_fee charged")
)
TRIP_ORDER = ("start_zone", "started")
SOCIAL_EVENTS = {"did": "VARCHAR", "time_us": "BIGINT", "kind": "VARCHAR", "commit": "JSON", "identity": "JSON"}
FORUM_POSTS = (
    columns_of_type("BIGINT", "Id PostTypeId ParentId Score OwnerUserId")
    | columns_of_type("TIMESTAMP", "CreationDate")
    | columns_of_type("VARCHAR", "Title Tags Body")
)
CUSTOMERS = {"id": "BIGINT", "address": "VARCHAR", "tier": "VARCHAR", "credit": "DOUBLE", "since": "DATE"}
INVOICES = columns_of_type("VARCHAR", "company invoice state") | {"total": "DOUBLE", "memo": "VARCHAR"}
INVOICE_KEY = ("company", "invoice")
TPCH_TABLES = "region nation supplier customer part partsupp orders lineitem".split()

# Only the last day is timed.
SNAPSHOT_FILES = [f"2026-07-{day}.csv" for day in (13, 14, 15)]
# The names that AWS DMS gives to a full load and to files of changes.
FULL_LOAD_FILE = "LOAD00000001.csv"
CHANGE_FILES = [f"20260714-{number:09}.csv" for number in range(10)]
UNTIMED_CHANGE_FILES = CHANGE_FILES[:6]
TIMED_CHANGE_FILES = CHANGE_FILES[6:]
