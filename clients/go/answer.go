package scribe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

const provedLengthMax = 2 << 20

// Latest says which version of a key is the latest, proved as of a number of entries. Newer entries are not considered.
type Latest struct {
	// AsOf is the number of entries that it speaks of.
	AsOf uint64
	// Entry is nil if the key has no value: it never had one, or was deleted.
	Entry *Entry
	// Deleted is the entry that deleted the key, if one did.
	Deleted *Version
	// Answer proves the same to anyone, offline: `scribe verify` checks it.
	Answer string
}

// Keys are all keys with a value below a prefix, in byte order, proved complete as of a number of entries.
type Keys struct {
	AsOf uint64
	Keys []string
	// Answers prove the same to anyone, offline: `scribe verify` checks each. A long list has several.
	Answers []string
}

// Latest returns the latest version of a key, or that it has no value, with proof. Of the options, it takes [At].
// Without it the node chooses the number of entries, but not below what this client has verified or written.
func (l *Ledger) Latest(ctx context.Context, key string, options ...ReadOption) (*Latest, error) {
	at, err := sizeOf(options)
	if err != nil {
		return nil, err
	}
	found, text, err := l.answer(ctx, question{claim: claimLatest, key: key}, at)
	if err != nil {
		return nil, err
	}
	result := &Latest{AsOf: found.at, Answer: text}
	switch {
	case found.latest == nil:
	case found.latest.Kind == KindPut:
		value, err := l.value(ctx, found.latest, false)
		if err != nil {
			return nil, err
		}
		if result.Entry, err = found.latest.Open(value); err != nil {
			return nil, err
		}
	default:
		result.Deleted = found.latest
	}
	return result, nil
}

// endOf is the first key behind all that begin so, or empty if there is none.
func endOf(prefix string) string {
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return string(end)
}

// Keys returns all keys that begin with this prefix and have a value, with proof that none is missing. Of the options, it
// takes [At].
func (l *Ledger) Keys(ctx context.Context, prefix string, options ...ReadOption) (*Keys, error) {
	at, err := sizeOf(options)
	if err != nil {
		return nil, err
	}
	result, next := &Keys{}, question{claim: claimList, key: prefix, end: endOf(prefix)}
	for {
		found, text, err := l.answer(ctx, next, at)
		if err != nil {
			return nil, err
		}
		// One page inside a transaction and one before it would leave out its keys.
		if len(result.Answers) > 0 && found.at != result.AsOf {
			return nil, failed("question", fmt.Errorf("a page is as of %d entries, the first as of %d", found.at, result.AsOf), text)
		}
		result.Answers = append(result.Answers, text)
		for _, version := range found.versions {
			if version.kind == KindPut {
				result.Keys = append(result.Keys, version.key)
			}
		}
		if result.AsOf = found.at; found.end == next.end {
			return result, nil
		}
		// All pages speak of the same entries.
		next.key, at = found.end, &found.at
	}
}

// Versions are the indexes of all versions of a key, newest first, proved complete as of a number of entries.
type Versions struct {
	AsOf    uint64
	Indexes []uint64
	// Answers prove the same to anyone, offline: `scribe verify` checks each. A long history has several.
	Answers []string
}

// Versions returns the versions of a key, with proof that none is missing. Of the options, it takes [At].
func (l *Ledger) Versions(ctx context.Context, key string, options ...ReadOption) (*Versions, error) {
	at, err := sizeOf(options)
	if err != nil {
		return nil, err
	}
	for result := (&Versions{}); ; {
		found, text, err := l.answer(ctx, question{claim: claimHistory, key: key}, at)
		if err != nil {
			return nil, err
		}
		if result.Answers == nil {
			result.AsOf, at = found.at, &found.at
		}
		// A page may end inside a transaction: no answer speaks of that transaction's first entries.
		for end := *at; end > found.at; end-- {
			leaf, err := l.leaf(ctx, end-1)
			if err != nil {
				return nil, err
			}
			if version, later, err := parseLeaf(leaf); err == nil && later == nil && version.Key == key {
				result.Indexes = append(result.Indexes, end-1)
			}
		}
		for _, version := range slices.Backward(found.versions) {
			result.Indexes = append(result.Indexes, version.index)
		}
		if result.Answers, at = append(result.Answers, text), &found.since; found.since == 0 {
			return result, nil
		}
	}
}

// sizeOf returns the size that [At] asks for, or nil.
func sizeOf(options []ReadOption) (*uint64, error) {
	wanted := &reading{}
	for _, option := range options {
		option(wanted)
	}
	if wanted.at == "" && wanted.index == "" {
		return nil, nil
	}
	size, err := strconv.ParseUint(wanted.at, 10, 64)
	if err != nil || wanted.index != "" {
		return nil, invalid("an answer is asked for as of a number of entries, with At")
	}
	return &size, nil
}

// Claim says what an answer proves.
type Claim uint64

const (
	// ClaimLatest is the latest version of a key, or that it has none.
	ClaimLatest Claim = 1 + iota
	// ClaimHistory is all versions of a key from an index on.
	ClaimHistory
	// ClaimList is the latest version of each key of a range.
	ClaimList
)

// A Question is what an answer speaks of.
type Question struct {
	Claim Claim
	// Key is the first possible key of a list.
	Key string
	// End is the first key behind a list, or empty for all.
	End string
	// Since is the first index of a history.
	Since uint64
}

// NamedVersion is a version that an answer names. Its entry is not proved.
type NamedVersion struct {
	Key   string
	Index uint64
	Kind  Kind
}

// VerifyAnswer verifies an answer offline: that it is the one to this question, as of the first `at` entries, and complete.
func (t *Trust) VerifyAnswer(text string, asked Question, at uint64) ([]NamedVersion, error) {
	plain := question{claim: uint64(asked.Claim), since: asked.Since, key: asked.Key, end: asked.End}
	found, err := verifyAnswer(restore(text), t.check, plain, &at, false)
	if err != nil {
		return nil, err
	}
	versions := make([]NamedVersion, len(found.versions))
	for at, version := range found.versions {
		versions[at] = NamedVersion{version.key, version.index, version.kind}
	}
	return versions, nil
}

func (l *Ledger) answer(ctx context.Context, asked question, at *uint64) (*answer, string, error) {
	call := newCall(http.MethodGet, "/v1/answer")
	if asked.claim == claimList {
		call.query.Set("proves", "list")
		call.query.Set("start", asked.key)
		if asked.end != "" {
			call.query.Set("end", asked.end)
		}
	} else {
		call.query.Set("proves", "latest")
		if asked.claim == claimHistory {
			call.query.Set("proves", "history")
		}
		call.query.Set("key", asked.key)
	}
	if at != nil {
		call.query.Set("at", strconv.FormatUint(*at, 10))
	}
	known := l.client.known.Load()
	body, header, err := l.client.send(ctx, call, "", provedLengthMax)
	if err != nil {
		return nil, "", err
	}
	// A size inside a transaction sees none of it: the node then answers as of the transaction's beginning.
	text, size := string(body), at
	if told, err := strconv.ParseUint(header.Get("Scribe-Tree-Size"), 10, 64); err == nil && at != nil && told < *at {
		size = &told
	}
	found, err := verifyAnswer(text, l.checkSigned, asked, size, true)
	if err == nil {
		err = l.accept(ctx, found.checkpoint, known, nil)
	}
	if err == nil && at != nil && found.at < *at {
		err = l.checkInside(ctx, found.at, *at, text)
	}
	if err != nil {
		return nil, "", err
	}
	// The state entry itself may follow what it covers.
	isFresh := found.at >= known || found.at+1 == known && found.checkpoint.Size == known
	if at == nil && !isFresh {
		return nil, "", failed("stale", fmt.Errorf("the answer is as of %d entries, and the ledger has %d or more", found.at, known), text)
	}
	return found, text, nil
}

// checkInside proves that a transaction begins at index `first`, and that the size `at` cuts it.
func (l *Ledger) checkInside(ctx context.Context, first, at uint64, text string) error {
	if _, err := l.Checkpoint(ctx); err != nil {
		return err
	}
	leaf, err := l.leaf(ctx, first)
	if err != nil {
		return err
	}
	if version, later, err := parseLeaf(leaf); err != nil || later != nil || version.position != 0 || first+version.length <= at {
		return failed("question", fmt.Errorf("the answer is as of %d entries, asked for were %d", first, at), text)
	}
	return nil
}

const claimLatest, claimHistory, claimList = uint64(ClaimLatest), uint64(ClaimHistory), uint64(ClaimList)

// A question is what an answer speaks of. The end is the first key behind a list, or empty for all.
type question struct {
	claim, since, subtype uint64
	key, end              string
	// The answer may be about any key.
	anyKey bool
}

// A record says where a leaf stands when the ledger is sorted by key, and its kind.
type record struct {
	subtype uint64
	key     string
	index   uint64
	kind    Kind
	hash    hash
	place   uint64
}

func compareRecords(a, b record) int {
	return cmp.Or(cmp.Compare(a.subtype, b.subtype), strings.Compare(a.key, b.key), cmp.Compare(a.index, b.index))
}

type answer struct {
	// The number of entries that it speaks of.
	at uint64
	// Where a history begins.
	since uint64
	// Where a list ends.
	end        string
	versions   []record
	latest     *Version
	checkpoint *Checkpoint
}

// verifyAnswer verifies in the order of docs/format-proof.md. The answer must be as of size `at`, or else of all that its state
// covers. A list may end earlier than asked, and a history begin later, if `early`.
func verifyAnswer(text string, check func(*Checkpoint) error, asked question, at *uint64, early bool) (*answer, error) {
	malformed := func(reason string) error { return failed("receipt", errors.New(reason), text) }
	if err := checkVersion(text); err != nil {
		return nil, err
	}
	lines := strings.SplitN(text, "\n", 3)
	if len(text) > provedLengthMax || len(lines) < 3 || !strings.HasPrefix(lines[1], "extra ") {
		return nil, malformed("this is no answer")
	}
	extra, err := decodeBase64(lines[1][len("extra "):])
	input := &reader{rest: extra}
	if err != nil || input.number(1) != 2 {
		return nil, malformed("this is no answer: it may be a receipt")
	}
	leaf := input.sized(2)
	found := question{claim: input.number(1), since: input.number(8)}
	size := input.number(8)
	found.subtype, found.key = input.number(2), string(input.sized(2))
	if found.claim == claimList {
		found.end = string(input.sized(2))
	}
	if input.short || found.claim < claimLatest || found.claim > claimList || found.since > size ||
		found.claim != claimHistory && found.since != 0 || found.end != "" && found.end <= found.key {
		return nil, malformed("the answer has no possible question")
	}
	same := found
	if same.anyKey = asked.anyKey; asked.anyKey {
		same.key = asked.key
	}
	if early && found.end != "" && (asked.end == "" || found.end < asked.end) {
		same.end = asked.end
	}
	if early && asked.since < found.since && found.since < size {
		same.since = asked.since
	}
	if same != asked {
		return nil, failed("question", errors.New("the answer is about something else"), text)
	}

	receipt := strings.Join([]string{lines[0], "extra " + receiptExtra(leaf, nil), lines[2]}, "\n")
	state, checkpoint, err := verifyReceipt(receipt, check)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(leaf[1:4], []byte{3, 0, 4}) || state.Index+1 != checkpoint.Size {
		return nil, failed("state", errors.New("the checkpoint does not end with a state"), text)
	}
	body := bodyOf(leaf)
	version, covered := body.number(1), body.number(8)
	if version > 1 {
		return nil, newer("state", "the state is in the ledger, but of a later format", nil, text)
	}
	if version != 1 || covered == 0 || covered > state.Index || len(body.rest) != sha256.Size*(len(cutsOf(covered))-1) {
		return nil, failed("state", errors.New("the state is malformed"), text)
	}
	if size > covered || at == nil && size != covered || at != nil && size != *at {
		return nil, failed("question", fmt.Errorf("the answer is as of %d entries", size), text)
	}

	result := &answer{at: size, since: found.since, end: found.end, checkpoint: checkpoint}
	cuts, seen := cutsOf(covered), map[string]bool{}
	for run := len(cuts) - 2; run >= 0 && result.latest == nil; run-- {
		start, end := cuts[run], cuts[run+1]
		if start >= size || end <= found.since {
			continue
		}
		records, err := shownRecords(input, start, end, hash(body.rest[run*sha256.Size:][:sha256.Size]), found, size)
		if err != nil {
			return nil, failed("complete", fmt.Errorf("entries %d to %d: %w", start, end, err), text)
		}
		for _, one := range slices.Backward(records) {
			// Of several versions the newest comes first, and counts, but in a history.
			if found.claim == claimHistory || !seen[one.key] {
				result.versions = append(result.versions, one)
			}
			seen[one.key] = true
		}
		if found.claim == claimLatest && len(result.versions) > 0 {
			if result.latest, err = readVersion(input, result.versions[0], checkpoint); err != nil {
				return nil, err
			}
		}
	}
	if input.end() != nil {
		return nil, malformed("the answer is cut short, or something follows it")
	}
	slices.SortFunc(result.versions, compareRecords)
	return result, nil
}

// bodyOf reads the body of a leaf that was parsed before.
func bodyOf(leaf []byte) *reader {
	fields := &reader{rest: leaf[56:]}
	fields.sized(2)
	fields.sized(1)
	return &reader{rest: fields.sized(2)}
}

// cutsOf returns where the runs of a state begin and end.
func cutsOf(covered uint64) []uint64 {
	cuts := []uint64{0, covered}
	for power := 12; power <= 60; power += 3 {
		if width := uint64(1) << power; covered > width/4 {
			cuts = append(cuts, (covered-width/4)/width*width)
		}
	}
	slices.Sort(cuts)
	return slices.Compact(cuts)
}

// readShown returns the records that an answer shows of a run with `length` records. They ascend, belong to the run, and
// lead to its root hash.
func readShown(input *reader, start, end, length uint64, root hash) ([]record, error) {
	var stretches [][2]uint64
	for range input.number(2) {
		first, count := input.number(8), input.number(4)
		if count == 0 || first >= length || count > length-first {
			return nil, errors.New("a place is outside")
		}
		if last := len(stretches) - 1; last >= 0 && first <= stretches[last][1] {
			return nil, errors.New("the places are not in order")
		}
		stretches = append(stretches, [2]uint64{first, first + count})
	}
	var shown []record
	for _, stretch := range stretches {
		for place := stretch[0]; place < stretch[1]; place++ {
			one, err := readRecord(input)
			switch {
			case err != nil:
				return nil, err
			case one.index < start || one.index >= end:
				return nil, errors.New("an entry is not of this run")
			case len(shown) > 0 && compareRecords(shown[len(shown)-1], one) >= 0:
				return nil, errors.New("the records are not in order")
			}
			one.place = place
			shown = append(shown, one)
		}
	}
	if shownRoot(0, length, shown, input) != root || input.short {
		return nil, errors.New("the records do not lead to the root hash that the state names")
	}
	return shown, nil
}

// shownRecords returns the records of a run that answer the question. None of them can have been left out.
func shownRecords(input *reader, start, end uint64, root hash, asked question, size uint64) ([]record, error) {
	length := end - start
	shown, err := readShown(input, start, end, length, root)
	if err != nil {
		return nil, err
	}
	first, behind := record{subtype: asked.subtype, key: asked.key}, record{subtype: asked.subtype, key: asked.key, index: size}
	switch {
	case asked.claim == claimLatest:
		first.index = size
	case asked.claim == claimHistory:
		first.index = asked.since
	case asked.end == "":
		behind = record{subtype: asked.subtype + 1}
	default:
		behind = record{subtype: asked.subtype, key: asked.end}
	}
	low, _ := slices.BinarySearchFunc(shown, first, compareRecords)
	high, _ := slices.BinarySearchFunc(shown, behind, compareRecords)
	switch {
	case len(shown) == 0 || low > 1 || len(shown)-high > 1:
		return nil, errors.New("other neighbours are shown than needed")
	case low == 0 && shown[0].place != 0:
		return nil, errors.New("a record before the first one is missing")
	case high == len(shown) && shown[high-1].place != length-1:
		return nil, errors.New("a record behind the last one is missing")
	}
	for at := range len(shown) - 1 {
		one, two := shown[at], shown[at+1]
		// Between two versions of a key, a list may leave out those that cannot be the latest.
		maySkip := asked.claim == claimList && at >= low && at+1 < high && one.key == two.key && (one.index < size) == (two.index < size)
		if one.place+1 != two.place && !maySkip {
			return nil, errors.New("a record in between is missing")
		}
	}
	chosen := shown[low:high]
	if asked.claim == claimLatest {
		chosen = shown[:low]
	}
	return slices.DeleteFunc(slices.Clone(chosen), func(one record) bool {
		return one.index >= size || asked.claim != claimList && (one.subtype != asked.subtype || one.key != asked.key)
	}), nil
}

func readRecord(input *reader) (record, error) {
	before := input.rest
	version := input.number(1)
	one := record{subtype: input.number(2), key: string(input.sized(2)), index: input.number(8)}
	kind := input.number(1)
	if input.short || version != 2 || kind < 1 || kind > 3 || (kind == 3) != (one.subtype != 0) {
		return one, errors.New("a record is malformed")
	}
	one.kind = []Kind{KindPut, KindDelete, KindSystem}[kind-1]
	one.hash = leafHash(before[:len(before)-len(input.rest)])
	return one, nil
}

// shownRoot is the root hash over places of a run: shown records are hashed, the hashes beside them are read.
func shownRoot(low, high uint64, shown []record, input *reader) (root hash) {
	if len(shown) == 0 {
		copy(root[:], input.take(sha256.Size))
		return root
	}
	if high-low == 1 {
		return shown[0].hash
	}
	middle := low + 1<<(bits.Len64(high-low-1)-1)
	at, _ := slices.BinarySearchFunc(shown, middle, func(one record, place uint64) int { return cmp.Compare(one.place, place) })
	left := shownRoot(low, middle, shown[:at], input)
	return nodeHash(left, shownRoot(middle, high, shown[at:], input))
}

// readVersion verifies the entry that the state names, as a receipt under the same checkpoint.
func readVersion(input *reader, named record, checkpoint *Checkpoint) (*Version, error) {
	leaf := input.sized(2)
	var path strings.Builder
	for range input.number(1) {
		path.WriteString(base64.StdEncoding.EncodeToString(input.take(sha256.Size)) + "\n")
	}
	opening := input.take(len(input.rest))
	if input.short {
		return nil, failed("receipt", errors.New("the answer is cut short"))
	}
	receipt := fmt.Sprintf("c2sp.org/tlog-proof@v1\nextra %s\nindex %d\n%s\n%s", receiptExtra(leaf, opening), named.index, path.String(), checkpoint.Note)
	// The checkpoint was accepted with the state.
	version, _, err := verifyReceipt(receipt, func(*Checkpoint) error { return nil })
	if err == nil && (version.Key != named.key || version.Kind != named.kind) {
		err = version.failed("version", errors.New("the proved entry has another key or kind than the state says"))
	}
	return version, err
}

// receiptExtra is the extra data of a receipt.
func receiptExtra(leaf, opening []byte) string {
	extra := binary.BigEndian.AppendUint16([]byte{1}, uint16(len(leaf)))
	return base64.StdEncoding.EncodeToString(slices.Concat(extra, leaf, opening))
}
