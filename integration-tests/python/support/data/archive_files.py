"""Writes archives and Hadoop's compressed blocks."""

import io
import struct
import tarfile
import zipfile
from pathlib import Path
from typing import Any, Literal

import pyarrow as pa


class Unseekable(io.BytesIO):
    """Makes zipfile write data descriptors."""

    def seek(self, *_: int) -> int:
        raise OSError


def zip_of(
    members: dict[str, Any], method: int = zipfile.ZIP_DEFLATED, streamed: bool = False, zip64: bool = False
) -> bytes:
    """A member is bytes, text, or the path that a symbolic link points to."""
    out = Unseekable() if streamed else io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        for name, content in members.items():
            info = zipfile.ZipInfo(name)
            info.compress_type, info.external_attr = method, (0o120777 if isinstance(content, Path) else 0o644) << 16
            with archive.open(info, "w", force_zip64=zip64) as member:
                member.write(content.encode() if isinstance(content, str) else bytes(content))
    return out.getvalue()


def tar_of(members: dict[str, Any], dialect: Literal[0, 1, 2] = tarfile.PAX_FORMAT) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=dialect) as archive:
        for name, content in members.items():
            info = tarfile.TarInfo(name)
            if isinstance(content, Path):
                info.type, info.linkname = tarfile.SYMTYPE, str(content)
                archive.addfile(info)
            else:
                info.type, info.size = tarfile.DIRTYPE if name.endswith("/") else tarfile.REGTYPE, len(content)
                archive.addfile(info, io.BytesIO(content))
    return out.getvalue()


def hadoop(data: bytes, codec: str) -> bytes:
    blocks = [bytes(pa.compress(data[at : at + 200_000], codec)) for at in range(0, len(data), 200_000)]
    return struct.pack(">I", len(data)) + b"".join(struct.pack(">I", len(block)) + block for block in blocks)
