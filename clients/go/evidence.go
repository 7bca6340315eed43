package scribe

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// An evidenceFile reads the evidence of a search line by line: see docs/format-search.md. It keeps the first error, and
// what it returns after that means nothing.
type evidenceFile struct {
	rest  []byte
	check func(*Checkpoint) error
	// The fields of the line that were not taken yet, as they are written.
	fields           map[string]string
	current, largest *Checkpoint
	erased, replaced uint64
	err              error
}

// ok notes an error, and says whether there was none so far.
func (f *evidenceFile) ok(err error) bool {
	if f.err == nil {
		f.err = err
	}
	return f.err == nil
}

func (f *evidenceFile) need(holds bool, step, reason string) bool {
	if !holds {
		return f.ok(failed(step, errors.New(reason)))
	}
	return f.err == nil
}

func (f *evidenceFile) nextLine() {
	var text []byte
	f.need(len(f.rest) > 0, "evidence", "the file is cut off")
	text, f.rest, _ = bytes.Cut(f.rest, []byte("\n"))
	f.fields = map[string]string{}
	if !f.need(len(bytes.TrimSuffix(text, []byte("\r"))) <= lineLengthMax, "evidence", "a line is longer than 48 MiB") {
		return
	}
	input := newScanner(text)
	kind := input.value(0, func(name string) {
		input.need(!f.has(name) && len(f.fields) < 64)
		f.fields[name] = input.value(1, nil)
	})
	f.need(kind == "{" && input.end(), "evidence", "a line is no JSON object, or has a field twice")
}

func (f *evidenceFile) has(name string) bool { return f.fields[name] != "" }

func (f *evidenceFile) endLine() {
	f.need(len(f.fields) == 0, "evidence", "a line has a field that does not belong there")
}

func (f *evidenceFile) take(name string, fits bool) (text string) {
	if f.need(fits, "evidence", "here belongs a line with the field "+name) {
		text = textOf(f.fields[name])
	}
	delete(f.fields, name)
	return text
}

func (f *evidenceFile) text(name string) string {
	return f.take(name, strings.HasPrefix(f.fields[name], `"`))
}

func (f *evidenceFile) flag(name string) bool {
	return f.take(name, f.fields[name] == "true" || f.fields[name] == "false") == "true"
}

func (f *evidenceFile) number(name string) uint64 {
	number, err := parseDecimal(f.fields[name])
	f.take(name, err == nil)
	return number
}

func (f *evidenceFile) base64(name string) []byte {
	data, err := decodeBase64(f.text(name))
	f.need(err == nil, "evidence", "the field "+name+" is not base64")
	return data
}

// next reads up to the next line that is no checkpoint.
func (f *evidenceFile) next() {
	if f.nextLine(); f.has("checkpoint") {
		f.checkpoint()
		f.nextLine()
		f.need(!f.has("end"), "evidence", "a checkpoint has no proof")
	}
}

// proof takes the proof in this field of the line, and returns it with its checkpoint.
func (f *evidenceFile) proof(name string) string {
	text := f.text(name)
	f.need(strings.HasSuffix(text, "\n\n") && strings.Index(text, "\n\n") == len(text)-2, "evidence", "a proof ends with its empty line")
	if !f.need(f.current != nil, "evidence", "no checkpoint is before a proof") {
		return ""
	}
	return text + f.current.Note
}

func (f *evidenceFile) checkpoint() {
	note, hashes := f.text("checkpoint"), f.base64("consistency")
	f.endLine()
	f.need(len(hashes)%sha256.Size == 0, "evidence", "a hash has 32 bytes")
	found, err := parseCheckpoint(note)
	if !f.need(err == nil, "receipt", fmt.Sprint("a checkpoint is malformed: ", err)) || !f.ok(f.check(found)) {
		return
	}
	f.need(f.current == nil || f.current.Size != found.Size, "evidence", "a checkpoint has the size of the one before it")
	var proof []hash
	for one := range slices.Chunk(hashes, sha256.Size) {
		proof = append(proof, hash(one))
	}
	older, newer := f.largest, found
	if older == nil {
		older = found
	} else if older.Size > newer.Size {
		older, newer = newer, older
	}
	if older.Origin != newer.Origin || checkConsistency(older.Size, older.Root, newer.Size, newer.Root, proof) != nil {
		f.ok(failed("consistency", errors.New("two checkpoints are not shown to be of one history"), older.Note, newer.Note))
	}
	f.current, f.largest = found, newer
}

func (f *evidenceFile) question() search {
	f.nextLine()
	version := f.number("scribe_evidence")
	if proves := f.fields["proves"]; version == 2 && (proves == `"query"` || proves == `"entry"`) {
		const detail = "this is a signed result or the file of one value, which this package does not verify; hint: `scribe verify FILE` does"
		f.ok(&NeedsNewerVersion{failure: &VerificationFailed{Step: "evidence", Detail: detail}})
	}
	if version > 1 {
		f.ok(newer("evidence", "the file says that it is of a later format, and is not verified", nil))
	}
	proves := f.text("proves")
	f.need(version == 1 && slices.Contains([]string{"find", "list", "history"}, proves), "evidence", "this is no evidence file")
	f.need(proves == "find", "question", "the file is not about a search")
	defer f.endLine()
	return search{f.text("prefix"), f.text("field"), f.text("value"), f.flag("all"), f.number("from_ms"), f.number("until_ms")}
}

// signed is for the proofs of the file: each has the checkpoint that was verified last.
func (f *evidenceFile) signed(*Checkpoint) error { return nil }

// state verifies that the line shows a state entry at this index.
func (f *evidenceFile) state(index uint64) {
	text := f.proof("state")
	f.endLine()
	if version, _, err := verifyReceipt(text, f.signed); f.ok(err) {
		f.need((version.subtype == 4 || version.subtype == 9) && version.Index == index, "evidence", "it is not the state entry that follows directly")
	}
}

// latest returns the latest version of the key that the answer names. The next entry must have this key.
func (f *evidenceFile) latest(at uint64) *Version {
	f.next()
	text := f.proof("latest")
	f.endLine()
	found, err := verifyAnswer(text, f.signed, question{claim: claimLatest, anyKey: true}, &at, false)
	if !f.ok(err) || !f.need(found.latest != nil && found.latest.opening == nil, "evidence", "the answer must name a version, and be redacted") {
		return nil
	}
	return found.latest
}

// entry returns the result that a match is, or nil if a later version replaced it, or if it is erased.
func (f *evidenceFile) entry(asked search, timeField, place string, latest *Version) *Match {
	f.next()
	var text, erasure string
	if f.has("erased") {
		text, erasure = f.proof("erased"), f.proof("erasure")
		f.endLine()
	} else {
		text = f.proof("entry")
	}
	value, hasValue := []byte(nil), len(f.fields) > 0
	if f.has("value") {
		value = []byte(f.text("value"))
	} else if hasValue {
		value = f.base64("value_base64")
	}
	f.endLine()
	version, _, err := verifyReceipt(text, f.signed)
	if !f.ok(err) {
		return nil
	}
	isNamed := bigEndian(version.Index) == place[24:] && version.Kind == KindPut && asked.covers(version.Key) &&
		(latest == nil || latest.Key == version.Key && latest.Index >= version.Index)
	f.need(isNamed, "evidence", "an entry is not the next one that the page names: a line is missing, repeated or moved")
	isReplaced := latest != nil && latest.Index > version.Index
	if erasure != "" {
		f.need(!isReplaced && version.opening == nil, "evidence", "an erased version is redacted, and stands for a result")
		if order, _, err := verifyReceipt(erasure, f.signed); f.ok(err) {
			found, err := order.asErasure()
			f.need(err == nil && found.Covers(version.Key, version.Index), "evidence", "a value is missing, and the erasure does not cover it")
		}
		f.erased++
		return nil
	}
	if isReplaced {
		f.need(!hasValue && version.opening == nil, "evidence", "a replaced version must be redacted")
		f.replaced++
		return nil
	}
	entry, err := version.Open(value)
	if !f.need(hasValue, "value", "the line has no value") || !f.ok(err) {
		return nil
	}
	eventMs, matches := asked.eventMs(entry, timeField)
	isRecorded := bigEndian(eventMs)+shortHash("scribe/blind/v1\n"+string(version.opening.salt)) == place[:24]
	f.need(matches && isRecorded, "evidence", "a value does not give the record that the index has")
	return &Match{*entry, time.UnixMilli(int64(eventMs)).UTC()}
}

// A ProvedSearch is what the evidence file of a search proves.
type ProvedSearch struct {
	// The search that the file answers. Compare it with your search: a file of another search is valid, too.
	Prefix, Field, Value string
	AllVersions          bool
	Since, Until         time.Time

	CompleteMatches
	// Reach is AsOf with the ledger's state entries that follow directly: they change no key.
	Reach uint64

	largest *Checkpoint
}

// VerifyEvidence verifies the evidence file of a search without a network. The results have the file's order.
func (t *Trust) VerifyEvidence(evidence []byte) (*ProvedSearch, error) {
	return verifyEvidence(evidence, t.check, nil)
}

// verifyEvidence verifies a whole file, and that it is about `asked` unless that is nil.
func verifyEvidence(data []byte, check func(*Checkpoint) error, asked *search) (*ProvedSearch, error) {
	file := &evidenceFile{rest: bytes.TrimPrefix(data, []byte("\ufeff")), check: check}
	named := file.question()
	file.need(asked == nil || *asked == named, "question", "the file is about something else")
	found := &ProvedSearch{Prefix: named.prefix, Field: named.field, Value: named.value, AllVersions: named.all,
		Since: time.UnixMilli(int64(named.fromMs)).UTC(), Until: time.UnixMilli(int64(named.untilMs)).UTC()}
	var reach uint64
	var first *page
	for start := placeOf(named.fromMs); file.err == nil; {
		if file.next(); first != nil && file.has("state") {
			file.state(reach)
			reach++
			continue
		}
		if first != nil && start == placeOf(named.untilMs) {
			break
		}
		text := file.proof("answer")
		file.endLine()
		page, err := verifyPage(text, file.signed, named, start, found.AsOf)
		if !file.ok(err) {
			break
		}
		if first == nil {
			first, reach = page, page.at
			found.TimeField, found.AsOf, found.AsOfTime = page.rule.timeField, page.at, page.time
			found.Unreadable = page.unreadable
		}
		// Under a newer state, a match that was erased since is gone.
		file.erased = max(file.erased, page.erased)
		file.need(page.rule == first.rule, "question", "a page is of another index than the first")
		// A state entry changes no key.
		if page.stateIndex == reach {
			reach++
		}
		for at := 0; at < len(page.places) && file.err == nil; at++ {
			var latest *Version
			if !named.all {
				if latest = file.latest(page.at); latest != nil && latest.TreeSize-1 == reach {
					reach++
				}
			}
			if match := file.entry(named, page.rule.timeField, page.places[at], latest); match != nil {
				found.Results = append(found.Results, match)
			}
		}
		start = page.end
	}
	file.need(file.flag("end"), "evidence", `the last line is {"end":true}`)
	file.endLine()
	if !file.need(len(bytes.Trim(file.rest, "\r\n")) == 0, "evidence", "something follows the last line") {
		return nil, file.err
	}
	found.Evidence, found.Reach, found.largest, found.Erased = data, reach, file.largest, file.erased
	found.Summary = SearchSummary{Replaced: file.replaced, Unreadable: found.Unreadable, Erased: found.Erased}
	found.summarize(named, first)
	return found, nil
}
