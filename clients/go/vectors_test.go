package scribe

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
)

// vectors reads testdata/<name>.json of the repository into cases of type T.
func vectors[T any](t *testing.T, name string) []T {
	t.Helper()
	text, err := os.ReadFile("../../testdata/" + name + ".json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Cases, Answers []T }
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	cases := append(file.Cases, file.Answers...)
	if len(cases) == 0 {
		t.Fatalf("%s has no cases", name)
	}
	return cases
}

type hexBytes []byte

func (h *hexBytes) UnmarshalJSON(text []byte) (err error) {
	*h, err = hex.DecodeString(strings.Trim(string(text), `"`))
	return err
}

func hashes(list []hexBytes) []hash {
	var hashes []hash
	for _, one := range list {
		hashes = append(hashes, hash(one))
	}
	return hashes
}

// expect compares the outcome with what the vector says.
func expect(t *testing.T, name string, valid bool, err error) {
	t.Helper()
	if valid != (err == nil) {
		t.Errorf("%s: valid is %v, found error %v", name, valid, err)
	}
}

// stepOf is the step that a VerificationFailed names, "valid" without an error.
func stepOf(t *testing.T, err error) string {
	t.Helper()
	var failure *VerificationFailed
	if err == nil {
		return "valid"
	}
	if !errors.As(err, &failure) {
		t.Errorf("not a VerificationFailed: %v", err)
		return ""
	}
	return failure.Step
}

func TestReceiptVectors(t *testing.T) { // [PROOF-1] verdict and step of every receipt vector
	type vector struct {
		Name, Policy, Receipt, Error string
		Key, Value                   *hexBytes
		Index, Size                  uint64
		Valid                        bool
	}
	steps := map[string]string{
		"value ": "value", "entry key ": "key", "inclusion ": "inclusion",
		"included but": "later", "signature does": "signature", "origin ": "origin",
	}
	for _, c := range vectors[vector](t, "vectors/receipt") {
		expected := "valid"
		if !c.Valid {
			expected = "receipt"
		}
		for begin, step := range steps {
			if strings.HasPrefix(c.Error, begin) {
				expected = step
			}
		}
		found := stepOf(t, func() error {
			trust, err := ParseTrust(c.Policy)
			if err != nil {
				return err
			}
			version, err := trust.Verify(c.Receipt)
			if err != nil {
				return err
			}
			if err = version.CheckKey(string(*c.Key)); err == nil && c.Value != nil {
				_, err = version.Open(*c.Value)
			}
			if c.Valid && (version.Index != c.Index || version.TreeSize != c.Size) {
				t.Errorf("%s: index %d of %d", c.Name, version.Index, version.TreeSize)
			}
			return err
		}())
		if found != expected {
			t.Errorf("%s: expected %s, found %s", c.Name, expected, found)
		}
	}
}

func TestAnswerVectors(t *testing.T) { // [PROOF-7] only true answers to the question that was asked
	type vector struct {
		Name, Policy, Answer, Claim string
		Key                         hexBytes
		End, Value                  *hexBytes
		Since, At                   uint64
		System, Valid               bool
		Versions                    [][3]any
	}
	kinds := []Kind{"", KindPut, KindDelete, KindSystem}
	for _, c := range vectors[vector](t, "vectors/answer") {
		asked := question{claim: map[string]uint64{"latest": 1, "history": 2, "list": 3}[c.Claim], key: string(c.Key), since: c.Since}
		if c.End != nil {
			asked.end = string(*c.End)
		}
		if c.System {
			asked.subtype = 3
		}
		expect(t, c.Name, c.Valid, func() error {
			trust, err := ParseTrust(c.Policy)
			if err != nil {
				return err
			}
			found, err := verifyAnswer(c.Answer, trust.check, asked, &c.At, false)
			if err != nil {
				return err
			}
			if len(found.versions) != len(c.Versions) {
				t.Errorf("%s: found %d versions", c.Name, len(found.versions))
			}
			for at, version := range found.versions {
				wanted := c.Versions[at]
				if hex.EncodeToString([]byte(version.key)) != wanted[0] || float64(version.index) != wanted[1] || version.kind != kinds[int(wanted[2].(float64))] {
					t.Errorf("%s: found %+v", c.Name, version)
				}
			}
			if c.Value != nil {
				_, err = found.latest.Open(*c.Value)
			}
			return err
		}())
	}
}

func TestNoteVectors(t *testing.T) { // [PROOF-1] [TRUST-3] notes, keys and checkpoints are read as scribe-proof does
	type vector struct {
		Name, Key, Note, Origin string
		Size                    json.Number
		Root                    hexBytes
		Valid                   bool
	}
	for _, c := range vectors[vector](t, "vectors/note") {
		expect(t, c.Name, c.Valid, func() error {
			note, err := parseNote(c.Note)
			if err != nil {
				return err
			}
			key, err := parseKey(c.Key, typeLedger)
			if err != nil {
				if key, err = parseKey(c.Key, typeCosigner); err != nil {
					return err
				}
			}
			signed, err := note.signedBy(key)
			if err == nil && !signed {
				err = errors.New("not signed")
			}
			return err
		}())
	}
	for _, c := range vectors[vector](t, "vectors/checkpoint") {
		expect(t, c.Name, c.Valid, func() error {
			checkpoint, err := parseCheckpoint(c.Note)
			if err != nil {
				return err
			}
			trust, err := ParseTrust(c.Key)
			if err != nil {
				return err
			}
			if c.Valid && (checkpoint.Origin != c.Origin || !bytes.Equal(checkpoint.Root[:], c.Root)) {
				t.Errorf("%s: found %+v", c.Name, checkpoint)
			}
			return trust.check(checkpoint)
		}())
	}
}

func TestSignerListVectors(t *testing.T) { // [PROOF-1] [PROOF-13]
	type vector struct {
		Name, Trust, Checkpoint, Pin, Serial string
		Valid                                bool
	}
	for _, c := range vectors[vector](t, "vectors/signers") {
		expect(t, c.Name, c.Valid, func() error {
			trust, err := ParseTrust(c.Trust)
			if err != nil {
				return err
			}
			checkpoint := must(parseCheckpoint(c.Checkpoint))(t)
			list, err := trust.evaluate(checkpoint)
			if err == nil && c.Pin != "" {
				err = trust.expectSuccessor(must(parseCheckpoint(c.Pin))(t), checkpoint)
			}
			if c.Valid && strconv.FormatUint(list.serial, 10) != c.Serial {
				t.Errorf("%s: serial %d", c.Name, list.serial)
			}
			return err
		}())
	}
}

func TestLeafVectors(t *testing.T) { // [PROOF-1] leaves and commitments
	type leaf struct {
		Name  string
		Leaf  hexBytes
		Hash  hexBytes `json:"leaf_hash"`
		Valid bool
	}
	for _, c := range vectors[leaf](t, "vectors/leaf") {
		_, later, err := parseLeaf(c.Leaf)
		expect(t, c.Name, c.Valid, errors.Join(later, err))
		if sum := leafHash(c.Leaf); c.Valid && !bytes.Equal(sum[:], c.Hash) {
			t.Errorf("%s: hash %x", c.Name, sum)
		}
	}
	type commitment struct {
		Name                              string
		Commitment, Metadata, Salt, Value hexBytes
		ContentType                       string `json:"content_type"`
		Pairs                             [][2]string
		Valid                             bool
	}
	for _, c := range vectors[commitment](t, "vectors/commitment") {
		opened := &opening{salt: c.Salt, encoded: c.Metadata}
		err := opened.readMetadata()
		if err == nil {
			version := Version{Kind: KindPut, commitment: hash(c.Commitment), opening: opened}
			_, err = version.Open(c.Value)
		}
		if err == nil && (opened.contentType != c.ContentType || len(opened.pairs) != len(c.Pairs)) {
			t.Errorf("%s: found %+v", c.Name, opened)
		}
		expect(t, c.Name, c.Valid, err)
	}
}

func TestTreeVectors(t *testing.T) { // [PROOF-1] [PROOF-4] inclusion and consistency proofs
	type inclusion struct {
		Name        string
		Index, Size uint64
		Leaf        hexBytes `json:"leaf_hash"`
		Root        hexBytes
		Proof       []hexBytes
		Valid       bool
	}
	for _, c := range vectors[inclusion](t, "vectors/inclusion") {
		expect(t, c.Name, c.Valid, checkInclusion(hash(c.Leaf), c.Index, c.Size, hashes(c.Proof), hash(c.Root)))
	}
	type consistency struct {
		Name    string
		OldSize uint64   `json:"old_size"`
		NewSize uint64   `json:"new_size"`
		OldRoot hexBytes `json:"old_root"`
		NewRoot hexBytes `json:"new_root"`
		Proof   []hexBytes
		Valid   bool
	}
	for _, c := range vectors[consistency](t, "vectors/consistency") {
		expect(t, c.Name, c.Valid, checkConsistency(c.OldSize, hash(c.OldRoot), c.NewSize, hash(c.NewRoot), hashes(c.Proof)))
	}
}

func TestEd25519Vectors(t *testing.T) { // [PROOF-2] [TRUST-3] points of small order, second encodings, large scalars
	type vector struct {
		Name, Text string
		Public     hexBytes `json:"public_key"`
		Signature  hexBytes
		Valid      bool
	}
	for _, c := range vectors[vector](t, "vectors/ed25519") {
		key := verifierKey{public: ed25519.PublicKey(c.Public)}
		if found := isPublicKey(c.Public) && key.check(c.Text, c.Signature); found != c.Valid {
			t.Errorf("%s: valid is %v, found %v", c.Name, c.Valid, found)
		}
	}
}

func TestAnswers(t *testing.T) { // [RETRY-4] [ERROR-2] what each answer means
	type answer struct {
		Status               int
		Code                 string
		FromNode             bool `json:"from_node"`
		Retryable, Elsewhere bool
		ForGood              bool `json:"for_good"`
		Effect               effect
		EndsUpload           bool `json:"ends_upload"`
	}
	for _, c := range vectors[answer](t, "clients/answers") {
		refusal := problem{Status: c.Status, Code: c.Code}
		if c.FromNode {
			refusal.Type = "urn:scribe-ledger:problem:" + c.Code
		}
		found := refusal.failure()
		if is := (answer{c.Status, c.Code, c.FromNode, found.retryable, found.elsewhere, found.forGood, found.effect, found.endsUpload}); is != c {
			t.Errorf("expected %+v\nfound    %+v", c, is)
		}
	}
}
