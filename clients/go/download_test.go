package scribe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestDownloadSignedResult(t *testing.T) {
	node := startNode(t)
	ctx := context.Background()
	direct := connect(t, node)
	// One more than a part has.
	events := make([]any, 1001)
	for n := range events {
		events[n] = fmt.Sprintf(`{"n":%d,"at":"2026-03-02T09:30:00Z"}`, n)
	}
	size := must(direct.Append(ctx, "log", events))(t)[500].Index
	bounded := Query{Prefix: "log", Filter: " n>3\n", Time: `"at"`, From: "2026-03-01", Until: "2026-04-01",
		Since: 1, AppendedSince: "1h", At: &size, Limit: 2, OldestFirst: true}
	folder := t.TempDir()
	file := filepath.Join(folder, "result")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	download := func(query Query, urls ...string) error {
		return connect(t, &running{urls: urls, vkey: node.vkey}).Unverified().DownloadSignedResult(ctx, file, query)
	}
	verifies := func(t *testing.T, err error, results int) {
		t.Helper()
		printed, failure := exec.Command(os.Getenv("SCRIBE"), "verify", "--conclusive=false", file, "--vkey", node.vkey, "--output=json").CombinedOutput()
		if err != nil || failure != nil || !strings.Contains(string(printed), fmt.Sprintf(`"results":%d,`, results)) {
			t.Errorf("%v, %v: %s", err, failure, printed)
		}
	}
	fails := func(t *testing.T, err error, kind any, text string) {
		t.Helper()
		if !errors.As(err, kind) || !strings.Contains(err.Error(), text) {
			t.Errorf("expected %q, found %v", text, err)
		}
	}
	// rewording is a server that changes the parameters of each request.
	rewording := func(pattern, replacement string) string {
		return forge(t, node.urls[0], func(request *http.Request) {
			request.URL.RawQuery = regexp.MustCompile(pattern).ReplaceAllString(request.URL.RawQuery, replacement)
		}, func(*http.Response) {})
	}
	// omitting is a server that removes text from each answer.
	omitting := func(pattern string) string {
		return forge(t, node.urls[0], func(*http.Request) {}, func(response *http.Response) {
			replaceBody(&response.Body, response.Header, &response.ContentLength, func(text string) string {
				return regexp.MustCompile(pattern).ReplaceAllString(text, "")
			})
		})
	}

	t.Run("failures", func(t *testing.T) { // [SIGNED-2] [SIGNED-3] [SIGNED-4] each leaves the old file
		undecided := bounded
		undecided.Undecided = true
		for name := range strings.FieldsSeq("prefix filter time from until since appended_since at limit oldest_first undecided") {
			fails(t, download(undecided, rewording(`^`+name+`=[^&]*&|&`+name+`=[^&]*`, "")), new(*VerificationFailed), "another question")
		}
		for gone, text := range map[string]string{`\{"end".*\n`: "not whole", `\{"result".*\n`: "not whole", `^.*\n`: "does not begin"} {
			fails(t, download(Query{Filter: "n:1"}, omitting(gone)), new(*UnexpectedAnswer), text)
		}
		fails(t, download(Query{}, rewording(`cursor=[^&]*&`, "")), new(*UnexpectedAnswer), "does not lead")
		fails(t, download(Query{}, rewording("proves=", "later=1&proves=")), new(*Refused), "unknown_parameter")
		fails(t, download(Query{CountBy: "n"}, node.urls[0]), new(*InvalidArgument), "CountBy")
		fails(t, direct.Unverified().DownloadSignedResult(ctx, folder, Query{}), new(*InvalidArgument), "regular file")
		ending, cancel := context.WithCancel(ctx)
		defer cancel()
		fails(t, direct.Unverified().DownloadSignedResult(ending, file, Query{Progress: func(_, _ uint64) { cancel() }}), new(*Unreachable), "ended by the caller")
		if files := must(os.ReadDir(folder))(t); len(files) != 1 || string(must(os.ReadFile(file))(t)) != "old" {
			t.Errorf("the old file is changed, or not alone: %v", files)
		}
	})

	t.Run("options", func(t *testing.T) { // [SIGNED-1] [SIGNED-4] [SIGNED-6] a private file stays private; the older verifier names the command
		verifies(t, download(bounded, node.urls[0]), 2)
		verifies(t, download(Query{Since: 1e6, Undecided: true}, node.urls[0]), 0)
		if mode := must(os.Stat(file))(t).Mode(); mode != 0o600 {
			t.Errorf("the file has the mode %v", mode)
		}
		_, err := verifyEvidence(must(os.ReadFile(file))(t), direct.checkSigned, nil)
		fails(t, err, new(*NeedsNewerVersion), "`scribe verify FILE` does")
	})

	t.Run("other nodes", func(t *testing.T) { // [SIGNED-1] it continues at the next one after a failure
		dying := forge(t, node.urls[0], func(*http.Request) {}, func(response *http.Response) {
			if response.Request.URL.Query().Has("cursor") {
				response.StatusCode = http.StatusBadGateway
			}
		})
		verifies(t, download(Query{Prefix: "log"}, dying, node.urls[0]), len(events))
	})
}
