"""An Iceberg REST catalog that runs Iceberg's Java library, with tables in a local folder. See `CatalogServer.java`."""

import os
import subprocess
from pathlib import Path

from pyiceberg.catalog.rest import RestCatalog

JARS = ("iceberg-spark-runtime-3.5_2.12-*.jar", "slf4j-api-*.jar")
JVM_OPTIONS = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m", "-Dsun.net.httpserver.nodelay=true")


def class_path() -> str:
    venv = Path(os.environ["STEVEDORE_SPARK_VENV"])
    jars = [jar for name in JARS for jar in venv.glob(f"lib/*/site-packages/*/jars/{name}")]
    if len(jars) != len(JARS):
        raise RuntimeError(f"expected {JARS} in {venv}, found {jars}")
    return os.pathsep.join(map(str, jars))


class JavaCatalog:
    """Runs from entering a `with` block until leaving it. Stevedore needs `--allow-fs` for `folder`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        self.warehouse = f"file://{self.folder}"
        self.log = self.folder.with_name(self.folder.name + ".log")

    def __enter__(self) -> "JavaCatalog":
        self.folder.mkdir(parents=True, exist_ok=True)
        java = Path(os.environ["STEVEDORE_SPARK_JAVA"], "lib/jvm/bin/java")
        source = Path(__file__).with_name("CatalogServer.java")
        command = [str(java), *JVM_OPTIONS, "-cp", class_path(), str(source), self.warehouse]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        assert self.process.stdout
        port = self.process.stdout.readline().decode().strip()
        if not port.isdigit():
            self.stop()
            raise RuntimeError(f"the catalog did not start: {port}\n{self.log.read_text()}")
        self.url = f"http://127.0.0.1:{port}"
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        self.process.kill()
        self.process.communicate()

    def client(self) -> RestCatalog:
        return RestCatalog("java", uri=self.url)
