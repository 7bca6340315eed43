// Command drive runs calls of the Go client for the lying node: one JSON object a line, as tests/clients/liar/README.md says.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

type call struct {
	Call, URL, VKey, Key, Prefix, By string
	Pin, Token, Path, Policy         string
	Value                            *string
	Index, At                        *uint64
	From                             uint64
	TimeMs                           *int64  `json:"time_ms"`
	IfIndex                          *uint64 `json:"if_index"`
	IfAbsent                         bool    `json:"if_absent"`
	IdempotencyKey                   string  `json:"idempotency_key"`
	Check                            bool
	Writes                           []call
	Field, Filter, Who               string
	OldestFirst                      bool `json:"oldest_first"`
	All, Described                   bool
	FromMs                           int64 `json:"from_ms"`
	UntilMs                          int64 `json:"until_ms"`
	Page                             int
	Events                           []any
}

func (c call) value() []byte {
	if c.Value == nil {
		return nil
	}
	return []byte(*c.Value)
}

func (c call) reading() (options []scribe.ReadOption) {
	if c.Index != nil {
		options = append(options, scribe.Index(*c.Index))
	}
	if c.At != nil {
		options = append(options, scribe.At(*c.At))
	}
	if c.TimeMs != nil {
		options = append(options, scribe.AtTime(time.UnixMilli(*c.TimeMs)))
	}
	return options
}

func (c call) writing() (options []scribe.WriteOption) {
	if c.IfIndex != nil {
		options = append(options, scribe.IfIndex(*c.IfIndex))
	}
	if c.IfAbsent {
		options = append(options, scribe.IfAbsent())
	}
	if c.By != "" {
		options = append(options, scribe.Metadata("by", c.By))
	}
	return append(options, scribe.IdempotencyKey(c.IdempotencyKey))
}

func (c call) finding() (options []scribe.FindOption) {
	if c.All {
		options = append(options, scribe.AllVersions())
	}
	if c.UntilMs != 0 {
		options = append(options, scribe.Until(time.UnixMilli(c.UntilMs)))
	}
	return append(options, scribe.FromTime(time.UnixMilli(c.FromMs)))
}

func (c call) query() scribe.Query {
	query := scribe.Query{Prefix: c.Prefix, Filter: c.Filter, OldestFirst: c.OldestFirst, OnWarning: func(string) {}}
	if c.Described {
		query.Time = scribe.Described
	}
	if c.Who != "" {
		query.Filter, query.Who = "", []string{c.Who}
	}
	if c.FromMs != 0 {
		query.From, query.Until = scribe.MomentOf(time.UnixMilli(c.FromMs)), scribe.MomentOf(time.UnixMilli(c.UntilMs))
	}
	return query
}

type result map[string]any

func (r result) addVersion(v *scribe.Version) result {
	shown := result{"key": v.Key, "index": v.Index, "kind": v.Kind, "time_ms": v.Time.UnixMilli(), "author": v.Author,
		"tree_size": v.TreeSize, "value": nil, "by": nil}
	if v.Erasure != nil {
		shown["erased_by"] = v.Erasure.Index
	}
	entries, _ := r["entries"].([]result)
	r["entries"] = append(entries, shown)
	return shown
}

func (r result) add(entry *scribe.Entry, err error) error {
	if err == nil && entry != nil {
		shown := r.addVersion(&entry.Version)
		shown["value"], shown["replayed"] = string(entry.Value), entry.Replayed
		if by, found := entry.Metadata["by"]; found {
			shown["by"] = by
		}
	}
	return err
}

func (r result) addAll(entries iter.Seq2[*scribe.Entry, error]) error {
	for entry, err := range entries {
		if r.add(entry, err) != nil {
			return err
		}
	}
	return nil
}

func (r result) addMatches(found *scribe.Matches) {
	for at, match := range found.Results {
		r.add(&match.Entry, nil)
		r["entries"].([]result)[at]["event_ms"] = match.EventTime.UnixMilli()
	}
}

func (r result) addResult(found *scribe.QueryResult, roles scribe.Roles) {
	if found.Erasure != nil {
		r.addVersion(&found.Version)
		return
	}
	r.add(&found.Entry, nil)
	entries := r["entries"].([]result)
	shown := entries[len(entries)-1]
	shown["roles"] = result{"who": roles.Who, "what": roles.What, "object": roles.Object}
	if !found.EventTime.IsZero() {
		shown["event_ms"] = found.EventTime.UnixMilli()
	}
}

func (r result) addCoverage(summary scribe.QuerySummary) {
	if summary.Coverage == nil {
		return
	}
	sessions, logs := []string{}, []result{}
	for _, session := range summary.Sessions {
		sessions = append(sessions, session.Name)
	}
	for _, log := range summary.Coverage.Logs {
		logs = append(logs, result{"keys": log.Keys, "results": log.Results, "events": log.Events, "runs": log.Runs})
	}
	r["sessions"], r["logs"] = sessions, logs
}

func read(ctx context.Context, ledger *scribe.Ledger, c call, r result) error {
	if c.TimeMs != nil && c.Call != "get" {
		r["unsupported"] = true
		return nil
	}
	switch c.Call {
	case "get":
		if err := r.add(ledger.Get(ctx, c.Key, c.reading()...)); !errors.Is(err, scribe.ErrNotFound) {
			return err
		}
	case "latest":
		found, err := ledger.Latest(ctx, c.Key, c.reading()...)
		if err != nil {
			return err
		}
		if r["as_of"] = found.AsOf; found.Deleted != nil {
			r.addVersion(found.Deleted)
		}
		return r.add(found.Entry, nil)
	case "keys":
		found, err := ledger.Keys(ctx, c.Prefix, c.reading()...)
		if err != nil {
			return err
		}
		r["as_of"], r["keys"] = found.AsOf, append([]string{}, found.Keys...)
		r["answers"] = found.Answers
	case "versions":
		found, err := ledger.Versions(ctx, c.Key, c.reading()...)
		if err != nil {
			return err
		}
		r["as_of"], r["indexes"] = found.AsOf, append([]uint64{}, found.Indexes...)
	case "checkpoint":
		found, err := ledger.Checkpoint(ctx)
		if err != nil {
			return err
		}
		r["as_of"], r["root"] = found.Size, hex.EncodeToString(found.Root[:])
	case "find":
		found, err := ledger.Find(ctx, c.Prefix, c.Field, *c.Value, c.finding()...)
		if err != nil {
			return err
		}
		r.addMatches(found)
	case "find_complete":
		found, err := ledger.FindComplete(ctx, c.Prefix, c.Field, *c.Value, c.finding()...)
		if err != nil {
			return err
		}
		r["as_of"], r["unreadable"], r["erased"] = found.AsOf, found.Unreadable, found.Erased
		r.addMatches(&found.Matches)
	case "query":
		query := c.query()
		query.Limit = c.Page
		for cursor := ""; ; {
			page := ledger.Query(ctx, query).WithCursor(cursor)
			for found, err := range page.All() {
				if err != nil {
					return err
				}
				r.addResult(found, page.Roles())
			}
			r["streams"] = page.Streams()
			r.addCoverage(page.Summary())
			next, err := page.Cursor()
			if cursor = next; cursor == "" {
				return err
			}
		}
	case "download":
		return ledger.Unverified().DownloadSignedResult(ctx, c.Path, c.query())
	case "history":
		for version, err := range ledger.History(ctx, c.Key) {
			if err != nil {
				return err
			}
			r.addVersion(version)
		}
	case "watch":
		onErased := scribe.OnErased(func(erased *scribe.Erased) { r.addVersion(erased.Version) })
		return r.addAll(ledger.Watch(ctx, scribe.Prefix(c.Prefix), scribe.FromIndex(c.From), scribe.UntilNow(), onErased))
	default:
		return write(ctx, ledger, c, r)
	}
	return nil
}

func write(ctx context.Context, ledger *scribe.Ledger, c call, r result) error {
	switch c.Call {
	case "put":
		return r.add(ledger.Put(ctx, c.Key, c.value(), c.writing()...))
	case "delete":
		return r.add(ledger.Delete(ctx, c.Key, c.writing()...))
	case "append":
		appended, err := ledger.Unverified().Put(ctx, c.Key, c.value())
		if err != nil {
			return err
		}
		r["appended"] = appended.Index
	case "events":
		entries, err := ledger.Append(ctx, c.Key, c.Events)
		for _, entry := range entries {
			r.add(entry, nil)
		}
		return err
	case "put_many":
		var writes []scribe.Write
		for _, one := range c.Writes {
			writes = append(writes, scribe.Write{Key: one.Key, Value: one.value(), Delete: one.Value == nil})
		}
		return r.addAll(ledger.PutMany(ctx, slices.Values(writes)))
	case "transaction":
		transaction := ledger.Transaction()
		for _, one := range c.Writes {
			switch {
			case one.Check:
				transaction.Check(one.Key, one.writing()[0])
			case one.Value == nil:
				transaction.Delete(one.Key, one.writing()...)
			default:
				transaction.Put(one.Key, one.value(), one.writing()...)
			}
		}
		entries, err := transaction.Commit(ctx)
		for _, entry := range entries {
			r.add(entry, nil)
		}
		return err
	}
	return nil
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var ledger *scribe.Ledger
	for {
		var c call
		err := input.Decode(&c)
		if err == io.EOF {
			return
		}
		if err == nil && c.Call == "connect" {
			trust := scribe.VKey(c.VKey)
			if c.Policy != "" {
				trust = scribe.Policy(c.Policy)
			}
			ledger, err = scribe.Connect(c.URL, trust, scribe.Pin(c.Pin), scribe.Token(c.Token), scribe.Deadline(0))
		}
		if err != nil {
			log.Fatal(err)
		}
		r := result{}
		if err := read(context.Background(), ledger, c, r); err != nil {
			r["error"], r["text"] = strings.TrimPrefix(fmt.Sprintf("%T", err), "*scribe."), err.Error()
			if refused := new(scribe.Refused); errors.As(err, &refused) {
				r["code"] = refused.Code
			}
		}
		if err := output.Encode(r); err != nil {
			log.Fatal(err)
		}
	}
}
