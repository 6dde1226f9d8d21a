CREATE OR ALTER DATABASE shop_${env};
USE shop_${env};

-- Receives the problems of all tables, pipes and tasks of this environment.
CREATE OR ALTER NOTIFICATION INTEGRATION on_call_${env} TYPE = WEBHOOK ENABLED = TRUE
    WEBHOOK = (URL = '${webhook}') WATCH = DATABASE shop_${env}
    WEBHOOK_BODY_TEMPLATE = '{"text": "STEVEDORE_WEBHOOK_MESSAGE"}';

-- The contract: a file with any other row or column is held.
CREATE OR ALTER TABLE orders_raw (
    id BIGINT NOT NULL,
    amount DECIMAL(10, 2) NOT NULL CHECK (amount >= 0),
    updated_at TIMESTAMP NOT NULL
) COMPRESS_METADATA = TRUE;

-- The latest version of each order.
CREATE OR ALTER TABLE orders FROM CHANGES orders_raw ON (id) SEQUENCE BY (updated_at)
    MAX_DELAY = 10 SECOND;

CREATE OR ALTER TABLE large_orders (id BIGINT, amount DECIMAL(10, 2));

-- Created before the pipe, so that it sees the first files too.
CREATE OR ALTER STREAM order_changes ON TABLE orders APPEND_ONLY = FALSE;
