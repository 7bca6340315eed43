package scribe

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	signerListLengthMax = 16 << 10
	nodeGroup           = "node-majority"
)

var signerListText = regexp.MustCompile(
	`^scribe-ledger/signers/v1\norigin (.*)\nserial (.*)\nlog (.*)\n((?:node \d+ \S+\n){1,64})(?:recovered (\d+) (\d+)\n)?$`)

// An owner is a key whose signer lists count, from a serial on.
type owner struct {
	key    *verifierKey
	lowest uint64
}

// A signerList is a note in which a ledger's owner names the keys that sign it now. Its zero value stands for no list.
type signerList struct {
	serial uint64
	// The serial and the tree size of the latest recovery.
	recovered, recoveredSize uint64
	// The log line and the witness lines of a policy with its keys.
	log   []string
	nodes [][]string
	note  *note
}

// following is a list as a checkpoint carries it, and the trust that results. That is nil if the list does not count.
type following struct {
	origin string
	line   []byte
	list   signerList
	trust  *Trust
}

func (t *Trust) addOwner(items []string) error {
	if len(items) != 2 || len(t.owners) == policyMembersMax {
		return fmt.Errorf("at most %d lines are # scribe-owner <verifier key> <lowest serial>", policyMembersMax)
	}
	key, keyErr := parseKey(items[0], typeLedger)
	lowest, err := parseDecimal(items[1])
	t.owners = append(t.owners, owner{key, lowest})
	return errors.Join(keyErr, err)
}

// parseSignerList reads a list of this origin. No signature is checked.
func parseSignerList(line []byte, origin string) (list signerList, ok bool) {
	if len(line) > signerListLengthMax || !utf8.Valid(line) {
		return list, false
	}
	note, err := parseNote(string(line))
	if err != nil || len(note.signatures) > 4 || slices.ContainsFunc(note.signatures, func(s signature) bool { return s.name != origin }) {
		return list, false
	}
	found := signerListText.FindStringSubmatch(note.text)
	if found == nil || found[1] != origin {
		return list, false
	}
	ok = true
	number := func(text string) uint64 {
		number, err := parseDecimal(text)
		ok = ok && err == nil
		return number
	}
	publicKeys := map[string]bool{}
	keyText := func(name, encoded string, kind byte) string {
		raw, _ := decodeBase64(encoded)
		sum := sha256.Sum256(append([]byte(name+"\n"), raw...))
		text := fmt.Sprintf("%s+%x+%s", name, sum[:4], encoded)
		key, err := parseKey(text, kind)
		if ok = ok && err == nil && !publicKeys[string(key.public)]; ok {
			publicKeys[string(key.public)] = true
		}
		return text
	}
	list = signerList{serial: number(found[2]), log: []string{"log", keyText(origin, found[3], typeLedger)}, note: note}
	previous := uint64(0)
	for node := range slices.Chunk(strings.Fields(found[4]), 3) {
		if len(node) < 3 {
			return list, false
		}
		id := number(node[1])
		ok = ok && (list.nodes == nil || id > previous)
		list.nodes = append(list.nodes, []string{"witness", "node-" + node[1], keyText(origin+"/node/"+node[1], node[2], typeCosigner)})
		previous = id
	}
	if found[5] != "" {
		list.recovered, list.recoveredSize = number(found[5]), number(found[6])
		ok = ok && list.recovered > 0
	}
	return list, ok && list.serial > 0 && list.recovered <= list.serial
}

// carried returns what the checkpoint's lines for a list contain.
func carried(checkpoint *Checkpoint) (lines [][]byte) {
	for _, line := range checkpoint.note.signatures {
		if line.id == 0 && line.name == checkpoint.Origin+"/signers" {
			lines = append(lines, line.bytes)
		}
	}
	return lines
}

// check verifies a checkpoint with the keys of its signer list if an owner has signed that, or else with those of the trust.
func (t *Trust) check(checkpoint *Checkpoint) error {
	_, err := t.evaluate(checkpoint)
	return err
}

// evaluate is check, and returns the list whose keys have signed.
func (t *Trust) evaluate(checkpoint *Checkpoint) (signerList, error) {
	lines := carried(checkpoint)
	if lines == nil || !slices.ContainsFunc(t.owners, func(o owner) bool { return o.key.name == checkpoint.Origin }) {
		return signerList{}, t.checkAsWritten(checkpoint)
	}
	if len(lines) > 1 {
		return signerList{}, failed("signature", errors.New("the checkpoint carries more than one signer list"))
	}
	listed := t.followed.Load()
	if listed == nil || listed.origin != checkpoint.Origin || !bytes.Equal(listed.line, lines[0]) {
		listed = t.follow(lines[0], checkpoint.Origin)
		t.followed.Store(listed)
	}
	if listed.trust == nil {
		return signerList{}, t.checkAsWritten(checkpoint)
	}
	err := listed.trust.checkAsWritten(checkpoint)
	if err == nil {
		return listed.list, nil
	}
	if t.checkAsWritten(checkpoint) == nil {
		return signerList{}, nil
	}
	// The list names today's signers, so its error says what is missing.
	return signerList{}, err
}

// follow applies a list that an owner vouches for. Anyone can add a line to a note, so other lists are ignored.
func (t *Trust) follow(line []byte, origin string) *following {
	list, ok := parseSignerList(line, origin)
	listed := &following{origin: origin, line: line, list: list}
	vouches := func(o owner) bool {
		signed, _ := list.note.signedBy(o.key)
		return signed && list.serial >= o.lowest
	}
	if ok && slices.ContainsFunc(t.owners, vouches) {
		var text strings.Builder
		lines, nodesRequired := t.linesWith(list, origin)
		for _, words := range lines {
			text.WriteString(strings.Join(words, " ") + "\n")
		}
		if trust, err := parsePolicy(text.String(), nodesRequired); err == nil {
			listed.trust = trust
		}
	}
	return listed
}

// linesWith returns the lines of this policy with the listed keys, or nil if they make no policy. It also returns the
// threshold of the nodes that they replace, or 0.
func (t *Trust) linesWith(list signerList, origin string) (lines [][]string, nodesRequired uint64) {
	lines = slices.DeleteFunc(slices.Clone(t.lines), func(words []string) bool {
		return words[0] == "log" && strings.HasPrefix(words[1], origin+"+")
	})
	if len(lines) == len(t.lines) {
		return nil, 0
	}
	lines = append(lines, list.log)
	at := slices.IndexFunc(lines, func(words []string) bool { return words[0] == "group" && words[1] == nodeGroup })
	if at < 0 {
		return lines, 0
	}
	former := lines[at][3:]
	isFormerNode := func(words []string) bool {
		if words[0] != "witness" || !slices.Contains(former, words[1]) {
			return false
		}
		name, _, _ := strings.Cut(words[2], "+")
		id, isOfOrigin := strings.CutPrefix(name, origin+"/node/")
		_, err := parseDecimal(id)
		return isOfOrigin && err == nil
	}
	changed := slices.Clone(lines)
	changed[at] = []string{"group", nodeGroup, strconv.Itoa(len(list.nodes)/2 + 1)}
	for _, node := range list.nodes {
		changed[at] = append(changed[at], node[1])
	}
	changed = slices.DeleteFunc(changed, isFormerNode)
	// A group that its user has changed stays as it is, so that no list drops a witness.
	if lines[at][2] != strconv.Itoa(len(former)/2+1) || len(lines)-len(changed) != len(former) {
		return lines, 0
	}
	if slices.Contains(former, t.quorum) {
		return nil, 0
	}
	return slices.Concat(list.nodes, changed), uint64(len(former)/2 + 1)
}

func (t *Trust) tooFewListed() string {
	nodes := "nodes"
	if t.nodesListed == 1 {
		nodes = "node"
	}
	return fmt.Sprintf("the owner's list names %d %s, and your policy requires %d; "+
		"hint: ask again once the cluster has grown and its owner has signed", t.nodesListed, nodes, t.nodesRequired)
}

// signersOf returns the list under which a checkpoint is accepted. A pin has none if its keys count no longer.
func (t *Trust) signersOf(checkpoint *Checkpoint) (list signerList) {
	if carried(checkpoint) != nil {
		list, _ = t.evaluate(checkpoint)
	}
	return list
}

// expectSuccessor checks that a larger checkpoint may replace the pin: former signers may show older trees, but no newer one.
func (t *Trust) expectSuccessor(pinned, found *Checkpoint) error {
	before := t.signersOf(pinned).serial
	if before == 0 {
		return nil
	}
	if now := t.signersOf(found).serial; now < before {
		err := fmt.Errorf("the checkpoint is signed under the signer list %d, but an earlier one under the later list %d", now, before)
		return failed("signature", err, pinned.Note, found.Note)
	}
	return nil
}
