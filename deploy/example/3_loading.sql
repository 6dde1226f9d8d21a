USE shop_${env};

CREATE OR ALTER PIPE load_orders_${env} AUTO_INGEST = TRUE MAX_DELAY = 10 SECOND IDLE_ALERT_AFTER = 26 HOUR AS
COPY INTO orders_raw FROM @vendor_${env} ON_CHANGE = REPLACE;

-- An update or a corrected file yields a DELETE and an INSERT for one order. QUALIFY keeps the INSERT.
CREATE OR ALTER PROCEDURE merge_large_orders_${env}(minimum INT) RETURNS VARCHAR LANGUAGE SQL AS $$
BEGIN
    MERGE INTO shop_${env}.large_orders AS t USING (
        SELECT id, amount, change$action = 'INSERT' AND amount >= :minimum AS is_large
        FROM shop_${env}.order_changes
        QUALIFY row_number() OVER (PARTITION BY id ORDER BY change$action DESC) = 1
    ) AS c ON t.id = c.id
    WHEN MATCHED AND c.is_large THEN UPDATE SET amount = c.amount
    WHEN MATCHED THEN DELETE
    WHEN NOT MATCHED AND c.is_large THEN INSERT (id, amount) VALUES (c.id, c.amount);
    RETURN 'merged';
END
$$;

-- Runs when the stream has changes.
CREATE OR ALTER TASK track_large_orders_${env}
    WHEN STREAM_STATUS('order_changes') AS
CALL PROCEDURE merge_large_orders_${env}(1000);

ALTER TASK track_large_orders_${env} RESUME;
