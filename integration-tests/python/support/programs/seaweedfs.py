"""SeaweedFS on loopback ports: an S3 store that checks signatures, and an Iceberg REST catalog.

The catalog of release 4.18 accepts wrong signatures, has no OAuth2 or vended credentials, and loses commits that race.
With STEVEDORE_SEAWEEDFS_NEW=1, `run` installs 4.48 instead.
"""

import base64
import contextlib
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from pyiceberg.catalog.rest import RestCatalog

from stevedore_server import free_port

IS_NEW = os.environ.get("STEVEDORE_SEAWEEDFS_NEW") == "1"
ACCESS_KEY, SECRET_KEY, REGION = "weed-key", "hush-weed-secret", "us-east-1"
# Release 4.18 ignores the warehouse that a client names, and uses this bucket.
BUCKET = "warehouse"
VENDING_ROLE = "arn:aws:iam::role/Vend"
READY_WITHIN_SECONDS = 120


def access_config() -> dict[str, object]:
    def policy(**statement: object) -> dict[str, object]:
        return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]}

    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    admin = {"name": "admin", "credentials": keys, "actions": ["Admin", "Read", "Write", "List", "Tagging"]}
    if not IS_NEW:
        return {"identities": [admin]}
    trust = policy(Principal={"Federated": "iceberg-catalog"}, Action=["sts:AssumeRoleWithCredentials"])
    signing_key = base64.b64encode(os.urandom(32)).decode()
    return {
        "identities": [admin],
        "sts": {"tokenDuration": "1h", "maxSessionLength": "12h", "issuer": "test", "signingKey": signing_key},
        "policy": {"defaultEffect": "Deny", "storeType": "memory"},
        "policies": [{"name": "All", "document": policy(Action=["s3:*"], Resource=["*"])}],
        "roles": [{"roleName": "Vend", "roleArn": VENDING_ROLE, "attachedPolicies": ["All"], "trustPolicy": trust}],
    }


class SeaweedFs:
    """The addresses and clients of a server with one table bucket."""

    def __init__(self) -> None:
        self.s3_port, self.catalog_port = free_port(), free_port()
        self.grpc_ports = {service: free_port() for service in ("master", "volume", "filer", "s3")}
        self.endpoint = f"http://127.0.0.1:{self.s3_port}"
        self.url = f"http://127.0.0.1:{self.catalog_port}"
        self.warehouse = f"s3://{BUCKET}/"
        self.storage = {"s3.endpoint": self.endpoint, "s3.region": REGION}
        self.keys = {"s3.access-key-id": ACCESS_KEY, "s3.secret-access-key": SECRET_KEY}

    def create_bucket(self) -> None:
        keys = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        config = Config(retries={"total_max_attempts": 1}, proxies={})
        tables = boto3.client("s3tables", endpoint_url=self.endpoint, region_name=REGION, config=config, **keys)
        tables.create_table_bucket(name=BUCKET)

    def client(self) -> RestCatalog:
        signing = {"rest.sigv4-enabled": "true", "rest.signing-name": "s3tables", "rest.signing-region": REGION}
        signing |= {"client.access-key-id": ACCESS_KEY, "client.secret-access-key": SECRET_KEY, "client.region": REGION}
        return RestCatalog("weed", uri=self.url, warehouse=self.warehouse, **signing, **self.storage, **self.keys)

    def command(self, folder: Path) -> list[str]:
        config = folder / "access.json"
        config.write_text(json.dumps(access_config()))
        flags: dict[str, object] = {"dir": folder, "ip": "127.0.0.1", "ip.bind": "127.0.0.1"}
        flags |= {"master.telemetry": "false", "master.volumeSizeLimitMB": 64, "volume.max": 100}
        flags |= {f"{service}.port": free_port() for service in ("master", "volume", "filer")}
        flags |= {f"{service}.port.grpc": port for service, port in self.grpc_ports.items()}
        flags |= {"s3": "true", "s3.port": self.s3_port, "s3.config": config}
        flags |= {"s3.port.iceberg": self.catalog_port, "filer.localSocket": "filer.sock", "s3.localSocket": "s3.sock"}
        if IS_NEW:
            flags |= {"s3.port.lance": 0, "s3.iam.config": config, "s3.iceberg.credentialRole": VENDING_ROLE}
        return [os.environ["STEVEDORE_WEED"], "server", *(f"-{name}={value}" for name, value in flags.items())]


@contextlib.contextmanager
def running(folder: Path) -> Iterator[SeaweedFs]:
    weed, log = SeaweedFs(), folder / "weed.log"
    environment = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
    with open(log, "wb") as output:
        process = subprocess.Popen(weed.command(folder), cwd=folder, env=environment, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + READY_WITHIN_SECONDS
        while True:
            try:
                weed.create_bucket()
                break
            except (BotoCoreError, ClientError) as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"SeaweedFS did not start:\n{log.read_text()[-8000:]}") from error
                time.sleep(0.2)
        yield weed
    finally:
        process.kill()
        process.wait()
        # No flag changes the location of these sockets.
        for service, port in weed.grpc_ports.items():
            Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)
