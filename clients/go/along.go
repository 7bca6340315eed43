package scribe

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
)

// How many checkpoints are known to be signed. The nodes of a cluster, and concurrent calls, show several in turn.
const signedMax = 16

// along is the proof that came with a write or a read. It is verified as any other. A node that could not
// generate it sends none.
type along struct {
	Receipts    []string
	Consistency *struct {
		OldSize uint64 `json:"old_size"`
		NewSize uint64 `json:"new_size"`
		Hashes  []string
	}
}

// links says whether it has the consistency proof between these sizes. Another call may have moved the remembered
// checkpoint since the request.
func (a *along) links(older, newer uint64) bool {
	return a != nil && a.Consistency != nil && a.Consistency.OldSize == older && a.Consistency.NewSize == newer
}

// proofWanted is the value of the header Scribe-Prove: the size of the remembered checkpoint.
func (l *Ledger) proofWanted() string {
	if pinned := l.pinned.Load(); pinned != nil {
		return strconv.FormatUint(pinned.Size, 10)
	}
	return "0"
}

// splitValue returns the proof at the beginning of a read's body, and the value behind it.
func splitValue(body []byte, header http.Header) (*along, []byte, error) {
	told := header.Get("Scribe-Proof-Length")
	if told == "" {
		return nil, body, nil
	}
	came := &along{}
	length, err := strconv.ParseUint(told, 10, 31)
	if err != nil || int(length) > len(body) || json.Unmarshal(body[:length], came) != nil {
		return nil, nil, unexpected("the proof before the value cannot be read")
	}
	return came, body[length:], nil
}

// checkSigned verifies the signatures of a checkpoint, unless it has verified the same note before.
func (l *Ledger) checkSigned(checkpoint *Checkpoint) error {
	var notes []string
	if kept := l.signed.Load(); kept != nil {
		notes = *kept
	}
	if slices.Contains(notes, checkpoint.Note) {
		return nil
	}
	if err := l.trust.check(checkpoint); err != nil {
		return err
	}
	notes = append([]string{checkpoint.Note}, notes[:min(len(notes), signedMax-1)]...)
	l.signed.Store(&notes)
	return nil
}
