"""Runs in Spark's environment: executes the statements that `spark_session.Spark` sends, one JSON object a line."""

import json
import sys
from importlib import metadata

from pyspark.sql import SparkSession

ICEBERG_JAR = "iceberg-spark-runtime-3.5_2.12-1.10."


def iceberg_jar() -> str:
    files = metadata.files("snowpark-connect-deps-iceberg") or []
    [jar] = [file for file in files if file.name.startswith(ICEBERG_JAR)]
    return str(jar.locate())


def start(folder: str, jvm_options: str) -> SparkSession:
    """No setting changes how Iceberg tables are read."""
    settings = {
        "spark.driver.extraClassPath": iceberg_jar(),
        "spark.driver.extraJavaOptions": f"{jvm_options} -Djava.io.tmpdir={folder}",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "hadoop",
        "spark.sql.catalog.lake.warehouse": f"{folder}/warehouse",
        # Results are handed over as Parquet files.
        "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
        "spark.sql.parquet.datetimeRebaseModeInWrite": "CORRECTED",
    }
    return SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()


def main() -> None:
    jvm_options, folder, reply_descriptor = sys.argv[1:]
    spark = start(folder, jvm_options)
    with open(int(reply_descriptor), "w", buffering=1) as replies:
        for line in sys.stdin:
            request, rows, error = json.loads(line), [], None
            try:
                result = spark.sql(request["sql"])
                if output := request.get("output"):
                    result.coalesce(1).write.parquet(output)
                else:
                    rows = result.collect()
            except Exception as failure:
                error = str(failure)
            print(json.dumps({"rows": rows, "error": error}, default=str), file=replies)


if __name__ == "__main__":
    main()
