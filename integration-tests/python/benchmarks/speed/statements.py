"""The queries that all engines run on the sales. `{sales}` and `{buyers}` stand for tables or files."""

DASHBOARD = """SELECT channel, date_trunc('week', sold)::DATE AS week, count(DISTINCT buyer) AS buyers,
    max(price) AS highest FROM {sales} GROUP BY 1, 2"""
ROLLUP = """SELECT tier, sold::DATE AS day, channel, count(*) AS sales, max(price) AS highest
    FROM {sales} JOIN {buyers} USING (buyer) GROUP BY 1, 2, 3"""
POINT = "SELECT * FROM {sales} WHERE id = 77"
PREVIEW = "FROM '{source}/sales.csv' LIMIT 5"
