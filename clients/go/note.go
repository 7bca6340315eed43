package scribe

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

const (
	typeLedger   = 0x01 // signs the text of a note
	typeCosigner = 0x04 // signs the text with a time: nodes and witnesses

	noteLengthMax = 128 << 10
	signaturesMax = 128
)

type hash = [sha256.Size]byte

// A verifierKey is a public key with its name: <name>+<key id>+<base64 of type and public key>.
type verifierKey struct {
	name   string
	id     uint32
	kind   byte
	public ed25519.PublicKey
}

func parseKey(text string, kind byte) (*verifierKey, error) {
	name, rest, _ := strings.Cut(text, "+")
	id, encoded, found := strings.Cut(rest, "+")
	raw, err := decodeBase64(encoded)
	if !found || err != nil || len(raw) != 1+ed25519.PublicKeySize {
		return nil, fmt.Errorf("a verifier key must be <name>+<8 hex digits>+<base64 of type and 32 bytes>, found %q", text)
	}
	if !isKeyName(name) {
		return nil, errors.New("a key name must be 1 to 1024 bytes without spaces, control characters or +")
	}
	if raw[0] != kind {
		return nil, fmt.Errorf("the key of %s has type %02x, type %02x is needed here", name, raw[0], kind)
	}
	sum := sha256.Sum256(append([]byte(name+"\n"), raw...))
	if id != hex.EncodeToString(sum[:4]) {
		return nil, fmt.Errorf("key id %s does not belong to the key, which has %x", id, sum[:4])
	}
	if !isPublicKey(raw[1:]) {
		return nil, fmt.Errorf("the key of %s is not a usable Ed25519 public key", name)
	}
	return &verifierKey{name, binary.BigEndian.Uint32(sum[:4]), kind, raw[1:]}, nil
}

func isKeyName(name string) bool {
	forbidden := func(r rune) bool { return r == '+' || unicode.IsSpace(r) || unicode.IsControl(r) }
	return name != "" && len(name) <= 1024 && !strings.ContainsFunc(name, forbidden)
}

// check verifies a signature. crypto/ed25519 checks that its second half is below the group order, but takes points of
// small order, with which one signature fits many messages.
func (k *verifierKey) check(message string, signature []byte) bool {
	return len(signature) == ed25519.SignatureSize && !isSmallOrder(signature[:32]) &&
		ed25519.Verify(k.public, []byte(message), signature)
}

var (
	one   = big.NewInt(1)
	prime = new(big.Int).Sub(new(big.Int).Lsh(one, 255), big.NewInt(19))
	// The d of the curve -x² + y² = 1 + d x² y².
	curveD = new(big.Int).Mod(new(big.Int).Mul(big.NewInt(-121665), new(big.Int).ModInverse(big.NewInt(121666), prime)), prime)
)

// yOf returns the y of an encoded point: little-endian, below the bit for the sign of x.
func yOf(point []byte) *big.Int {
	bytes := make([]byte, 32)
	for i, b := range point {
		bytes[31-i] = b
	}
	bytes[0] &= 0x7f
	return new(big.Int).SetBytes(bytes)
}

// isSmallOrder reports whether 8 times the point is the neutral element. Such points are those with
// y (y² - 1) (d y⁴ + 2 y² - 1) = 0.
func isSmallOrder(point []byte) bool {
	y := yOf(point)
	y2 := new(big.Int).Mul(y, y)
	product := new(big.Int).Mul(y2, y2)
	product.Mul(product, curveD).Add(product, y2).Add(product, y2).Sub(product, one)
	product.Mul(product, y).Mul(product, y2.Sub(y2, one))
	return product.Mod(product, prime).Sign() == 0
}

// isPublicKey reports whether the bytes are the one encoding of a point of the curve that is not of small order.
func isPublicKey(point []byte) bool {
	y := yOf(point)
	y2 := new(big.Int).Mul(y, y)
	// x² = (y² - 1) / (d y² + 1) must be a square, and so must the product of both.
	below := new(big.Int).Mul(curveD, y2)
	square := y2.Sub(y2, one)
	square.Mul(square, below.Add(below, one)).Mod(square, prime)
	return y.Cmp(prime) < 0 && !isSmallOrder(point) && big.Jacobi(square, prime) == 1
}

// A note is a text with signatures. Nothing in it is proved before a trusted key is found under it.
type note struct {
	text       string
	signatures []signature
}

type signature struct {
	name  string
	id    uint32
	bytes []byte
}

func parseNote(text string) (*note, error) {
	if len(text) > noteLengthMax {
		return nil, fmt.Errorf("a note has at most %d bytes, found %d", noteLengthMax, len(text))
	}
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' && r != '\n' }) {
		return nil, errors.New("a note has no control characters other than newline")
	}
	end := strings.LastIndex(text, "\n\n")
	if end < 0 || !strings.HasSuffix(text[end+2:], "\n") {
		return nil, errors.New("a note ends in an empty line and signature lines")
	}
	lines := strings.Split(text[end+2:len(text)-1], "\n")
	if len(lines) > signaturesMax {
		return nil, fmt.Errorf("a note has at most %d signatures", signaturesMax)
	}
	parsed := &note{text: text[:end+1]}
	for _, line := range lines {
		rest, isSignature := strings.CutPrefix(line, "\u2014 ")
		name, encoded, _ := strings.Cut(rest, " ")
		raw, err := decodeBase64(encoded)
		if !isSignature || !isKeyName(name) || err != nil || len(raw) <= 4 {
			return nil, errors.New("a signature line is an em dash, a key name and base64, one space apart")
		}
		parsed.signatures = append(parsed.signatures, signature{name, binary.BigEndian.Uint32(raw), raw[4:]})
	}
	return parsed, nil
}

// signedBy reports whether the key signed the note. All signatures that name the key must fit.
func (n *note) signedBy(key *verifierKey) (bool, error) {
	found := false
	for _, signature := range n.signatures {
		if signature.id != key.id || signature.name != key.name {
			continue
		}
		message, raw := n.text, signature.bytes
		if key.kind == typeCosigner && len(raw) > 8 {
			// A time beyond 2^63 is refused below: the message with it is signed by no one.
			message = fmt.Sprintf("cosignature/v1\ntime %d\n%s", binary.BigEndian.Uint64(raw), n.text)
			if raw[0]&0x80 != 0 {
				message = ""
			}
			raw = raw[8:]
		}
		if message == "" || !key.check(message, raw) {
			return false, fmt.Errorf("the signature of %s+%08x does not fit the text", key.name, key.id)
		}
		found = true
	}
	return found, nil
}

// A Checkpoint is what a ledger signs: its name, size and root hash at one moment.
type Checkpoint struct {
	// Origin is the ledger's name.
	Origin string
	// Size is the number of entries.
	Size uint64
	// Root is the root hash over them.
	Root [32]byte
	// Note is the signed note, byte for byte.
	Note string

	note *note
}

func parseCheckpoint(text string) (*Checkpoint, error) {
	note, err := parseNote(text)
	if err != nil {
		return nil, err
	}
	lines := strings.Split(strings.TrimSuffix(note.text, "\n"), "\n")
	if len(lines) < 3 {
		return nil, errors.New("a checkpoint has an origin, a tree size and a root hash")
	}
	if slices.Contains(lines, "") {
		return nil, errors.New("a checkpoint has no empty lines")
	}
	size, err := parseDecimal(lines[1])
	if err != nil {
		return nil, err
	}
	root, err := parseHash(lines[2])
	if err != nil {
		return nil, err
	}
	if size == 0 && root != sha256.Sum256(nil) {
		return nil, errors.New("the root hash of a tree without leaves is SHA-256 of nothing")
	}
	return &Checkpoint{lines[0], size, root, text, note}, nil
}

func parseHash(text string) (hash, error) {
	raw, err := decodeBase64(text)
	if err != nil || len(raw) != sha256.Size {
		return hash{}, errors.New("a hash is the canonical base64 of 32 bytes")
	}
	return hash(raw), nil
}

// parseDecimal reads a number as the formats write it: digits without a leading zero.
func parseDecimal(text string) (uint64, error) {
	number, err := strconv.ParseUint(text, 10, 64)
	if err != nil || strconv.FormatUint(number, 10) != text {
		return 0, errors.New("a number is decimal, below 2^64 and without leading zeros")
	}
	return number, nil
}

// decodeBase64 takes canonical base64 alone. The standard library also takes newlines within.
func decodeBase64(text string) ([]byte, error) {
	if strings.ContainsAny(text, "\r\n") {
		return nil, base64.CorruptInputError(0)
	}
	return base64.StdEncoding.Strict().DecodeString(text)
}
