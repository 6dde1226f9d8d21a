USE shop_${env};

CREATE OR ALTER PIPE load_orders_${env} AUTO_INGEST = TRUE MAX_DELAY = 10 SECOND
    ERROR_INTEGRATION = 'on_call_${env}' IDLE_ALERT_AFTER = 26 HOUR AS
COPY INTO orders_raw FROM @vendor_${env}
    LOSSLESS = TRUE ON_ERROR = SKIP_FILE ON_WARNING = SKIP_FILE ON_CHANGE = REPLACE;

CREATE OR ALTER TASK queue_large_orders_${env} SCHEDULE = 5 MINUTE
    WHEN STREAM_STATUS('new_orders') ERROR_INTEGRATION = 'on_call_${env}' AS
INSERT INTO review_queue SELECT id, amount FROM new_orders WHERE amount >= 1000;

ALTER TASK queue_large_orders_${env} RESUME;
