package scribe

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"
)

const (
	policyLengthMax  = 256 << 10
	policyMembersMax = 128
	// Begins the detail, because programs build VerificationFailed, and it can gain no field.
	witnessAway = "a witness may be away: "
)

// A Trust says whose signatures count: one ledger key, or a policy that may also ask for cosignatures. It verifies
// receipts without a network. Make one with [ParseTrust].
type Trust struct {
	owners    []owner
	logs      []*verifierKey
	witnesses []*verifierKey
	// The words of each line but for plain comments, from which a signer list makes another policy.
	lines [][]string
	// One checkpoint after another carries the same list.
	followed atomic.Pointer[following]
	// Witnesses and groups by name. A member says whether it holds, given which witnesses cosigned.
	members map[string]member
	quorum  string
	// In the result of a signer list that replaces the policy's nodes: how many it has, and the threshold that the
	// policy had before, which remains. Otherwise 0.
	nodesListed, nodesRequired uint64
}

type member func(cosigned []bool) bool

// ParseTrust reads a ledger's verifier key (one word) or a policy (https://c2sp.org/tlog-policy). The error is a
// [VerificationFailed] with step "trust".
func ParseTrust(text string) (*Trust, error) {
	trust, err := parseTrust(text)
	if err != nil {
		return nil, failed("trust", err)
	}
	return trust, nil
}

func parseTrust(text string) (*Trust, error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("a verifier key or policy is UTF-8")
	}
	if word := strings.TrimSpace(text); !strings.ContainsFunc(word, unicode.IsSpace) {
		key, err := parseKey(word, typeLedger)
		return &Trust{owners: []owner{{key, 0}}, logs: []*verifierKey{key}, lines: [][]string{{"log", word}, {"quorum", "none"}}}, err
	}
	return parsePolicy(text, 0)
}

func parsePolicy(text string, nodesRequired uint64) (*Trust, error) {
	if len(text) > policyLengthMax {
		return nil, fmt.Errorf("a policy has at most %d bytes, found %d", policyLengthMax, len(text))
	}
	policy := &Trust{members: map[string]member{}, nodesRequired: nodesRequired}
	grouped, groups := map[string]bool{}, 0
	for at, line := range strings.Split(text, "\n") {
		if err := policy.readLine(line, grouped, &groups); err != nil {
			return nil, fmt.Errorf("policy line %d: %w", at+1, err)
		}
	}
	if policy.quorum == "" {
		return nil, errors.New("a policy has a quorum line; hint: `quorum none` asks for no cosignatures")
	}
	return policy, nil
}

func (t *Trust) readLine(line string, grouped map[string]bool, groups *int) error {
	if strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		return errors.New("control characters other than tab are not allowed")
	}
	// Other spaces of Unicode belong to names.
	items := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
	isOwner := len(items) > 1 && items[0] == "#" && items[1] == "scribe-owner"
	if len(items) == 0 || strings.HasPrefix(items[0], "#") && !isOwner {
		return nil
	}
	t.lines = append(t.lines, items)
	keyword, items := items[0], items[1:]
	switch {
	case isOwner:
		return t.addOwner(items[1:])
	case keyword == "log" && (len(items) == 1 || len(items) == 2):
		return t.addKey(&t.logs, items[0], typeLedger)
	case keyword == "witness" && (len(items) == 2 || len(items) == 3):
		at := len(t.witnesses)
		if err := t.define(items[0], func(cosigned []bool) bool { return cosigned[at] }); err != nil {
			return err
		}
		return t.addKey(&t.witnesses, items[1], typeCosigner)
	case keyword == "group" && len(items) >= 3:
		*groups++
		if *groups > policyMembersMax {
			return fmt.Errorf("at most %d groups are allowed", policyMembersMax)
		}
		group, err := t.group(items[0], items[1], items[2:], grouped)
		if err != nil {
			return err
		}
		return t.define(items[0], group)
	case keyword == "quorum" && len(items) == 1:
		if t.quorum != "" {
			return errors.New("there must be exactly one quorum line")
		}
		if t.quorum = items[0]; t.quorum != "none" && t.members[t.quorum] == nil {
			return fmt.Errorf("name %q is not defined on an earlier line", t.quorum)
		}
		return nil
	}
	return errors.New("a line is log <key> [<url>], witness <name> <key> [<url>], " +
		"group <name> <k|any|all> <member>..., quorum <name|none> or a comment")
}

func (t *Trust) addKey(keys *[]*verifierKey, text string, kind byte) error {
	key, err := parseKey(text, kind)
	if err != nil {
		return err
	}
	if len(*keys) == policyMembersMax {
		return fmt.Errorf("at most %d logs and witnesses each are allowed", policyMembersMax)
	}
	if slices.ContainsFunc(*keys, func(other *verifierKey) bool { return key.public.Equal(other.public) }) {
		return errors.New("this public key was listed before")
	}
	// A signature line could mean either, and would be checked with both.
	sameName := func(other *verifierKey) bool { return other.id == key.id && other.name == key.name }
	if slices.ContainsFunc(t.logs, sameName) || slices.ContainsFunc(t.witnesses, sameName) {
		return fmt.Errorf("key id %08x of %s belongs to another key on an earlier line", key.id, key.name)
	}
	*keys = append(*keys, key)
	return nil
}

func (t *Trust) define(name string, holds member) error {
	if name == "none" || t.members[name] != nil {
		return fmt.Errorf("name %q is reserved or was defined before", name)
	}
	t.members[name] = holds
	return nil
}

func (t *Trust) group(groupName, threshold string, names []string, grouped map[string]bool) (member, error) {
	need := uint64(len(names))
	switch threshold {
	case "all":
	case "any":
		need = 1
	default:
		number, err := parseDecimal(threshold)
		if err != nil || number < 1 || number > need {
			return nil, fmt.Errorf("a threshold is any, all, or a number from 1 to %d", need)
		}
		need = number
	}
	if groupName == nodeGroup && t.nodesRequired > 0 {
		t.nodesListed, need = uint64(len(names)), max(need, t.nodesRequired)
	}
	var members []member
	for _, name := range names {
		if t.members[name] == nil || grouped[name] {
			return nil, fmt.Errorf("name %q is not defined on an earlier line, or in a group already", name)
		}
		grouped[name] = true
		members = append(members, t.members[name])
	}
	return func(cosigned []bool) bool {
		count := uint64(0)
		for _, holds := range members {
			if holds(cosigned) {
				count++
			}
		}
		return count >= need
	}, nil
}

// checkAsWritten verifies that a ledger of this trust signed the checkpoint and that the quorum cosigned it.
func (t *Trust) checkAsWritten(checkpoint *Checkpoint) error {
	var names []string
	known, signed := false, false
	for _, key := range t.logs {
		names = append(names, key.name)
		isOrigin := key.name == checkpoint.Origin
		// The signature of another ledger's key counts for nothing, but must fit.
		found, err := checkpoint.note.signedBy(key)
		if err != nil {
			return failed("signature", err)
		}
		known = known || isOrigin
		signed = signed || isOrigin && found
	}
	if !known {
		return failed("origin", fmt.Errorf("the checkpoint is of ledger %q, trusted is %q", checkpoint.Origin, strings.Join(names, " ")))
	}
	if !signed {
		return failed("signature", fmt.Errorf("no trusted key of %q signed the checkpoint", checkpoint.Origin))
	}
	cosigned, count := make([]bool, len(t.witnesses)), 0
	for at, key := range t.witnesses {
		found, err := checkpoint.note.signedBy(key)
		if err != nil {
			return failed("signature", err)
		}
		if cosigned[at] = found; found {
			count++
		}
	}
	if holds := t.members[t.quorum]; holds != nil && !holds(cosigned) {
		detail := shown(fmt.Sprintf("quorum %q is not met: %d of %d witnesses cosigned", t.quorum, count, len(cosigned)))
		// Only a list with too few nodes makes a quorum that all cosigners together do not meet.
		if !holds(slices.Repeat([]bool{true}, len(cosigned))) {
			detail = t.tooFewListed()
		}
		if t.hasOutsideWitness() {
			detail = witnessAway + detail
		}
		return &VerificationFailed{Step: "signature", Detail: detail}
	}
	return nil
}

func (t *Trust) hasOutsideWitness() bool {
	return slices.ContainsFunc(t.witnesses, func(key *verifierKey) bool {
		return !slices.ContainsFunc(t.logs, func(log *verifierKey) bool { return strings.HasPrefix(key.name, log.name+"/node/") })
	})
}
