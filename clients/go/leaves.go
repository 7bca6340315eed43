package scribe

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
)

const (
	bundleWidth     = 256
	bundleLengthMax = bundleWidth * (2 + leafLengthMax)
)

// A bundle is verified leaves in order: how a client proves entries that have no receipt.
type bundle struct {
	first  uint64
	leaves [][]byte
}

// leaf returns the leaf at an index, proved under the remembered checkpoint.
func (l *Ledger) leaf(ctx context.Context, index uint64) ([]byte, error) {
	if kept := l.bundle.Load(); kept != nil && index >= kept.first && index-kept.first < uint64(len(kept.leaves)) {
		return kept.leaves[index-kept.first], nil
	}
	pinned, first := l.pinned.Load(), index-index%bundleWidth
	if pinned == nil || index >= pinned.Size {
		return nil, failed("complete", fmt.Errorf("the node shows no checkpoint that covers entry %d", index))
	}
	call := newCall(http.MethodGet, bundlePath(first, pinned.Size))
	call.missing = missingSoon
	data, _, err := l.client.send(ctx, call, "", bundleLengthMax)
	if err != nil {
		return nil, err
	}
	call = newCall(http.MethodGet, "/v1/proofs/inclusion")
	call.query.Set("index", strconv.FormatUint(first, 10))
	call.query.Set("tree_size", strconv.FormatUint(pinned.Size, 10))
	var proof struct{ Hashes []string }
	if err := l.client.read(ctx, call, &proof); err != nil {
		return nil, err
	}
	leaves, err := verifyBundle(data, first, proof.Hashes, pinned)
	if err != nil {
		return nil, failed("inclusion", fmt.Errorf("the leaves from index %d on: %w", first, err), pinned.Note)
	}
	l.bundle.Store(&bundle{first, leaves})
	return leaves[index-first], nil
}

// bundlePath is the path of the bundle that begins at leaf `first`, in a tree of this size.
func bundlePath(first, size uint64) string {
	number := first / bundleWidth
	path := fmt.Sprintf("%03d", number%1000)
	for number /= 1000; number > 0; number /= 1000 {
		path = fmt.Sprintf("x%03d/%s", number%1000, path)
	}
	if size-first < bundleWidth {
		path += fmt.Sprintf(".p/%d", size-first)
	}
	return "/tile/entries/" + path
}

// verifyBundle returns the leaves from `first` on. The hashes are the inclusion proof of the first one.
func verifyBundle(data []byte, first uint64, hashes []string, checkpoint *Checkpoint) ([][]byte, error) {
	input, width := &reader{rest: data}, min(bundleWidth, checkpoint.Size-first)
	var leaves [][]byte
	var level []hash
	for range width {
		leaf := input.sized(2)
		leaves, level = append(leaves, leaf), append(level, leafHash(leaf))
	}
	if input.end() != nil {
		return nil, fmt.Errorf("the bundle does not have %d leaves", width)
	}
	proof, err := decodeHashes(hashes)
	if err != nil {
		return nil, err
	}
	// The bundle is a subtree: the proof's lower hashes are inside it, the others lead from it to the root.
	for len(level) > 1 {
		var above []hash
		for pair := range slices.Chunk(level, 2) {
			if len(pair) == 2 {
				pair[0] = nodeHash(pair[0], pair[1])
			}
			above = append(above, pair[0])
		}
		level, proof = above, proof[min(1, len(proof)):]
	}
	return leaves, checkInclusion(level[0], first/bundleWidth, (checkpoint.Size-1)/bundleWidth+1, proof, checkpoint.Root)
}

func decodeHashes(texts []string) ([]hash, error) {
	var hashes []hash
	for _, text := range texts {
		raw, err := hex.DecodeString(text)
		if err != nil || len(raw) != len(hash{}) {
			return nil, errors.New("the proof has a hash that is not 64 hexadecimal digits")
		}
		hashes = append(hashes, hash(raw))
	}
	return hashes, nil
}

// account proves that a watch without a prefix left out only the ledger's own entries.
func (l *Ledger) account(ctx context.Context, first, end uint64) error {
	for index := first; index < end; index++ {
		leaf, err := l.leaf(ctx, index)
		switch {
		case err != nil:
			return err
		case len(leaf) < 2 || leaf[0] != 1 || leaf[1] < 1 || leaf[1] > 3:
			return newer("later", fmt.Sprintf("entry %d is in the ledger, but of a later format", index), &index)
		case leaf[1] != 3:
			return failed("complete", fmt.Errorf("the node left entry %d out of the watch", index))
		}
	}
	return nil
}
