package scribe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"
)

// An effect is what a failed attempt may have done.
type effect string

const (
	effectNone    effect = "none"
	effectUnknown effect = "unknown"
	// The write is in the ledger, only its checkpoint is missing.
	effectAppended effect = "appended"
)

// A failure is one attempt's error, and what may follow from it.
type failure struct {
	err       error
	effect    effect
	retryable bool
	// Another node may do better.
	elsewhere bool
	// No attempt under this idempotency key will be appended.
	forGood bool
	// This line ends a bulk upload.
	endsUpload bool
	silent     bool
	// The node may have refused only because it is behind, and which node it was.
	doubted bool
	node    int
	// The node asks for at least this pause.
	after time.Duration
}

// A passingFailure is attached to the error of a read whose attempts only the deadline has ended.
type passingFailure struct{}

// A problem is the body of a refusal.
type problem struct {
	Type         string
	Status       int
	Code         string
	Detail       string
	Hint         string
	CurrentIndex *uint64 `json:"current_index"`
	RequestID    string  `json:"request_id"`
	RetryAfterMs uint64  `json:"retry_after_ms"`
	Operation    *int
	Index        uint64
	ErasedBy     uint64 `json:"erased_by"`
	Lost         bool
	FilterAt     *[2]int `json:"filter_at"`
}

func (p *problem) refused() *Refused {
	return &Refused{
		Code: shown(p.Code), Status: p.Status, Detail: shown(p.Detail), Hint: shown(p.Hint), CurrentIndex: p.CurrentIndex,
		RequestID: shown(p.RequestID), Operation: p.Operation, Index: p.Index, ErasedBy: p.ErasedBy, Lost: p.Lost, FilterAt: p.FilterAt,
	}
}

// failure judges a refusal. Codes that are not named here, also a newer node's, are judged by their status.
func (p *problem) failure() *failure {
	refused := p.refused()
	found := &failure{err: refused, effect: effectUnknown, after: time.Duration(p.RetryAfterMs) * time.Millisecond}
	isFromNode := strings.HasPrefix(p.Type, "urn:scribe-ledger:problem:")
	switch p.Status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		found.retryable = true
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		found.retryable, found.elsewhere = true, true
	case http.StatusLengthRequired, http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong,
		http.StatusRequestHeaderFieldsTooLarge:
		// A proxy that finds a request too large does not pass it on. For another reason, it may have.
		found.effect = effectNone
	}
	if !isFromNode {
		refused.isByGateway = p.Status/100 == 4
		return found
	}
	if p.Status < 500 || p.Status == http.StatusServiceUnavailable {
		found.effect = effectNone
	}
	switch p.Code {
	case "condition_failed", "erased", "idempotency_mismatch":
		found.forGood = true
	case "disk_full":
		found.effect, found.endsUpload = effectNone, true
	case "not_supported":
		found.effect = effectNone
	case "not_published":
		found.effect, found.elsewhere = effectAppended, false
	case "overloaded":
		found.elsewhere = false
	case "internal", "malformed_line", "not_leader", "rate_limited", "unauthorized", "unavailable", "unknown_outcome":
		found.endsUpload = true
	}
	return found
}

// retry calls attempt until it succeeds, fails for good, or the deadline has passed. A write has an idempotency key, so
// it may be sent again whatever an earlier attempt did.
func (c *client) retry(ctx context.Context, idempotencyKey string, attempt func() *failure) error {
	pauses := c.newPauses()
	unknown := false
	var appended error
	for {
		failure := attempt()
		if failure == nil {
			return nil
		}
		unknown = unknown || failure.effect == effectUnknown
		if failure.effect == effectAppended {
			appended = failure.err
		}
		if pauses.next(ctx, failure) {
			continue
		}
		switch {
		case failure.doubted && len(pauses.doubters) < pauses.nodes && hasCode(failure.err, "future"):
			behind := fmt.Errorf("one node is behind what this client has verified, and no other answers: %v", failure.err)
			return attach(&Unreachable{Err: behind}, passingFailure{})
		case idempotencyKey == "" && failure.retryable && ctx.Err() != nil:
			return &Unreachable{Err: ctx.Err()}
		case idempotencyKey == "" && failure.retryable:
			return attach(failure.err, passingFailure{})
		case idempotencyKey == "":
			return failure.err
		case appended != nil:
			return appended
		case unknown && !failure.forGood:
			return &OutcomeUnknown{IdempotencyKey: idempotencyKey, Last: failure.err}
		}
		return failure.err
	}
}

func hasCode(err error, codes ...string) bool {
	var refused *Refused
	return errors.As(err, &refused) && slices.Contains(codes, refused.Code)
}

// Pauses come between rounds over all nodes.
type pauses struct {
	end time.Time
	// Whether one attempt at another node may still begin after `end`.
	late bool
	// Nodes, and how many of them were asked since the last pause, without the current one.
	nodes, asked int
	rounds       int
	// Nodes whose refusal may only say that they are behind.
	doubters map[int]bool
	// Whether there is more than one attempt.
	repeats bool
}

func (c *client) newPauses() *pauses {
	return &pauses{end: time.Now().Add(c.deadline), late: c.deadline > 0, nodes: len(c.nodes),
		doubters: map[int]bool{}, repeats: c.deadline > 0}
}

// next waits before the next attempt. It returns false if there is none, or if it would begin too late.
func (p *pauses) next(ctx context.Context, failure *failure) bool {
	if failure.doubted {
		isFirst := !p.doubters[failure.node]
		p.doubters[failure.node] = true
		return isFirst && len(p.doubters) < p.nodes && p.repeats && ctx.Err() == nil
	}
	if !failure.retryable || ctx.Err() != nil {
		return false
	}
	if failure.elsewhere && p.asked+1 < p.nodes {
		p.asked++
		if time.Now().Before(p.end) {
			return true
		}
		// The node took all the time. Another one is still asked.
		late := p.late && failure.silent
		p.late = false
		return late
	}
	p.asked = 0
	p.rounds++
	pause := max(backoff(p.rounds), failure.after)
	if time.Now().Add(pause).After(p.end) {
		return false
	}
	return sleep(ctx, pause)
}

// backoff is the pause after this many failures, and up to a quarter more: clients that were refused together should not
// return together.
func backoff(failures int) time.Duration {
	pause := 100 * time.Millisecond << min(failures-1, 2)
	return pause + time.Duration(rand.Int64N(int64(pause/4)))
}

func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pause):
		return true
	}
}

var errSilent = errors.New("the node was reached, but did not answer in time")
