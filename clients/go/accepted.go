package scribe

import "slices"

// How many accepted checkpoints the client remembers.
const acceptedMax = 64

// A treeID identifies the tree of a checkpoint. Notes with different cosignatures can describe the same tree.
type treeID struct {
	origin string
	size   uint64
	root   [32]byte
}

func treeOf(checkpoint *Checkpoint) treeID {
	return treeID{checkpoint.Origin, checkpoint.Size, checkpoint.Root}
}

// hasAccepted reports whether the tree is among the last accepted ones.
//
// Each of them is a prefix of the pinned tree, and the pin only moves to a tree that extends it, so none needs a second
// proof. Any other checkpoint must be compared with the pin itself: two trees can both extend an older accepted one and
// still diverge from each other.
func (l *Ledger) hasAccepted(tree treeID) bool {
	trees := l.accepted.Load()
	return trees != nil && slices.Contains(*trees, tree)
}

// rememberAccepted adds a tree that was compared with the pin. The caller holds the turn.
func (l *Ledger) rememberAccepted(tree treeID) {
	if l.hasAccepted(tree) {
		return
	}
	trees := []treeID{tree}
	if before := l.accepted.Load(); before != nil {
		trees = append(trees, (*before)[:min(len(*before), acceptedMax-1)]...)
	}
	l.accepted.Store(&trees)
}
