package scribe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDescribed(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	direct := connect(t, node)
	command := func(t *testing.T, arguments ...string) []byte {
		t.Helper()
		program := exec.Command(os.Getenv("SCRIBE"), arguments...)
		program.Env = []string{"SCRIBE_SERVER=" + node.urls[0]}
		return must(program.Output())(t)
	}
	const ann = `{"at":"2026-03-02T08:00:00Z","user":"ann","did":"login"}`
	for key, events := range map[string][]any{
		"log/app": {ann, strings.Replace(ann, "ann", "bob", 1), ann, strings.Replace(ann, "03-02", "04-01", 1)},
		"renamed": {ann, strings.Replace(ann, "user", "actor", 1)},
		"unknown": {ann},
	} {
		must(direct.Append(ctx, key, events))(t)
	}
	must(direct.Append(ctx, "log/bank", []any{`{"Posted":"3/4/2026 4:05 PM","User":"ann"}`}))(t)
	for _, key := range []string{"log/app", "renamed", "raced"} {
		command(t, "describe", key, "--time=at", "--who=user", "--what=did")
	}
	command(t, "describe", "log/bank", "--time=Posted", "--format=%m/%d/%Y %I:%M %p", "--zone=America/New_York", "--who=User")
	march := Query{Prefix: "log/", Filter: "@who:ann", Time: Described, From: "2026-03-01", Until: "2026-04-01"}
	file := filepath.Join(t.TempDir(), "result")

	// changing is a server that makes pages of two results, and changes each request for a page or a part, and its response.
	changing := func(t *testing.T, changeQuery, changeBody func(string) string) string {
		isChanged := func(request *http.Request) bool {
			return request.URL.Path == "/v1/query" || request.URL.Path == "/v1/evidence"
		}
		return forge(t, node.urls[0], func(request *http.Request) {
			if isChanged(request) {
				request.URL.RawQuery = strings.Replace(changeQuery(request.URL.RawQuery), "limit=1000", "limit=2", 1)
			}
		}, func(response *http.Response) {
			if isChanged(response.Request) {
				replaceBody(&response.Body, response.Header, &response.ContentLength, changeBody)
			}
		})
	}
	through := func(t *testing.T, changeQuery, changeBody func(string) string) *Ledger {
		return must(Connect(changing(t, changeQuery, changeBody), VKey(node.vkey)))(t)
	}
	replacing := func(old, changed string) func(string) string { return strings.NewReplacer(old, changed).Replace }
	fails := func(t *testing.T, err error, kind any, text string) {
		t.Helper()
		if !errors.As(err, kind) || !strings.Contains(err.Error(), text) {
			t.Errorf("expected %q, found %v", text, err)
		}
	}

	t.Run("results", func(t *testing.T) { // [QUERY-12] over several pages; a plain query sends and shows nothing new
		plain := through(t, replacing("described", "refused"), strings.Clone).Query(ctx, Query{Prefix: "log/", Filter: "user:ann"})
		if found := must(collect(plain, resultIndex))(t); len(found) != 3 || plain.Streams() != nil || plain.Roles().Who != nil {
			t.Errorf("found %v, %v and %v", found, plain.Streams(), plain.Roles())
		}
		show := func(queried Queried, roles Roles) string {
			return fmt.Sprint(queried.EventTime.Format(time.DateTime), roles.Who, roles.What, roles.Object)
		}
		ledger := through(t, strings.Clone, strings.Clone)
		proved, listed := ledger.Query(ctx, march), ledger.Unverified().Query(ctx, march)
		const login = "2026-03-02 08:00:00[ann] [login] []"
		for _, found := range [][]string{
			must(collect(proved, func(one *QueryResult) string { return show(one.Queried, proved.Roles()) }))(t),
			must(collect(listed, func(one *ListedResult) string { return show(one.Queried, listed.Roles()) }))(t),
		} {
			if !slices.Equal(found, []string{"2026-03-04 21:05:00[ann] [] []", login, login}) {
				t.Errorf("found %q", found)
			}
		}
		var stored, shown any
		err := errors.Join(json.Unmarshal(command(t, "describe", "log/", "--output=json"), &stored),
			json.Unmarshal(must(json.Marshal(proved.Streams()))(t), &shown))
		if err != nil || !reflect.DeepEqual(stored, shown) || !slices.Equal(proved.Summary().Open, []string{"unproved"}) {
			t.Errorf("found %v, %v and %v", err, shown, proved.Summary().Open)
		}
		_, err = through(t, replacing("time=at", "time="+url.QueryEscape(Described)), strings.Clone).Query(ctx, Query{Time: "at"}).Count()
		fails(t, err, new(*Refused), "invalid_argument: time")
	})

	t.Run("erased meanwhile", func(t *testing.T) { // [QUERY-12] an erased version has no roles, although its page had them
		gone := must(direct.Append(ctx, "raced", []any{`{"at":"soon","user":"ann"}`}))(t)[0]
		query := march
		query.Prefix, query.Undecided, query.OnWarning = "raced", true, func(string) {}
		results := through(t, strings.Clone, func(page string) string {
			direct.Erase(ctx, Order{Key: "raced", OnlyIndexes: true, Indexes: []uint64{gone.Index}, NoTombstones: true})
			return page
		}).Query(ctx, query)
		found := must(collect(results, func(one *QueryResult) string { return fmt.Sprint(one.Undecided, results.Roles().Who) }))(t)
		if !slices.Equal(found, []string{"erased[]"}) {
			t.Errorf("found %q", found)
		}
	})

	t.Run("missing", func(t *testing.T) { // [QUERY-14] a role that an event lacks is a missing field
		told := ""
		summary := must(direct.Query(ctx, Query{Prefix: "renamed", Filter: "@who:ann", Time: Described, OnWarning: func(text string) { told += text }}).Count())(t)
		isOpen, isTold := slices.Contains(summary.Open, "missing_field"), strings.Contains(told, "“@who” is missing in 1 of")
		expectEqual(t, []any{summary.MissingFields, isOpen, isTold}, "[[@who] true true]")
	})

	t.Run("wrong pages", func(t *testing.T) { // [QUERY-13] descriptions or roles that are missing, change or repeat
		for _, lie := range []struct{ time, old, changed, said string }{
			{Described, `"streams":`, `"other":`, "no streams"},
			{Described, `"streams":[`, `"streams":[{"keys":"log/app"},`, "two descriptions"},
			{Described, `"streams":[`, `"streams":[null,`, "no keys"},
			{Described, `"roles":`, `"other":`, "list of texts"},
			{Described, `"who":["ann"]`, `"who":[1]`, "list of texts"},
			{"", `"entries":`, `"streams":[],"entries":`, "plain query has descriptions"},
		} {
			_, err := collect(through(t, strings.Clone, replacing(lie.old, lie.changed)).Query(ctx, Query{Prefix: "log/", Time: lie.time}), resultIndex)
			fails(t, err, new(*UnexpectedAnswer), lie.said)
		}
		field := "at"
		_, err := collect(through(t, strings.Clone, func(page string) string {
			field += "t"
			return strings.Replace(page, `"time":"at"`, `"time":"`+field+`"`, 1)
		}).Query(ctx, march), resultIndex)
		fails(t, err, new(*UnexpectedAnswer), "first in its streams")
		doubled := through(t, strings.Clone, replacing(`"streams":`, `"streams":[{"keys":"log/app","ignore":true}],"streams":`)).Query(ctx, march)
		if must(doubled.Count())(t); doubled.Streams()[0].Ignore {
			t.Errorf("two lists were merged: %v", doubled.Streams())
		}
	})

	t.Run("refusals", func(t *testing.T) { // [QUERY-15] [SIGNED-7] a ledger without descriptions
		const said = "not_found: no stream has a description"
		ledger := connect(t, startNode(t))
		_, err := ledger.Query(ctx, march).Count()
		fails(t, err, new(*Refused), said)
		fails(t, ledger.Unverified().DownloadSignedResult(ctx, file, march), new(*Refused), said)
	})

	t.Run("download", func(t *testing.T) { // [SIGNED-7] the file has the rules that were requested
		for _, lie := range []struct{ time, old, changed string }{
			{Described, "described=true", "described=false"},
			{"", "proves=", "described=true&proves="},
			{Described, `"rules":3`, `"rules":4`},
			{Described, `"sessions":`, `"other":`},
			{Described, `"rules":3`, `"rules":3,"zone":null`},
			{"", `"zone":`, `"other":`},
			{"", `"rules":3`, `"rules":3,"sessions":[]`},
			{Described, `"streams":`, `"other":`},
			{"", `"rules":3`, `"rules":3,"streams":[]`},
			{Described, `"time":"@time"`, `"time":null`},
		} {
			change := replacing(lie.old, lie.changed)
			err := through(t, change, change).Unverified().DownloadSignedResult(ctx, file, Query{Prefix: "log/", Time: lie.time})
			fails(t, err, new(*VerificationFailed), "another question")
		}
		if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a file is left: %v", err)
		}
		if err := direct.Unverified().DownloadSignedResult(ctx, file, march); err != nil {
			t.Fatal(err)
		}
		verdict := string(command(t, "verify", "--conclusive=false", file, "--vkey", node.vkey, "--output=json"))
		if !strings.Contains(verdict, `"results":3,`) || !strings.Contains(verdict, `"conclusive":true`) {
			t.Errorf("found %s", verdict)
		}
	})
}
