package scribe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// remainingValues are what the places still have after their order, by the node's word.
type remainingValues struct {
	Held            []HeldPart
	Left, Undecided uint64
	OtherPlaces     bool `json:"other_places"`
	// The verified done entry says this, not the page.
	mayKeepVersions bool
}

type orderFileEnd struct {
	Lines, Left, Undecided uint64
	OtherPlaces            bool `json:"other_places"`
}

// An orderFileCheck checks that lines make up the file of one order. docs/format-erasure.md has the format.
type orderFileCheck struct {
	reference string
	// The erase entry that must still come, or 0.
	awaited, lines  uint64
	newest          *Erasure
	holds           []uint64
	isDone          bool
	mayKeepVersions bool
	end             *orderFileEnd
}

// awaitFile waits until the order's newest erase entry is done, and returns the verified file.
func (l *Ledger) awaitFile(ctx context.Context, order *plannedOrder, newest uint64, timeout time.Duration) (string, *remainingValues, error) {
	if newest != 0 {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if _, err := l.WaitErased(limited, newest); err != nil {
			return "", nil, err
		}
	}
	var file strings.Builder
	asked := map[string]any{"request": order.request, "since": order.Since}
	check := &orderFileCheck{reference: order.reference, awaited: newest}
	for {
		var page struct {
			Text, Next string
			Remains    *remainingValues
		}
		known := l.client.known.Load()
		if err := l.callLong(ctx, "files", asked, "", &page); err != nil {
			return "", nil, err
		}
		if (page.Next == "") == (page.Remains == nil) {
			return "", nil, unexpected("a page must have either next or remains")
		}
		lines := strings.Split(page.Text, "\n")
		if lines[len(lines)-1] != "" || page.Text == "" && page.Next != "" {
			return "", nil, wrongFile("has a page without whole lines")
		}
		for _, line := range lines[:len(lines)-1] {
			if err := check.add(ctx, l, line, known); err != nil {
				return "", nil, err
			}
			known = 0 // the first receipt shows whether the page is outdated
		}
		file.WriteString(page.Text)
		if page.Remains != nil {
			page.Remains.mayKeepVersions = check.mayKeepVersions
			return file.String(), page.Remains, check.finish(page.Remains)
		}
		asked["cursor"] = page.Next
	}
}

func wrongFile(why string, evidence ...string) error {
	return failed("erasure", errors.New("the order's file "+why), evidence...)
}

func (c *orderFileCheck) add(ctx context.Context, l *Ledger, text string, known uint64) error {
	var line struct {
		Erasure string
		Order   struct {
			Format    uint64
			Reference string
			End       *orderFileEnd
		}
	}
	if err := json.Unmarshal([]byte(text), &line); line.Order.Format > 1 {
		return newer("erasure", "the order's file is of a later format", nil)
	} else if err != nil {
		return unexpected("a line of the order's file cannot be read: %v", err)
	}
	version, checkpoint, err := verifyReceipt(line.Erasure, l.checkSigned)
	if err != nil {
		return err
	}
	entry, err := version.asErasure()
	if err != nil {
		return err
	}
	fits := line.Order.Format == 1 && line.Order.Reference == c.reference && c.end == nil && !c.isDone
	switch {
	case entry.Action == ActionHold:
		fits = fits && (c.holds == nil || c.holds[len(c.holds)-1] < entry.Index)
		c.holds = append(c.holds, entry.Index)
	case entry.Action == ActionDone && c.newest != nil:
		fits, c.isDone = fits && entry.checkDone(c.newest) == nil, true
		c.mayKeepVersions = entry.InArchive == "may_keep_versions"
	default:
		fits = fits && (entry.Ground == "request" || entry.Ground == "again") && entry.Reference == c.reference && !entry.Requested &&
			(c.newest == nil || c.newest.Index < entry.Index)
		if c.newest = entry; entry.Index == c.awaited {
			c.awaited = 0
		}
	}
	if !fits {
		return wrongFile(fmt.Sprintf("has entry %d, which is of another order or out of place", entry.Index), entry.Receipt)
	}
	c.lines, c.end = c.lines+1, line.Order.End
	return l.accept(ctx, checkpoint, known, nil)
}

func (c *orderFileCheck) finish(remains *remainingValues) error {
	if c.awaited != 0 || c.isDone != (c.newest != nil) || c.lines > 0 && (c.end == nil || c.end.Lines != c.lines) {
		return wrongFile("lacks a line")
	}
	agrees := c.lines == 0 || c.end.Left == remains.Left && c.end.Undecided == remains.Undecided && c.end.OtherPlaces == remains.OtherPlaces
	if !agrees || !slices.EqualFunc(c.holds, remains.Held, func(index uint64, held HeldPart) bool { return index == held.Hold }) {
		return wrongFile("and the node disagree on what stays")
	}
	return nil
}
