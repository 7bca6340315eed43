"""A client of Scribe Ledger that returns only what it verified.

import scribe_ledger as scribe

ledger = scribe.connect("http://127.0.0.1:8001", first_use="ledger.vkey")
ledger.put("invoice/42", "100 EUR")
"""

from .arrow import export_parquet
from .asynchronous import AsyncLedger, connect_async
from .blocking import Ledger, connect
from .entries import (
    Appended,
    Checkpoint,
    Included,
    IncludedValue,
    Keys,
    Latest,
    Unverified,
    Versions,
    Write,
    verify_erasure,
    verify_receipt,
)
from .erasing import Ordered
from .erasure import Erasure
from .errors import (
    Erased,
    InvalidArgument,
    NeedsNewerVersion,
    NotForgotten,
    OutcomeUnknown,
    Refused,
    ScribeError,
    UnexpectedAnswer,
    Unreachable,
    VerificationFailed,
)
from .find import CompleteMatches, Match, Matches, UnverifiedMatch
from .forget import ForgetPlan, Forgotten, HeldPart, OrderStatus, WaitingRequests
from .pages import Coverage, FieldCount, LogCoverage, NameCounts, QueryNote, QuerySummary, Session, Silence
from .query import QueryResult, UnverifiedQueryResult
from .results import AsyncQueryResults, QueryResults, QueryWarning
from .summary import SearchSummary
from .transaction import Transaction
from .watching import AsyncWatch

__all__ = [
    "Appended",
    "AsyncLedger",
    "AsyncQueryResults",
    "AsyncWatch",
    "Checkpoint",
    "CompleteMatches",
    "Coverage",
    "Erased",
    "Erasure",
    "FieldCount",
    "ForgetPlan",
    "Forgotten",
    "HeldPart",
    "Included",
    "IncludedValue",
    "InvalidArgument",
    "Keys",
    "Latest",
    "Ledger",
    "LogCoverage",
    "Match",
    "Matches",
    "NameCounts",
    "NeedsNewerVersion",
    "NotForgotten",
    "OrderStatus",
    "Ordered",
    "OutcomeUnknown",
    "QueryNote",
    "QueryResult",
    "QueryResults",
    "QuerySummary",
    "QueryWarning",
    "Refused",
    "ScribeError",
    "SearchSummary",
    "Session",
    "Silence",
    "Transaction",
    "UnexpectedAnswer",
    "Unreachable",
    "Unverified",
    "UnverifiedMatch",
    "UnverifiedQueryResult",
    "VerificationFailed",
    "Versions",
    "WaitingRequests",
    "Write",
    "connect",
    "connect_async",
    "export_parquet",
    "verify_erasure",
    "verify_receipt",
]
