package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

// startNode runs a real node until the test ends, and returns its address.
func startNode(t *testing.T) string {
	program := os.Getenv("SCRIBE")
	if program == "" {
		t.Skip("set SCRIBE to the path of the program `scribe`")
	}
	directory := t.TempDir()
	command := exec.Command(program, "serve", "--http-addr", "127.0.0.1:0",
		"--data-dir", filepath.Join(directory, "data"), "--key-dir", filepath.Join(directory, "keys"))
	output, input, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	command.Stdout, command.Stderr = input, input
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	input.Close()
	t.Cleanup(func() {
		command.Process.Signal(syscall.SIGTERM)
		command.Wait()
	})
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if url := regexp.MustCompile(`http://\S+`).FindString(lines.Text()); url != "" {
			go io.Copy(io.Discard, output)
			return url
		}
	}
	t.Fatal("scribe ended")
	return ""
}

func TestConfigHistory(t *testing.T) {
	t.Setenv("SCRIBE_SERVER", startNode(t))
	t.Setenv("SCRIBE_VKEY", "")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	file := filepath.Join(t.TempDir(), "app.toml")
	call := func(arguments ...string) string {
		t.Helper()
		var output bytes.Buffer
		if err := run(context.Background(), arguments, &output); err != nil {
			t.Fatal(err)
		}
		return output.String()
	}
	save := func(text string) string {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		words := strings.Fields(call("save", file))
		return words[len(words)-1]
	}
	first := save("port = 80\nuser = \"www\"\n")
	second := save("port = 8080\nuser = \"www\"\n")
	if again := save("port = 8080\nuser = \"www\"\n"); again != second {
		t.Errorf("an unchanged file was saved again, as version %s", again)
	}
	if log := call("log", file); !strings.HasPrefix(log, second+"\t") || !strings.Contains(log, "\n"+first+"\t") || strings.Count(log, "\n") != 2 {
		t.Errorf("found log %q", log)
	}
	if text := call("show", file, first); text != "port = 80\nuser = \"www\"\n" {
		t.Errorf("found %q", text)
	}
	if text := call("show", file); text != "port = 8080\nuser = \"www\"\n" {
		t.Errorf("found %q", text)
	}
	if text := call("diff", file, first, second); text != "-port = 80\n+port = 8080\n user = \"www\"\n" {
		t.Errorf("found %q", text)
	}
	key, _ := keyOf(file)
	indexes, _ := numbers([]string{second})
	ledger, err := connect()
	if err == nil {
		_, err = ledger.Erase(context.Background(), scribe.Order{Key: key, OnlyIndexes: true, Indexes: indexes, NoTombstones: true})
	}
	if err != nil {
		t.Fatal(err)
	}
	save("port = 81\n")
	if log := call("log", file); !strings.Contains(log, "value gone: request") || !strings.Contains(log, "\n"+first+"\t") {
		t.Errorf("after an erasure, found log %q", log)
	}
	for _, wrong := range [][]string{{"save"}, {"show", file, "x"}, {"diff", file, first}, {"show", file + ".other"}} {
		if err := run(context.Background(), wrong, io.Discard); err == nil {
			t.Errorf("%v: no error", wrong)
		}
	}
}
