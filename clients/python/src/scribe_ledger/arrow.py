"""The ledger as a table, for pandas, DuckDB, Spark and others. Needs `pip install pyarrow`.

All entries are read and hashed, and the root hash over them is compared with the signed one. So the table is proved as a
whole: no row is wrong, missing or added, as of the checkpoint in its metadata.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any, Protocol

from .core import Core
from .entries import Key
from .errors import InvalidArgument
from .notes import Note
from .steps import Progress, Steps
from .table import Row, read_table

if TYPE_CHECKING:
    import pyarrow as pa

GROUP_ROWS = 100_000
GROUP_BYTES = 64 * 1024 * 1024


class BlockingLedger(Protocol):
    """The part of `Ledger` that reading a table uses."""

    _core: Core

    def _drive(self, steps: Steps[Any]) -> Generator[Any, None, Any]: ...


def to_arrow(ledger: BlockingLedger, *, prefix: Key = "", progress: Progress | None = None, ground: bool = False) -> pa.Table:
    """All versions of all keys, or of those that begin with `prefix`, as one table in memory.

    `ground` adds a last column: why a value of the kind `erased` is gone, such as `request` or `lost`.
    """
    tables = _tables(ledger, prefix, progress, ground)
    import pyarrow as pa

    return pa.concat_tables(list(tables))


def export_parquet(
    ledger: BlockingLedger,
    path: str | os.PathLike[str],
    *,
    prefix: Key = "",
    progress: Progress | None = None,
    ground: bool = False,
) -> int:
    """Writes all versions of all keys to a Parquet file, and returns the number of rows.

    The file appears under its name when the whole table is proved, and replaces an older one then. Memory is bounded.
    """
    tables = _tables(ledger, prefix, progress, ground)
    import pyarrow.parquet as pq

    temporary, rows = f"{os.fspath(path)}.{secrets.token_hex(8)}.tmp", 0
    try:
        first = next(tables)  # empty: it has the schema
        with pq.ParquetWriter(temporary, first.schema, compression="zstd") as writer:
            for table in tables:
                writer.write_table(table)
                rows += table.num_rows
        os.replace(temporary, path)
    finally:
        if os.path.exists(temporary):
            os.remove(temporary)
    return rows


def _tables(ledger: BlockingLedger, prefix: Key, progress: Progress | None, ground: bool) -> Iterator[pa.Table]:
    """An empty table with the schema, then rows in groups. They count when the iteration ends without an error."""
    try:
        import pyarrow as pa
    except ImportError:
        raise InvalidArgument("tables need pyarrow: pip install pyarrow") from None
    fields: list[tuple[str, Any]] = [
        ("index", pa.int64()),
        ("leaf_hash", pa.string()),
        ("key", pa.string()),
        ("key_bytes", pa.binary()),
        ("kind", pa.dictionary(pa.int8(), pa.string())),
        ("time", pa.timestamp("ms", tz="UTC")),
        ("author", pa.string()),
        ("content_type", pa.string()),
        ("metadata", pa.map_(pa.string(), pa.string())),
        ("value", pa.string()),
        ("value_bytes", pa.binary()),
    ]
    if ground:
        fields.append(("ground", pa.string()))
    return _groups(ledger, prefix, progress, pa, pa.schema(fields))


def _groups(ledger: BlockingLedger, prefix: Key, progress: Progress | None, pa: Any, schema: Any) -> Iterator[pa.Table]:
    pages = ledger._drive(read_table(ledger._core, prefix, progress))
    note: Note = next(pages)
    schema = schema.with_metadata({"scribe.checkpoint": note.text})
    yield schema.empty_table()
    rows: list[Row] = []
    length = 0
    for page in pages:
        rows += page
        length += sum(len(row.value or b"") for row in page)
        if len(rows) >= GROUP_ROWS or length >= GROUP_BYTES:
            yield _table(rows, pa, schema)
            rows, length = [], 0
    if rows:
        yield _table(rows, pa, schema)


def _table(rows: list[Row], pa: Any, schema: Any) -> pa.Table:
    columns = list(zip(*rows, strict=True))
    index, leaf_hash, key, kind, time, author, content_type, metadata, value, ground = columns
    keys, values = [_text(data) for data in key], [_text(data) for data in value]
    arrays = [
        index,
        leaf_hash,
        [text for text, _ in keys],
        [data for _, data in keys],
        kind,
        [min(ms, 2**63 - 1) for ms in time],
        author,
        content_type,
        [list(pairs.items()) for pairs in metadata],
        [text for text, _ in values],
        [data for _, data in values],
        ground,
    ][: len(schema)]
    return pa.table([pa.array(array, field.type) for array, field in zip(arrays, schema, strict=True)], schema=schema)


def _text(data: bytes | None) -> tuple[str | None, bytes | None]:
    """Text as text, other bytes as bytes: one of the two columns has it."""
    if data is None:
        return None, None
    try:
        return data.decode(), None
    except UnicodeDecodeError:
        return None, data
