"""Takes one rule out of a copy of a client. The lying node must then find a false result."""

from __future__ import annotations

from pathlib import Path

PYTHON, JS = "python/src/scribe_ledger/", "js/src/"
RUST, CONSOLE = "../crates/scribe-client/src/", "../crates/scribe-http/ui/lib/"

# For each client and rule: the file, a text that it has once, and what takes its place.
RULES: dict[str, dict[str, tuple[str, str, str]]] = {
    "python": {
        "PROOF-7 size": (PYTHON + "core.py", "if at is not None and found.at < at:", "if False:"),
        "PROOF-8 at": (PYTHON + "core.py", "_is_before(proof, at),", "True,"),
        "PROOF-8 order": (PYTHON + "core.py", "proof.leaf_index < before,", "True,"),
        "PROOF-8 prefix": (PYTHON + "core.py", "watch.covers(proof.leaf.key),", "True,"),
        "PROOF-9": (PYTHON + "answers.py", 'call.missing != "possible"', "False"),
        "FRESH-1": (PYTHON + "core.py", "if at is None and not is_fresh:", "if False:"),
        "FRESH-2 index": (PYTHON + "sent.py", "if self.is_new and is_old:", "if False:"),
        "FRESH-2 order": (PYTHON + "core.py", "write.index <= newest.get(write.key, -1):", "False:"),
        "FRESH-3 now": (PYTHON + "core.py", "if size < known:", "if False:"),
        "FRESH-3 checkpoint": (PYTHON + "core.py", "if pinned and pinned.size > note.size:", "if False:"),
        "READ-11 gap": (PYTHON + "core.py", "for index in range(first, end):", "for index in ():"),
        "READ-11 bundle": (PYTHON + "leaves.py", "check(root == note.root,", "check(True,"),
        "WRITE-6": (PYTHON + "core.py", "if together and place", "if False and place"),
        "QUERY-2 prefix": (PYTHON + "query.py", "(is_covered,", "(True,"),
        "QUERY-2 order": (PYTHON + "query.py", "(is_next,", "(True,"),
        "QUERY-2 value": (PYTHON + "query.py", "proof.check_content(value)", "pass"),
        "QUERY-7": (PYTHON + "tally.py", "self.progress[0] < done <= scope[0]", "True"),
        "FIND-2 prefix": (PYTHON + "find.py", "(search.covers(proof.leaf.key),", "(True,"),
        "FIND-2 period": (PYTHON + "find.py", "(last <= (event_ms or 0) < search.until_ms,", "(True,"),
        "FIND-2 twice": (PYTHON + "find.py", "(name not in seen,", "(True,"),
        "FIND-3 question": (PYTHON + "evidence.py", "asked in (None, search),", "True,"),
        "FIND-3 forks": (PYTHON + "evidence.py", "            check_consistency(old.size,", "            (old.size,"),
        "FIND-4 fork": (PYTHON + "find.py", "yield from core.accept(found.largest)", "pass"),
        "FIND-4 stale": (PYTHON + "find.py", "if found.reach < known:", "if False:"),
        "ERASE-2 covers": (PYTHON + "entries.py", "check_covers(erasure, proof.leaf, proof.leaf_index)", "pass"),
        "ERASE-2 request": (PYTHON + "records.py", "and not self.requested and", "and"),
        "ERASE-2 fork": (PYTHON + "core.py", "self.accept(proof.note)\n        self._erasure", "()\n        self._erasure"),
    },
    "js": {
        "PROOF-7 size": (JS + "client.js", "if (isEarlier) {", "if (false) {"),
        "PROOF-8 at": (JS + "client.js", "check(isBefore,", "check(true,"),
        "PROOF-8 order": (JS + "client.js", "check(version.index < before,", "check(true,"),
        "PROOF-8 prefix": (JS + "client.js", "check(isWatched,", "check(true,"),
        "PROOF-9": (JS + "requests.js", "missing !== 'possible'", "false"),
        "FRESH-1": (JS + "client.js", "check(!isNow || isFresh,", "check(true,"),
        "FRESH-2 index": (JS + "client.js", "check(!(isOld && sent.isNew),", "check(true,"),
        "FRESH-2 order": (JS + "client.js", "newest.get(name) ?? known", "known"),
        "FRESH-3 now": (JS + "watching.js", "if (size >= known)", "if (true)"),
        "FRESH-3 checkpoint": (JS + "client.js", "if (this.#pinned.size > found.size)", "if (false)"),
        "READ-11 gap": (JS + "client.js", "index = first; index < end;", "index = first; false;"),
        "READ-11 bundle": (JS + "leaves.js", "  verifyInclusion(level[0],", "  void (level[0],"),
        "WRITE-6": (JS + "client.js", "check(isInPlace,", "check(true,"),
        "QUERY-2 prefix": (JS + "query.js", "asked(!prefix ||", "asked(true ||"),
        "QUERY-2 order": (JS + "query.js", "asked(last === undefined ||", "asked(true ||"),
        "QUERY-7": (JS + "tally.js", "done > this.progress.done &&", ""),
        "FIND-2 prefix": (JS + "client.js", "asked(covers(question.prefix, wanted[at].key),", "asked(true,"),
        "FIND-2 field": (JS + "client.js", "asked(read?.text === question.value,", "asked(true,"),
        "FIND-2 period": (JS + "client.js", "asked(eventMs >= last && eventMs < question.untilMs,", "asked(true,"),
        "FIND-2 twice": (JS + "client.js", "asked(!seen.has(name),", "asked(true,"),
        "FIND-3 question": (JS + "evidence.js", "need(wanted === undefined ||", "need(true ||"),
        "FIND-3 forks": (JS + "evidence.js", "    verifyConsistency(old.size,", "    void (old.size,"),
        "FIND-4 fork": (JS + "client.js", "await this.#accept(requests, found.checkpoint);", ""),
        "FIND-4 stale": (JS + "client.js", "check(found.reach >= known,", "check(true,"),
        "ERASE-2 covers": (JS + "client.js", "erasure.covers(entry.key, entry.index)", "true"),
        "ERASE-2 request": (JS + "erasure.js", "&& !requested &&", "&&"),
        "ERASE-2 fork": (JS + "client.js", "await this.#include(requests, found, receipt);", ""),
    },
    "go": {
        "PROOF-7 size": ("go/answer.go", "at != nil && found.at < *at {", "false {"),
        "PROOF-8 at": ("go/ledger.go", "if !wanted.holds(versions[0]) {", "if false {"),
        "PROOF-8 order": ("go/ledger.go", "if version.Index >= before {", "if false {"),
        "PROOF-8 prefix": ("go/watch.go", "err == nil && !watch.covers", "false && !watch.covers"),
        "PROOF-9": ("go/http.go", "call.missing != missingPossible", "false"),
        "FRESH-1": ("go/answer.go", "if at == nil && !isFresh {", "if false && !isFresh {"),
        "FRESH-2 index": ("go/write.go", "case w.isNew && version.Index < w.known:", "case false:"),
        "FRESH-2 order": ("go/many.go", "if line.write.isNew {", "if false {"),
        "FRESH-3 now": ("go/watch.go", "size < known {", "false {"),
        "FRESH-3 checkpoint": ("go/ledger.go", "pinned.Size > checkpoint.Size &&", "false &&"),
        "READ-11 gap": ("go/leaves.go", "index := first; index < end;", "index := first; false;"),
        "READ-11 bundle": (
            "go/leaves.go",
            "return leaves, checkInclusion(",
            "if true {\nreturn leaves, nil\n}\nreturn nil, checkInclusion(",
        ),
        "WRITE-6": ("go/transaction.go", "if !isInPlace {", "if false && !isInPlace {"),
        "QUERY-2 prefix": ("go/query.go", 'case s.Prefix != "" &&', "case false &&"),
        "QUERY-2 order": ("go/query.go", "case s.last != nil &&", "case false &&"),
        "QUERY-7": ("go/tally.go", "done <= t.done ||", ""),
        "FIND-2 prefix": ("go/find.go", "case !asked.covers(entry.Key):", "case false:"),
        "FIND-2 field": ("go/find.go", "case !matches:", "case false && !matches:"),
        "FIND-2 period": ("go/find.go", "case eventMs < last || eventMs >= asked.untilMs:", "case false && last > 0:"),
        "FIND-2 twice": ("go/find.go", "case seen[name]:", "case false:"),
        "FIND-3 question": ("go/evidence.go", "file.need(asked == nil ||", "file.need(true ||"),
        "FIND-3 forks": ("go/evidence.go", "newer.Origin || checkConsistency(", "newer.Origin && checkConsistency("),
        "FIND-4 fork": ("go/find.go", "err = l.accept(ctx, found.largest, nil)", ""),
        "FIND-4 stale": ("go/find.go", "if found.Reach < known {", "if false {"),
        "ERASE-2 covers": ("go/erasure.go", "|| !erasure.Covers(v.Key, v.Index)", ""),
        "ERASE-2 request": ("go/erasure.go", "&& !e.Requested &&", "&&"),
        "ERASE-2 fork": ("go/erasing.go", "l.accept(ctx, checkpoint, nil); err != nil", "error(nil); checkpoint == nil"),
    },
    # The command line has no rules of its own: it calls this client.
    "rust": {
        "PROOF-7 size": (RUST + "verify/answers.rs", "if !fits {", "if !fits && false {"),
        "PROOF-8 time": (RUST + "verify/answers.rs", "if is_wrong {", "if is_wrong && false {"),
        "PROOF-8 at": (RUST + "verify/reads.rs", "if !is_before {", "if !is_before && false {"),
        "PROOF-8 order": (RUST + "verify/reads.rs", "|before| version.index >= before", "|_| false"),
        "PROOF-8 prefix": (RUST + "verify/watch.rs", "if !self.keys.contains(&entry.key) {", "if false {"),
        "PROOF-9": (RUST + "verify.rs", "match error.is_not_found() ||", "match false ||"),
        "FRESH-1": (RUST + "verify/answers.rs", "if !is_fresh {", "if !is_fresh && false {"),
        "FRESH-2 index": (RUST + "verify/writes.rs", ".or_insert(known);", ".or_insert(0);"),
        "FRESH-2 order": (RUST + "verify/writes.rs", "*least = (*least).max(told.index + 1);", ""),
        "FRESH-3 now": (RUST + "client/opinion.rs", "if size < known =>", "if false =>"),
        "FRESH-3 checkpoint": (RUST + "verify.rs", "pinned.checkpoint().size > checkpoint.size", "false"),
        "READ-11 gap": (RUST + "verify/watch.rs", "in self.accounted..end {", "in end..end {"),
        "READ-11 bundle": (RUST + "verify/leaves.rs", "&checkpoint.root)?;", "&checkpoint.root).ok();"),
        "WRITE-6": (RUST + "verify/writes.rs", "if place != (position, length) || !is_next {", "if !is_next {"),
        "WRITE-8": (RUST + "verify/events.rs", "|before, next| before < next", "|_, _| true"),
        "QUERY-2 prefix": (RUST + "verify/query.rs", "request.prefix.is_empty() || covers(", "true || covers("),
        "QUERY-2 order": (RUST + "verify/query.rs", "(is_next,", "(is_next || true,"),
        "QUERY-2 match": (
            RUST + "verify/query.rs",
            'return Err(not_asked(index, "it does not match the filter and the period"))',
            "None",
        ),
        "QUERY-7": (RUST + "client/query.rs", "self.progress.done < page.progress.done", "true"),
        "FIND-2 prefix": (RUST + "verify/search.rs", "&& covers(prefix, &version.key)", '&& (covers(prefix, b"") || true)'),
        "FIND-2 field": (RUST + "verify/search.rs", "fields.text == *value", "fields.text == *value || true"),
        "FIND-2 period": (RUST + "verify/search.rs", ".contains(&time)", ".contains(&time) || true"),
        "FIND-2 twice": (
            RUST + "verify/search.rs",
            "if !indexes.insert(index) || (",
            "if !indexes.insert(index) && false && (",
        ),
        "FIND-3 question": (RUST + "verify/search.rs", "!= Some(&asked) {", "!= Some(&asked) && false {"),
        "FIND-4 fork": (RUST + "verify/search.rs", "verifying.accept(proved.checkpoint.clone()).await?;", ""),
        "FIND-4 stale": (RUST + "verify/search.rs", "if proved.reach.get() < known {", "if false {"),
    },
    "console": {
        "PROOF-7 size": (CONSOLE + "answers.js", "if (!fits) throw", "if (false) throw"),
        "FRESH-1 latest": (CONSOLE + "answers.js", "if (at === undefined && found.at < known", "if (false && found.at < known"),
        "FRESH-1 keys": (CONSOLE + "answers.js", "if (!at && size < known)", "if (false)"),
    },
}


def without(clients: Path, client: str, rule: str) -> tuple[Path, str]:
    """The file that has the rule, and its text without it."""
    name, old, new = RULES[client][rule]
    text = (clients / name).read_text()
    if text.count(old) != 1:
        raise SystemExit(f"error: {name} must have `{old}` once, found {text.count(old)}; hint: correct {__file__}")
    return clients / name, text.replace(old, new)
