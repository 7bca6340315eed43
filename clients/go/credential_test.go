package scribe

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestTokenFile(t *testing.T) { // [TRUST-7] read again after a refusal and after the interval; a bad file changes nothing
	file := filepath.Join(t.TempDir(), "token")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	sent := make(chan string, 8)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent <- r.Header.Get("Scribe-Principal") + " " + r.Header.Get("Authorization")
		if !strings.HasSuffix(r.Header.Get("Authorization"), r.URL.Path[1:]) {
			http.Error(w, `{"type":"urn:scribe-ledger:problem:unauthorized","code":"unauthorized"}`, http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	write("eyJ.1.x\n")
	asker := &client{nodes: must(newNodes(&settings{addresses: []string{server.URL}, tokenFile: &file, principal: "shop"}))(t)}
	write("eyJ.2.x")
	for _, step := range []struct {
		accepted string
		tokens   []string
	}{{"eyJ.1.x", []string{"eyJ.1.x"}}, {"eyJ.2.x", []string{"eyJ.1.x", "eyJ.2.x"}}, {"none", []string{"eyJ.2.x"}}} {
		_, _, err := asker.send(context.Background(), newCall(http.MethodGet, "/"+step.accepted), "", 100)
		var tokens []string
		for len(sent) > 0 {
			tokens = append(tokens, strings.TrimPrefix(<-sent, "shop Bearer "))
		}
		if !slices.Equal(tokens, step.tokens) || hasCode(err, "unauthorized") != (step.accepted == "none") {
			t.Errorf("sent %v, wanted %v: %v", tokens, step.tokens, err)
		}
	}

	alwaysDue := must(tokenFromFile(file, 0))(t)
	for _, text := range []string{"eyJ.3.x", ""} {
		write(text)
		if token := alwaysDue(false); token != "eyJ.3.x" {
			t.Errorf("the token is %q", token)
		}
	}
	misplaced := "eyJ.secret.x"
	for _, wrong := range []*settings{{tokenFile: &file}, {tokenFile: &misplaced}, {token: "eyJsecret"}, {principal: "a\nb"}} {
		if _, err := newNodes(wrong); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%v", err)
		}
	}
	write("eyJ.1.x")
	if _, err := newNodes(&settings{addresses: []string{"http://ledger"}, tokenFile: &file}); err == nil {
		t.Error("a token would go unencrypted")
	}
}
