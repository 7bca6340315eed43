package scribe

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// Under older rules the same filter finds fewer events, so no file with them is accepted.
const queryRules = 3

var pageRange = regexp.MustCompile(`^\{"result":".*?\\nrange (\d{1,18}) (\d{1,18})\\n`)

// DownloadSignedResult writes the result of a query to a file that the voters have signed. It does not verify the file:
// `scribe verify` does. It checks only that the file has this question, and ends whole. After an error, the path is as it was.
//
// It refuses [Query.CountBy], and never calls [Query.OnWarning]: `scribe verify` names a field that no event has.
func (u Unverified) DownloadSignedResult(ctx context.Context, path string, query Query) error {
	scan := newScan(ctx, u.ledger, query)
	if scan.invalid != nil {
		return scan.invalid
	}
	if query.CountBy != "" {
		return invalid("a signed result has no CountBy; hint: count with Query")
	}
	call := scan.call
	call.path = "/v1/evidence"
	call.query.Set("proves", "query")
	if query.Limit != 0 || query.CountsOnly {
		call.query.Set("limit", strconv.Itoa(query.Limit))
	}
	return writeWhole(path, scan.download)
}

// writeWhole gives a file its name only if `write` succeeds.
func writeWhole(path string, write func(io.Writer) error) error {
	mode := os.FileMode(0o666)
	if old, err := os.Lstat(path); err == nil {
		mode = old.Mode()
	}
	if path == "" || !mode.IsRegular() {
		return invalid("only a regular file can be replaced, and %q is none", path)
	}
	file, err := os.OpenFile(fmt.Sprintf("%s.%x.tmp", path, rand.Uint64()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode.Perm())
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	if err := write(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	// Crash here: the old file is in place, and the temporary one beside it.
	return os.Rename(file.Name(), path)
}

func (s *scan) download(file io.Writer) error {
	var done, total uint64
	for {
		part, header, err := s.ledger.client.send(s.ctx, s.call, "", foundLengthMax)
		if err == nil && !s.call.query.Has("cursor") {
			total, err = s.checkQuestion(part)
		}
		if err != nil {
			return err
		}
		next := header.Get("Scribe-Next")
		leaves := leavesOfPart(part)
		if next != "" && !(leaves > 0 && leaves < total-done && bytes.HasSuffix(part, []byte("\n"))) {
			return unexpected("a part of the signed result does not lead to a next one")
		}
		isCovered := leaves == total-done || s.Limit != 0 && leaves < total-done
		if next == "" && !(isCovered && bytes.HasSuffix(part, []byte("\n{\"end\":true}\n"))) {
			return unexpected("the signed result is not whole, so no file was written")
		}
		if _, err := file.Write(part); err != nil {
			return err
		}
		done += leaves
		if s.Progress != nil {
			s.Progress(done, total)
		}
		if next == "" {
			return nil
		}
		s.call.query.Set("cursor", next)
	}
}

// leavesOfPart adds up the ranges that the part's pages name.
func leavesOfPart(part []byte) (leaves uint64) {
	for len(part) > 0 {
		var line []byte
		line, part, _ = bytes.Cut(part, []byte("\n"))
		if found := pageRange.FindSubmatch(line); found != nil {
			// The pattern allows only numbers that fit.
			start, _ := strconv.ParseUint(string(found[1]), 10, 64)
			end, _ := strconv.ParseUint(string(found[2]), 10, 64)
			leaves += end - min(start, end)
		}
	}
	return leaves
}

// checkQuestion compares the first line with the request. It returns how many leaves the file must cover.
func (s *scan) checkQuestion(part []byte) (uint64, error) {
	var found struct {
		Version                      int `json:"scribe_evidence"`
		Proves, Prefix, Filter, Time string
		FromMs                       *int64 `json:"from_ms"`
		UntilMs                      *int64 `json:"until_ms"`
		AppendedSinceMs              *int64 `json:"appended_since_ms"`
		Since, At                    uint64
		Limit                        *int
		OldestFirst                  bool `json:"oldest_first"`
		Undecided                    bool
		Rules                        int
		Streams, Sessions, Zone      json.RawMessage
	}
	line, _, _ := bytes.Cut(part, []byte("\n"))
	if json.Unmarshal(line, &found) != nil || found.Version != 2 || found.Proves != "query" {
		return 0, unexpected("the answer does not begin as a signed result")
	}
	isMoment := func(foundMs *int64, name string) bool {
		asked := s.call.query.Get(name)
		if foundMs == nil || asked == "" {
			return foundMs == nil && asked == ""
		}
		// Any time fits an age: only the node's clock says what that means.
		return ageForm.MatchString(asked) || *foundMs == parseTime(asked)
	}
	var zone *StreamZone
	isOfKind := found.Streams == nil && found.Sessions == nil && unquotedField(found.Time) == unquotedField(s.Time) &&
		json.Unmarshal(found.Zone, &zone) == nil && isZone(zone, s.Zone)
	if s.Time == Described {
		isOfKind = bytes.HasPrefix(found.Streams, []byte("[")) && bytes.HasPrefix(found.Sessions, []byte("[")) &&
			found.Time == "@time" && found.Zone == nil
	}
	hasLimit := (found.Limit != nil) == s.call.query.Has("limit") && (found.Limit == nil || *found.Limit == s.Limit)
	fits := found.Rules == queryRules && isOfKind && found.Prefix == s.Prefix && found.Filter == strings.Trim(s.Filter, filterSpace) &&
		isMoment(found.FromMs, "from") && isMoment(found.UntilMs, "until") && isMoment(found.AppendedSinceMs, "appended_since") &&
		found.Since == s.Since && hasLimit && found.OldestFirst == s.OldestFirst && found.Undecided == s.Undecided
	// A node rounds a size down to the end of a transaction.
	if !fits || s.At != nil && found.At > *s.At {
		return 0, failed("question", fmt.Errorf("the node's file answers another question: %s", line))
	}
	return found.At - min(s.Since, found.At), nil
}

// unquotedField removes the quotes, which the node puts around a field's name only if a filter would need them.
func unquotedField(name string) string {
	inner := name
	if json.Unmarshal([]byte(name), &inner) != nil {
		return name
	}
	return inner
}
