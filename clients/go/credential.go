package scribe

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	tokenRefreshInterval = time.Minute
	tokenFileLengthMax   = 64 << 10
)

var (
	jwtForm       = regexp.MustCompile(`^e[\w-]+\.[\w-]*\.[\w-]*$`)
	principalForm = regexp.MustCompile(`^[!-~]*$`)
)

// A tokenSource returns the token for a request, or "" for none. After a refusal, it looks for a newer one at once. It is a
// function, so that no printed value shows the token.
type tokenSource func(wasRefused bool) string

func checkedToken(text string) (string, error) {
	// A line from a file has an end.
	token := strings.TrimSpace(text)
	if !tokenForm.MatchString(token) && !jwtForm.MatchString(token) {
		return "", invalid("a token is `scribe_` and 38 letters and digits, or a JWT; the text given is not")
	}
	return token, nil
}

func readTokenFile(path string) (string, error) {
	var text []byte
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		text, err = io.ReadAll(io.LimitReader(file, tokenFileLengthMax))
	}
	if err != nil {
		// The error does not repeat the path, which may be a token in the wrong place.
		if withPath, ok := errors.AsType[*fs.PathError](err); ok {
			err = withPath.Err
		}
		return "", invalid("the token file cannot be read: %v; hint: pass a file's name", err)
	}
	return checkedToken(strings.TrimPrefix(string(text), "\ufeff"))
}

// tokenFromFile reads the file now, and again after each interval.
func tokenFromFile(path string, interval time.Duration) (tokenSource, error) {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	token, err := readTokenFile(path)
	if err != nil {
		return nil, err
	}
	var lock sync.Mutex
	readAt := time.Now()
	return func(wasRefused bool) string {
		lock.Lock()
		defer lock.Unlock()
		if wasRefused || time.Since(readAt) >= interval {
			readAt = time.Now()
			// The token stays while the file is missing or has none: a writer may be replacing it.
			if newer, err := readTokenFile(path); err == nil {
				token = newer
			}
		}
		return token
	}, nil
}

// newTokenSource chooses among the options and the token of an address.
func newTokenSource(chosen *settings, inAddress string) (tokenSource, error) {
	token := strings.TrimSpace(chosen.token)
	switch {
	case !principalForm.MatchString(chosen.principal):
		return nil, invalid("Principal is the name of one principal, found something else")
	case chosen.tokenFile != nil && token != "":
		return nil, invalid("a client needs one of Token and TokenFile, found both")
	case chosen.tokenFile != nil:
		return tokenFromFile(*chosen.tokenFile, tokenRefreshInterval)
	case token == "":
		return func(bool) string { return inAddress }, nil
	}
	token, err := checkedToken(token)
	return func(bool) string { return token }, err
}
