// Command config-history keeps the history of configuration files in a Scribe ledger. See README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

const usage = `usage: config-history save FILE            keep the file as it is now
       config-history log FILE             list its versions, newest first
       config-history show FILE [INDEX]    print a version
       config-history diff FILE A B        compare two versions

SCRIBE_SERVER  the ledger's address, http://127.0.0.1:8001 unless set
SCRIBE_VKEY    the ledger's public key; unless set, the key that it shows the first time`

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, arguments []string, output io.Writer) error {
	if len(arguments) < 2 {
		return errors.New(usage)
	}
	command, file := arguments[0], arguments[1]
	indexes, err := numbers(arguments[2:])
	if err != nil {
		return err
	}
	key, err := keyOf(file)
	if err != nil {
		return err
	}
	ledger, err := connect()
	if err != nil {
		return err
	}
	switch {
	case command == "save" && len(indexes) == 0:
		return save(ctx, ledger, key, file, output)
	case command == "log" && len(indexes) == 0:
		return list(ctx, ledger, key, output)
	case command == "show" && len(indexes) <= 1:
		text, err := read(ctx, ledger, key, indexes...)
		if err == nil {
			_, err = output.Write(text)
		}
		return err
	case command == "diff" && len(indexes) == 2:
		before, err := read(ctx, ledger, key, indexes[0])
		if err != nil {
			return err
		}
		after, err := read(ctx, ledger, key, indexes[1])
		if err != nil {
			return err
		}
		_, err = io.WriteString(output, diff(string(before), string(after)))
		return err
	}
	return errors.New(usage)
}

// connect trusts SCRIBE_VKEY, or the key that the ledger showed the first time. It remembers what it has seen, so that
// the ledger cannot forget a version later.
func connect() (*scribe.Ledger, error) {
	home, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	home = filepath.Join(home, "config-history")
	if err := os.MkdirAll(home, 0o700); err != nil {
		return nil, err
	}
	trust := scribe.FirstUse(filepath.Join(home, "ledger.trust"))
	if key := os.Getenv("SCRIBE_VKEY"); key != "" {
		trust = scribe.VKey(key)
	}
	address := os.Getenv("SCRIBE_SERVER")
	if address == "" {
		address = "http://127.0.0.1:8001"
	}
	return scribe.Connect(address, trust, scribe.Pin(filepath.Join(home, "ledger.checkpoint")))
}

// keyOf is config/<machine>/<path>.
func keyOf(file string) (string, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	machine, err := os.Hostname()
	return "config/" + machine + filepath.ToSlash(path), err
}

func save(ctx context.Context, ledger *scribe.Ledger, key, file string, output io.Writer) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	// Two programs that save at the same time must not hide each other's version.
	condition := scribe.IfAbsent()
	newest, err := ledger.Get(ctx, key)
	var erased *scribe.Erased
	if errors.As(err, &erased) {
		condition = scribe.IfIndex(erased.Version.Index)
	} else if err == nil {
		if string(newest.Value) == string(text) {
			fmt.Fprintf(output, "unchanged since version %d\n", newest.Index)
			return nil
		}
		condition = scribe.IfIndex(newest.Index)
	} else if !errors.Is(err, scribe.ErrNotFound) {
		return err
	}
	author := "unknown"
	if who, err := user.Current(); err == nil {
		author = who.Username
	}
	saved, err := ledger.Put(ctx, key, text, condition, scribe.Metadata("saved-by", author))
	var refused *scribe.Refused
	if errors.As(err, &refused) && refused.Code == "condition_failed" {
		return errors.New("another program saved this file at the same time; look at the log, then save again")
	} else if err != nil {
		return err
	}
	fmt.Fprintf(output, "saved as version %d\n", saved.Index)
	return nil
}

func list(ctx context.Context, ledger *scribe.Ledger, key string, output io.Writer) error {
	for version, err := range ledger.History(ctx, key) {
		if err != nil {
			return err
		}
		what := "deleted"
		if version.Kind == scribe.KindPut {
			entry, err := ledger.Get(ctx, key, scribe.Index(version.Index))
			var erased *scribe.Erased
			switch {
			case errors.As(err, &erased):
				what = "value gone: " + erased.Erasure.Ground
			case err != nil:
				return err
			default:
				what = fmt.Sprintf("%d bytes, saved by %q", len(entry.Value), entry.Metadata["saved-by"])
			}
		}
		fmt.Fprintf(output, "%d\t%s\t%s\n", version.Index, version.Time.Local().Format(time.DateTime), what)
	}
	return nil
}

func read(ctx context.Context, ledger *scribe.Ledger, key string, index ...uint64) ([]byte, error) {
	var options []scribe.ReadOption
	if len(index) > 0 {
		options = append(options, scribe.Index(index[0]))
	}
	entry, err := ledger.Get(ctx, key, options...)
	if err != nil {
		return nil, err
	}
	return entry.Value, nil
}

func numbers(texts []string) ([]uint64, error) {
	var numbers []uint64
	for _, text := range texts {
		number, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("a version is a number from the log, found %q", text)
		}
		numbers = append(numbers, number)
	}
	return numbers, nil
}

// diff returns all lines of both texts: "-" before those of the first alone, "+" before those of the second alone.
func diff(before, after string) string {
	a, b := linesOf(before), linesOf(after)
	// same[i][j] is the number of lines that a[i:] and b[j:] have in common, in order.
	same := make([][]int, len(a)+1)
	for i := len(a); i >= 0; i-- {
		same[i] = make([]int, len(b)+1)
		for j := len(b) - 1; j >= 0 && i < len(a); j-- {
			if same[i][j] = max(same[i+1][j], same[i][j+1]); a[i] == b[j] {
				same[i][j] = same[i+1][j+1] + 1
			}
		}
	}
	var out strings.Builder
	for i, j := 0, 0; i < len(a) || j < len(b); {
		switch {
		case i < len(a) && j < len(b) && a[i] == b[j]:
			out.WriteString(" " + a[i])
			i, j = i+1, j+1
		case j == len(b) || i < len(a) && same[i+1][j] >= same[i][j+1]:
			out.WriteString("-" + a[i])
			i++
		default:
			out.WriteString("+" + b[j])
			j++
		}
	}
	return out.String()
}

// linesOf returns the lines with their ends. The last one gets a visible end if it has none.
func linesOf(text string) []string {
	lines := strings.SplitAfter(text, "\n")
	last := len(lines) - 1
	if lines[last] == "" {
		return lines[:last]
	}
	lines[last] += " (no newline at the end)\n"
	return lines
}
