//! The SQL of other databases either parses like ours, or is refused with a hint.

use stevedore_parser::{Statement, parse};
use stevedore_types::Result;

fn parse_supported(sql: &str) -> Result<Statement> {
    let statement = parse(sql)?;
    statement.unsupported().map_or(Ok(statement), Err)
}

#[test]
fn foreign_types_are_ours_in_columns_and_casts() -> Result<()> {
    for (foreign, ours) in [
        ("NUMBER", "DECIMAL(38, 0)"),
        ("number(10)", "DECIMAL(10, 0)"),
        ("NUMERIC", "DECIMAL(18, 3)"),
        ("TIMESTAMP_NTZ(9)", "TIMESTAMP"),
        ("timestamp(3) without time zone", "TIMESTAMP"),
        ("timestamp with local time zone", "TIMESTAMP"),
        ("timestamp with time zone", "TIMESTAMP_TZ"),
        ("timestamptz(6)", "TIMESTAMP_TZ"),
        ("character varying(40)[]", "ARRAY(VARCHAR)"),
        ("TUPLE(number int4[][], jsonb)", "TUPLE(number ARRAY(ARRAY(INT)), VARIANT)"),
    ] {
        for template in ["CREATE TABLE t (a {} NOT NULL)", "SELECT a::{} AS b, CAST(a AS {}) AS c FROM t"] {
            assert_eq!(
                parse_supported(&template.replace("{}", foreign))?,
                parse(&template.replace("{}", ours))?
            );
        }
    }
    Ok(())
}

#[test]
fn foreign_statements_parse_like_ours() -> Result<()> {
    for (foreign, ours) in [
        ("USE SCHEMA raw", "USE raw"),
        ("USE schema", "USE \"schema\""),
        ("USE role.raw", "USE \"role\".raw"),
        ("OPTIMIZE d.t PURGE", "OPTIMIZE TABLE d.t PURGE"),
        ("USE ROLE loader", "SET ROLE loader"),
        ("USE SECONDARY ROLES ALL", "SET SECONDARY ROLES ALL"),
        ("ALTER SESSION SET TIMEZONE = 'UTC'", "SET timezone = 'UTC'"),
        ("ALTER SESSION UNSET TIMEZONE", "UNSET timezone"),
        ("CREATE STAGE s URL = 's3://bucket'", "CREATE STAGE s URL = 's3://bucket/'"),
        ("ALTER TASK k SET SCHEDULE = '5 minutes'", "ALTER TASK k SET SCHEDULE = 5 MINUTE"),
        (
            "CREATE TASK k SCHEDULE = 'using cron 15  4 * * MON Europe/Oslo' AS SELECT 1",
            "CREATE TASK k SCHEDULE = USING CRON '0 15 4 * * MON' 'Europe/Oslo' AS SELECT 1",
        ),
        (
            "ALTER TABLE t SET STRICT = TRUE, RECOMPRESS = FALSE",
            "ALTER TABLE t SET OPTIONS (STRICT = TRUE, RECOMPRESS = FALSE)",
        ),
        (
            "ALTER TABLE t ALTER COLUMN a TYPE BIGINT, ALTER A SET NOT NULL, COLUMN b SET DEFAULT 1",
            "ALTER TABLE t MODIFY a BIGINT NOT NULL, b DEFAULT 1",
        ),
        ("COMMENT ON COLUMN d.t.a IS NULL", "ALTER TABLE d.t MODIFY a COMMENT ''"),
        ("COMMENT IF EXISTS ON TABLE t IS 'x'", "ALTER TABLE IF EXISTS t SET COMMENT = 'x'"),
        ("COMMENT ON STAGE s IS 'x'", "ALTER STAGE s SET COMMENT = 'x'"),
        ("COMMENT ON PIPE p IS 'x'", "ALTER PIPE p SET COMMENT = 'x'"),
        ("COMMENT ON TASK k IS 'x'", "ALTER TASK k SET COMMENT = 'x'"),
    ] {
        assert_eq!(parse_supported(foreign)?, parse(ours)?, "{foreign}");
    }
    Ok(())
}

fn hint_of(sql: &str) -> String {
    match parse_supported(sql) {
        Ok(_) => panic!("accepted: {sql}"),
        Err(error) => error.hint_text().unwrap_or_default().to_owned(),
    }
}

#[test]
fn refusals_say_what_to_write() {
    let cases = [
        ("CREATE OR REPLACE STAGE dw.ops.inbox", "are global"),
        ("CREATE FILE FORMAT IF NOT EXISTS util.plain TYPE = CSV", "are global"),
        ("CREATE PIPE ops.p AS COPY INTO t FROM @s", "are global"),
        ("ALTER PIPE ops.p REFRESH", "are global"),
        ("CREATE TASK k AFTER ops.first AS SELECT 1", "are global"),
        ("CREATE TASK k AFTER one, ops.two AS SELECT 1", "are global"),
        ("LIST @ops.inbox", "are global"),
        ("COPY INTO t FROM @s MISSING_FIELD_AS = NULL", "repeat its TYPE and other options"),
        ("COPY INTO t FROM @s FILE_FORMAT = (MISSING_FIELD_AS = NULL)", "inherits no options"),
        ("COPY INTO t FROM @%t", "CREATE STAGE"),
        ("CREATE TABLE t (id INT CONSTRAINT pk PRIMARY KEY)", "keyed table"),
        ("CREATE OR REPLACE TABLE t CLUSTER BY (d) (d DATE)", "after the columns"),
        ("CREATE TABLE t (s VARCHAR COLLATE 'en-ci')", "lower(s)"),
        ("CREATE OR REPLACE TABLE k COPY GRANTS FROM CHANGES c ON (id)", "same change table"),
        ("CREATE OR REPLACE TABLE k FROM CHANGES c ON (id) COPY GRANTS", "same change table"),
        ("CREATE OR REPLACE TABLE d.k FROM CHANGES c ON (id) COPY GRANTS", "same change table"),
        ("CREATE OR REPLACE TABLE t (id INT) COPY GRANTS", "CREATE OR ALTER"),
        ("CREATE SCHEMA raw COMMENT = 'x'", "CREATE DATABASE"),
        ("CREATE TRANSIENT SCHEMA raw", "CREATE DATABASE"),
        ("CREATE STREAM s ON TABLE t INSERT_ONLY = TRUE", "APPEND_ONLY"),
        ("CREATE STREAM s ON STAGE inbox", "CREATE PIPE"),
        ("ALTER TABLE t MODIFY COLUMN a SET DATA TYPE BIGINT", "write ALTER"),
        ("ALTER TABLE t MODIFY a DROP NOT NULL", "write ALTER"),
        ("ALTER TABLE t UNSET COMMENT", "SET COMMENT"),
        ("VACUUM", "OPTIMIZE TABLE"),
        ("CREATE PIPE p AS COPY INTO t FROM @s FILE_FORMAT = (FORMAT_NAME = util.plain)", "are global"),
        ("CREATE STAGE s URL = 's3://b/' STORAGE_INTEGRATION = lake", "CREATE CONNECTION"),
        ("CREATE OR REPLACE STORAGE INTEGRATION lake TYPE = EXTERNAL_STAGE", "CREATE CONNECTION"),
        ("CREATE TABLE t (tags ARRAY)", "VARIANT"),
        ("CREATE TABLE t (id uuid)", "write VARCHAR"),
        ("CREATE TABLE t (id INT AUTOINCREMENT)", "uuid()"),
        ("CREATE TABLE t (id INT GENERATED ALWAYS AS IDENTITY)", "uuid()"),
        ("CREATE TABLE t (id INT DEFAULT 1 PRIMARY KEY)", "keyed table"),
        ("CREATE TABLE t (id INT, UNIQUE (id))", "keyed table"),
        ("ALTER TABLE t ADD CONSTRAINT c FOREIGN KEY (id) REFERENCES u (id)", "remove it"),
        ("CREATE TABLE t CLONE u", "AS SELECT"),
        ("CREATE TABLE t USING TEMPLATE (SELECT 1)", "infer_schema"),
        ("CREATE TEMP TABLE t AS SELECT 1", "DROP TABLE"),
        ("CREATE STREAM s ON TABLE t SHOW_INITIAL_ROWS = TRUE", "existing rows"),
        ("CREATE TASK k SCHEDULE = 'USING CRON 0 6 * * *' AS SELECT 1", "* UTC'"),
        ("CREATE TASK k AS INSERT INTO t BY NAME SELECT 1 AS a", "list the columns"),
        ("ALTER TABLE t SET DATA_RETENTION_TIME_IN_DAYS = 0", "set the table's"),
        ("ALTER TABLE t ALTER COLUMN a DROP DEFAULT", "SET DEFAULT NULL"),
        ("ALTER TABLE t MODIFY COLUMN a INT USING a::INT", "write ALTER COLUMN"),
        ("ALTER TABLE t ADD PARTITION FIELD day(ts)", "PARTITION BY"),
        ("ALTER TABLE t FLASHBACK TO (SNAPSHOT => '1')", "REVERT JOB"),
        ("DROP TABLE IF EXISTS t, u CASCADE", "one DROP"),
        ("ALTER TABLE t REPLACE PARTITION FIELD day(ts) WITH month(ts)", "SET PARTITION BY"),
        ("ALTER TABLE t SET PROPERTIES partitioning = ARRAY['day(ts)']", "SET PARTITION BY"),
        ("ALTER TABLE t SET PROPERTIES sorted_by = ARRAY['a']", "CLUSTER BY"),
        ("ALTER TABLE t SET TBLPROPERTIES ('a' = 'b')", "SET OPTIONS"),
        ("ALTER TABLE t EXECUTE optimize", "OPTIMIZE TABLE"),
        ("CALL system.rewrite_data_files(table => 't')", "OPTIMIZE TABLE"),
        ("CALL lake.system.expire_snapshots('t')", "OPTIMIZE TABLE"),
        ("ALTER TABLE t DROP COLUMN a, b", "for each column"),
        ("ALTER TABLE t DROP COLUMN a, DROP COLUMN b", "for each column"),
        ("ALTER TABLE t DROP COLUMNS (a, b)", "for each column"),
        ("ALTER TABLE k SET KEY (a)", "changes its key"),
        ("ALTER TABLE k SET IDENTIFIER FIELDS a", "changes its key"),
        ("ALTER TABLE k ADD PRIMARY KEY (a)", "changes its key"),
        ("CREATE TABLE t (a INT, b INT GENERATED ALWAYS AS (a + 1) STORED)", "compute the value"),
        ("CREATE TABLE t (a INT, b INT AS (a + 1) STORED)", "compute the value"),
        ("ALTER TABLE t ADD COLUMN c INT GENERATED ALWAYS AS (a + 1)", "compute the value"),
        ("DELETE FROM t QUALIFY row_number() OVER (ORDER BY a) > 1", "IN (SELECT"),
        ("DELETE FROM t x QUALIFY row_number() OVER (ORDER BY a) > 1", "IN (SELECT"),
        ("DELETE FROM t WHERE a > 1 QUALIFY row_number() OVER (ORDER BY a) > 1", "IN (SELECT"),
        ("SELECT * FROM (SHOW PROBLEMS) AS p", "system.problems"),
        ("WITH p AS (SHOW PROBLEMS) SELECT * FROM p", "system.problems"),
        ("SHOW WARNINGS", "system.load_warnings"),
        ("ALTER PIPE p SET AS COPY INTO t FROM @s", "CREATE OR ALTER PIPE"),
        ("ALTER PIPE p RELOAD FORCE", "ON_CHANGE = REPLACE"),
        ("ALTER PIPE IF EXISTS p RELOAD PATTERN = 'a' FORCE = TRUE", "ON_CHANGE = REPLACE"),
        ("DROP SCHEMA raw CASCADE", "remove CASCADE"),
        ("TRUNCATE TABLE IF EXISTS t", "write TRUNCATE TABLE t"),
        ("INSERT INTO t VALUES (1) ON CONFLICT (id) DO NOTHING", "MERGE INTO"),
        ("INSERT INTO t SELECT * FROM u ON CONFLICT DO NOTHING", "MERGE INTO"),
        ("COPY t FROM 'a.csv' WITH (FORMAT csv)", "COPY INTO t"),
        ("COPY (SELECT 1) TO 'a.parquet'", "export with"),
        ("DESCRIBE SELECT * FROM t", "typeof"),
        ("SUMMARIZE t", "DESC t"),
        ("PIVOT t ON region USING sum(amount)", "FILTER (WHERE"),
        ("SELECT * FROM t PIVOT (sum(amount) FOR region IN ('eu'))", "FILTER (WHERE"),
        ("UNPIVOT t ON eu, us", "UNION ALL"),
        ("SELECT * FROM a ASOF JOIN b ON a.id = b.id AND a.ts >= b.ts", "QUALIFY"),
        ("CREATE OR REPLACE SECRET s (TYPE s3)", "CREATE CONNECTION"),
        ("CREATE DYNAMIC TABLE d TARGET_LAG = '1 minute' AS SELECT 1", "CREATE TASK"),
        ("CREATE MATERIALIZED VIEW v AS SELECT 1", "CREATE VIEW"),
        ("CREATE OR REPLACE SECURE VIEW v AS SELECT 1", "remove SECURE"),
        ("CREATE OR REPLACE VIEW v COPY GRANTS AS SELECT 1", "CREATE OR ALTER"),
        ("CREATE PROCEDURE p() COPY GRANTS RETURNS INT AS 'RETURN 1'", "CREATE OR ALTER"),
        ("CREATE PROCEDURE p() RETURNS INT EXECUTE AS CALLER AS 'RETURN 1'", "remove it;"),
        ("CREATE OR REPLACE PROCEDURE p() RETURNS INT EXECUTE AS OWNER AS 'RETURN 1'", "grant the callers"),
        ("CREATE PROCEDURE p(n INT) RETURNS INT AS 'SELECT count(*) INTO :n FROM t'", "x := (SELECT"),
        ("CREATE TASK k AS BEGIN LET n := 0; SELECT 1, 2 INTO :n, :n; END", "x := (SELECT"),
        ("SELECT a INTO u FROM t", "CREATE TABLE t AS"),
        ("EXECUTE IMMEDIATE 'LET n := 0; RETURN :SQLROWCOUNT'", "RESULTSET"),
        ("EXECUTE IMMEDIATE 'IF TRUE THEN RETURN 1; ELSIF FALSE THEN RETURN 2; END IF'", "write ELSEIF"),
        ("GRANT SELECT ON ALL TABLES IN SCHEMA d TO ROLE r", "<database>.*"),
        ("REVOKE SELECT ON FUTURE TABLES IN SCHEMA d FROM ROLE r", "<database>.*"),
        ("SHOW GRANTS TO ROLE r", "FOR ROLE"),
        ("SET TIME ZONE 'UTC'", "SET timezone"),
        ("INSERT INTO t VALUES (1) RETURNING a", "remove RETURNING"),
        ("UPDATE t SET a = 1 RETURNING a", "remove RETURNING"),
        ("DELETE FROM t RETURNING *", "remove RETURNING"),
        ("SELECT * FROM t, LATERAL SPLIT_TO_TABLE(t.s, ',')", "unnest(split("),
        ("VACUUM t", "OPTIMIZE TABLE"),
        ("SELECT * FROM TABLE(VALIDATE(t, JOB_ID => '_last'))", "VALIDATION_MODE"),
    ];
    let unhelpful: Vec<_> = cases.iter().filter(|(sql, hint)| !hint_of(sql).contains(hint)).collect();
    assert!(unhelpful.is_empty(), "{unhelpful:#?}");
}

#[test]
fn a_hint_needs_its_words_at_the_error() {
    for sql in ["CREATE TABLE clone (a INT) 1", "COPY INTO t 1", "DROP TABLE cascade 1", "USE a clone"] {
        assert_eq!(hint_of(sql), "", "{sql}");
    }
}
