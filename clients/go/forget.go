package scribe

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
)

var (
	orderReferenceForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	errRepeatOrder     = errors.New("the same call finishes it")
)

// Places say where a person's data is.
type Places struct {
	// All versions of these keys go, and of all keys below these prefixes, which end in "/". The keys are deleted.
	Keys, Prefixes []string
	// The results of these searches go. Their keys stay.
	Searches []ForgetSearch
	// These fields of the filters are spelled right, although no event may have them.
	MayLack []string
}

// A ForgetSearch finds a person's events among those of others, as a [Query] does.
type ForgetSearch struct {
	Prefix, Filter string
	// Time is the field with the event's time. Without it, the ledger's time counts.
	Time string
	// Zone is the zone of the times in that field that have none, as in [Query.Zone].
	Zone string
	// From is the first moment of the period, and Until the first after it. Nil leaves that end open. The zero time is refused.
	From, Until *time.Time
}

// ForgetOptions may be left empty.
type ForgetOptions struct {
	// Timeout limits the wait until the bytes are gone. 0 means two hours.
	Timeout time.Duration
	// KeepUndecided accepts that versions stay which could match, but are unreadable or untimed.
	KeepUndecided bool
}

// A HeldPart counts values that stay because of the hold at the index Hold. Several holds may keep the same value.
type HeldPart struct {
	Hold, Values     uint64
	Reference, Place string
	UntilMs          uint64 `json:"until_ms"`
}

// WaitingRequests are one author's requests under one reference. All can be confirmed from ReadyMs on.
type WaitingRequests struct {
	Author        string
	First, Values uint64
	Places        []string
	ReadyMs       uint64 `json:"ready_ms"`
}

// OrderStatus says how far an order is, by the node's word. docs/api.md describes the fields.
type OrderStatus struct {
	Reference string
	TreeSize  uint64 `json:"tree_size"`
	// State is requested, unfinished, open, cancelled, in_force, done or none.
	State           string
	Values, Newest  uint64
	BeganMs         uint64 `json:"began_ms"`
	Places          []string
	Waiting         []WaitingRequests
	CancelledValues uint64 `json:"cancelled_values"`
	Partial         bool
	// HeldValues counts the values that holds keep from the order.
	HeldValues uint64 `json:"held_values"`
	// ReleasedValues counts those that holds no longer keep. Forget erases them, and needs only the reference.
	ReleasedValues uint64 `json:"released_values"`
}

// A ForgetPlan says what would go, and what would stay, by the node's word. docs/api.md describes the fields.
type ForgetPlan struct {
	TreeSize                uint64 `json:"tree_size"`
	Values, Keys, Undecided uint64
	FirstKeys               []string `json:"first_keys"`
	FirstUndecided          []uint64 `json:"first_undecided"`
	WouldDelete             uint64   `json:"would_delete"`
	Held                    []HeldPart
	Guarded                 bool
	Notes                   []string
	Earlier                 OrderStatus

	// A pointer, so that a printed plan does not show the filters.
	order *plannedOrder
}

type plannedOrder struct {
	reference string
	request   map[string]any
	Parts     json.RawMessage
	Since     uint64
}

// Forgotten is an order that is done. [Ledger.Forget] says what is proved.
type Forgotten struct {
	// File is the text to keep: `scribe verify` checks it offline.
	File string
	// Values counts what the order has erased in all its runs.
	Values, Undecided uint64
	Held              []HeldPart
	Notes             []string
	// Partial says that the order has further entries, which the caller may not see.
	Partial bool
	// OtherPlaces says that the order also has entries outside these places. Nothing is said of what stays there.
	OtherPlaces bool
	// MayKeepVersions says that the archive's store may keep old versions of its objects, with the erased values. Its
	// operator must delete them.
	MayKeepVersions bool
}

// NotForgotten means that [Ledger.Forget] has found nothing, or that values stay which no hold keeps.
type NotForgotten struct {
	// Reason is waiting, left, undecided or nothing_found.
	Reason string
	Status *OrderStatus
	// File is the order's verified file so far. It may be empty.
	File   string
	Detail string

	attachment
}

func (e *NotForgotten) Error() string { return e.Detail }

// Forget erases what no hold keeps of a person's data, for good, and waits until the bytes are gone. If anything else stays,
// the error is [NotForgotten]. After that, or after [OutcomeUnknown], the same call finishes the order.
//
// It is proved that the ledger has the file's erase entries, under this reference, that it has reported them done, and that
// it has the holds' entries. That the entries reach these places, that nothing else stays, and all counts are the node's
// word. `scribe verify` also checks the file's receipts of erased versions.
func (l *Ledger) Forget(ctx context.Context, reference string, places Places, options ForgetOptions) (*Forgotten, error) {
	if err := options.check(); err != nil {
		return nil, err
	}
	plan, err := l.PlanForget(ctx, reference, places)
	if err != nil {
		return nil, orderProgress(reference).label(err)
	}
	return l.ForgetPlanned(ctx, plan, options)
}

// ForgetPlanned is [Ledger.Forget] for a plan that you have shown. It erases no more than that.
func (l *Ledger) ForgetPlanned(ctx context.Context, plan *ForgetPlan, options ForgetOptions) (_ *Forgotten, err error) {
	if err := options.check(); err != nil || plan == nil || plan.order == nil {
		return nil, cmp.Or(err, invalid("the plan must come from PlanForget"))
	}
	reference := plan.order.reference
	status, err := l.sendOrder(ctx, reference, map[string]any{"action": "erase", "parts": plan.order.Parts})
	if err != nil {
		return nil, err
	}
	progress := orderProgress(reference)
	progress.isPartial = status.State != "none"
	defer func() { err = progress.label(err) }()
	stopped := func(reason, file, why string) (*Forgotten, error) {
		return nil, &NotForgotten{Reason: reason, Status: status, File: file, Detail: shown("order " + reference + " " + why)}
	}
	if len(status.Waiting) > 0 {
		return stopped("waiting", "", "has requests that wait; hint: repeat the call after their confirmation")
	}
	file, remains, err := l.awaitFile(ctx, plan.order, status.Newest, cmp.Or(options.Timeout, 2*time.Hour))
	var forged *VerificationFailed
	switch {
	case errors.As(err, &forged) && !strings.HasPrefix(forged.Detail, witnessAway):
		return nil, err
	case err != nil:
		return nil, orderUnknown(reference, err)
	case remains.Left > 0:
		return stopped("left", file, fmt.Sprintf(
			"leaves values that are newer, left a hold, or are in paused retention: %d; hint: repeat the call, with a new plan", remains.Left))
	case remains.Undecided > 0 && !options.KeepUndecided:
		return stopped("undecided", file, fmt.Sprintf(
			"leaves versions that the filter cannot rule out: %d; hint: erase them, or set KeepUndecided", remains.Undecided))
	case file == "":
		return stopped("nothing_found", "", strings.Join(append([]string{"has found nothing"}, plan.Notes...), "; "))
	}
	return &Forgotten{file, status.Values, remains.Undecided, remains.Held, plan.Notes, status.Partial, remains.OtherPlaces, remains.mayKeepVersions}, nil
}

// PlanForget finds what [Ledger.Forget] would erase, and what would stay, by the node's word. It writes nothing.
func (l *Ledger) PlanForget(ctx context.Context, reference string, places Places) (*ForgetPlan, error) {
	request, err := places.request(reference)
	if err != nil {
		return nil, err
	}
	var told struct {
		ForgetPlan
		plannedOrder
	}
	if err := l.callLong(ctx, "plans", request, "", &told); err != nil {
		return nil, err
	}
	if told.Parts == nil {
		return nil, unexpected("the plan has no parts")
	}
	told.reference, told.request, told.order = reference, request, &told.plannedOrder
	return &told.ForgetPlan, nil
}

// OrderStatus says how far the order with this reference is, by the node's word.
func (l *Ledger) OrderStatus(ctx context.Context, reference string) (*OrderStatus, error) {
	if err := checkOrderReference(reference); err != nil {
		return nil, err
	}
	status := &OrderStatus{}
	if err := l.callLong(ctx, "orders/"+reference, nil, "", status); err != nil {
		return nil, err
	}
	return status, nil
}

// ConfirmOrder confirms an order's requests. Pass the TreeSize of the status that you have read: later requests go on
// waiting. The result is the node's word.
func (l *Ledger) ConfirmOrder(ctx context.Context, reference string, below uint64) (*OrderStatus, error) {
	return l.sendOrder(ctx, reference, map[string]any{"action": "confirm", "below": below})
}

// CancelOrder cancels the requests that [Ledger.ConfirmOrder] would confirm.
func (l *Ledger) CancelOrder(ctx context.Context, reference string, below uint64) (*OrderStatus, error) {
	return l.sendOrder(ctx, reference, map[string]any{"action": "cancel", "below": below})
}

func (o ForgetOptions) check() error {
	if o.Timeout < 0 {
		return invalid("a timeout is not negative, found %v", o.Timeout)
	}
	return nil
}

func checkOrderReference(text string) error {
	if !orderReferenceForm.MatchString(text) {
		return invalid("a reference has 1 to 64 of A-Z a-z 0-9 - _ . and begins with a letter or digit, found %q", shown(text))
	}
	return nil
}

func (p Places) request(reference string) (map[string]any, error) {
	keys, prefixes, searches, err := [][]byte{}, []string{}, []any{}, checkOrderReference(reference)
	// JSON would replace bytes that are not UTF-8, and so name another place.
	text := func(name, given string) string {
		if given == "" || !utf8.ValidString(given) {
			err = invalid("%s is UTF-8 and not empty, found %q", name, shown(given))
		}
		return given
	}
	for _, key := range p.Keys {
		if len(key) == 0 || len(key) > 1024 {
			err = invalid("a key has 1 to 1024 bytes, found %d", len(key))
		}
		keys = append(keys, []byte(key))
	}
	for _, prefix := range p.Prefixes {
		prefixes = append(prefixes, text("a prefix", prefix))
	}
	for _, given := range p.Searches {
		search := map[string]any{"prefix": text("a prefix", given.Prefix), "filter": text("a filter", given.Filter)}
		if given.Time != "" {
			search["time"] = text("a field", given.Time)
		}
		if given.Zone != "" {
			search["zone"] = text("a zone", given.Zone)
		}
		for name, end := range map[string]*time.Time{"from_ms": given.From, "until_ms": given.Until} {
			if end != nil && end.UnixMilli() < 0 {
				err = invalid("the ends of a period are from 1970 on, found %v", end)
			} else if end != nil {
				search[name] = end.UnixMilli()
			}
		}
		searches = append(searches, search)
	}
	mayLack := []string{}
	for _, name := range p.MayLack {
		mayLack = append(mayLack, text("a field", name))
	}
	return map[string]any{"reference": reference, "keys_base64": keys, "prefixes": prefixes, "searches": searches, "may_lack": mayLack}, err
}

func orderProgress(reference string) writeProgress {
	return writeProgress{idempotencyKey: reference, mayBeRepeat: true}
}

func orderUnknown(reference string, last error) error {
	return &OutcomeUnknown{IdempotencyKey: reference, Last: fmt.Errorf("order %s may be written, and %w: %w", reference, errRepeatOrder, last)}
}

func (l *Ledger) sendOrder(ctx context.Context, reference string, body map[string]any) (*OrderStatus, error) {
	if err := checkOrderReference(reference); err != nil || body["below"] == uint64(0) {
		return nil, cmp.Or(err, invalid("below is the TreeSize of the order's status, found 0"))
	}
	body["reference"] = reference
	status := &OrderStatus{}
	if err := l.callLong(ctx, "orders", body, reference, status); err != nil {
		return nil, orderProgress(reference).label(err)
	}
	if status.Reference != reference {
		return nil, orderUnknown(reference, unexpected("the answer is not the status of this order"))
	}
	l.client.learn(status.TreeSize)
	return status, nil
}

// callLong sends a call that may take minutes. A write has a reference, which does the work of an idempotency key.
func (l *Ledger) callLong(ctx context.Context, path string, body any, reference string, result any) error {
	call, err := newCall(http.MethodGet, "/v1/erasures/"+path), l.meet(ctx)
	if body != nil && err == nil {
		call, err = jsonCall(call.path, body)
	}
	if err != nil {
		return err
	}
	call.header.Set("Accept", "application/x-ndjson")
	read := func(response *http.Response) *failure { return readLastLine(response, result) }
	err = l.client.retry(ctx, reference, func() *failure { return l.client.attempt(ctx, call, read) })
	if found, ok := err.(*OutcomeUnknown); ok {
		return orderUnknown(reference, found.Last)
	}
	return err
}

// A slow call sends its progress each second, and last its result or an error.
func readLastLine(response *http.Response, result any) *failure {
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, answerLengthMax+1))
	if err != nil {
		return lostConnection(err)
	}
	line := text[bytes.LastIndexByte(bytes.TrimRight(text, "\n"), '\n')+1:]
	var other struct {
		Error    *problem
		Progress any
	}
	switch err := errors.Join(json.Unmarshal(line, &other), json.Unmarshal(line, result)); {
	case len(text) > answerLengthMax:
		return &failure{err: unexpected("the answer has more than %d bytes", answerLengthMax), effect: effectUnknown}
	case err != nil:
		return &failure{err: unexpected("the answer cannot be read: %v", err), effect: effectUnknown}
	case other.Error != nil:
		return other.Error.failure()
	case other.Progress != nil:
		return lostConnection(errors.New("the answer ends before its result"))
	}
	return nil
}
