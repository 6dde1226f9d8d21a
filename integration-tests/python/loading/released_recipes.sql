-- Recipes from the manual of earlier releases. Users still run them, so do not edit them.

-- AWS DMS
CREATE TABLE customer_changes (id BIGINT NOT NULL, seq DECIMAL(38, 0) NOT NULL, op VARCHAR, city VARCHAR);
CREATE TABLE customers FROM CHANGES customer_changes ON (id) SEQUENCE BY (seq) DELETE WHEN op = 'D';
CREATE PIPE dms AUTO_INGEST = TRUE AS COPY INTO customer_changes FROM (
    SELECT id, if(metadata$filename LIKE '%/LOAD%', '0', change_seq), op, city FROM @feed/customers/
) FILE_FORMAT = (TYPE = CSV PARSE_HEADER = TRUE MISSING_FIELD_AS = NULL) ON_CHANGE = REPLACE;

-- Debezium
CREATE TABLE account_changes (
    id BIGINT NOT NULL, lsn BIGINT NOT NULL, op VARCHAR, balance DECIMAL(12, 2),
    note VARCHAR CHECK (note <> '__debezium_unavailable_value')
);
CREATE TABLE accounts FROM CHANGES account_changes ON (id) SEQUENCE BY (lsn) DELETE WHEN op = 'd';
CREATE PIPE debezium AUTO_INGEST = TRUE AS COPY INTO account_changes FROM (
    SELECT coalesce($1:after.id, $1:before.id), if($1:op::STRING = 'r', 0, $1:source.lsn::BIGINT),
        $1:op::STRING, $1:after.balance::STRING, $1:after.note::STRING
    FROM @feed/accounts/
) FILE_FORMAT = (TYPE = NDJSON SKIP_NULL_RECORDS = TRUE) ON_CHANGE = REPLACE;

-- Google Datastream
CREATE TABLE product_changes (id BIGINT NOT NULL, ms BIGINT NOT NULL, lsn VARCHAR NOT NULL, deleted BOOLEAN, name VARCHAR);
CREATE TABLE products FROM CHANGES product_changes ON (id) SEQUENCE BY (ms, lsn) DELETE WHEN deleted;
CREATE PIPE datastream AUTO_INGEST = TRUE AS COPY INTO product_changes FROM (
    SELECT $1:payload.id, $1:sort_keys[0]::BIGINT,
        lpad(split_part($1:sort_keys[1]::STRING, '/', 1), 8, '0') || lpad(split_part($1:sort_keys[1]::STRING, '/', 2), 8, '0'),
        $1:source_metadata.is_deleted, $1:payload.name::STRING
    FROM @feed/products/
) FILE_FORMAT = (TYPE = AVRO) ON_CHANGE = REPLACE;
