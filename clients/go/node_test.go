package scribe

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A running is a real node or cluster, as `scribe` prints it.
type running struct {
	urls []string
	pids []int
	vkey string
	keys string
}

// start runs the program in SCRIBE until the test ends, and reads its output up to `ready`.
func start(t *testing.T, ready string, arguments ...string) *running {
	t.Helper()
	program := os.Getenv("SCRIBE")
	if program == "" {
		t.Skip("set SCRIBE to the path of the program `scribe` to test against a real node")
	}
	directory := t.TempDir()
	arguments = append(arguments, "--data-dir", filepath.Join(directory, "data"))
	found := &running{keys: filepath.Join(directory, "keys")}
	if arguments[0] == "serve" && !slices.Contains(arguments, "--key-dir") {
		arguments = append(arguments, "--key-dir", found.keys)
	}
	command := exec.Command(program, arguments...)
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
	var log bytes.Buffer
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&log, lines.Text())
		words := strings.Fields(lines.Text())
		for at, word := range words {
			switch {
			case strings.HasPrefix(word, "http") && strings.Contains(word, "://") && words[0] != "curl" && words[0] != "console":
				found.urls = append(found.urls, word)
			case word == "pid":
				pid, _ := strconv.Atoi(words[at+1])
				found.pids = append(found.pids, pid)
			case word == "key" && words[0] == "public":
				found.vkey = words[at+1]
			}
		}
		if strings.Contains(lines.Text(), ready) && found.vkey != "" {
			go io.Copy(io.Discard, output)
			return found
		}
	}
	t.Fatalf("scribe ended: %s", log.String())
	return nil
}

func startNode(t *testing.T, arguments ...string) *running {
	t.Helper()
	return start(t, "public key", append([]string{"serve", "--http-addr", "127.0.0.1:0"}, arguments...)...)
}

func connect(t *testing.T, node *running, options ...Option) *Ledger {
	t.Helper()
	ledger, err := Connect(node.urls[0], append([]Option{VKey(node.vkey), Nodes(node.urls[1:]...)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	return ledger
}

// must ends the test with an error; it passes a result on.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func TestNode(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	ledger := connect(t, node)

	t.Run("put and get", func(t *testing.T) { // [READ-1] [READ-7] [WRITE-1] [PROOF-5] every key, with metadata
		for _, key := range []string{"greeting", ".", "..", "a/b", "a b+c%20?#", "ä/…", "\xff\x00/\xfe", strings.Repeat("k", 1024)} {
			sent := must(ledger.Put(ctx, key, []byte("hello "+key), ContentType("text/plain"), Metadata("unit", "kg – ü")))(t)
			found := must(ledger.Get(ctx, key))(t)
			if string(found.Value) != "hello "+key || found.Key != key || found.Index != sent.Index ||
				found.ContentType != "text/plain" || found.Metadata["unit"] != "kg – ü" || found.Kind != KindPut ||
				found.TreeSize <= found.Index || time.Since(found.Time).Abs() > time.Minute {
				t.Errorf("%q: found %+v", key, found)
			}
			if text := fmt.Sprint(found); !strings.HasPrefix(text, fmt.Sprintf("put %q at index %d", key, found.Index)) {
				t.Errorf("printed as %s", text)
			}
		}
	})
	t.Run("latest and keys", func(t *testing.T) { // [READ-9] [READ-10] proved as of a number of entries
		old, put := must(ledger.Put(ctx, "state/a", []byte("old")))(t), must(ledger.Put(ctx, "state/a", []byte("new")))(t)
		found := must(ledger.Latest(ctx, "state/a"))(t)
		if found.Entry == nil || found.Entry.Index != put.Index || string(found.Entry.Value) != "new" || found.AsOf <= put.Index {
			t.Errorf("found %+v", found)
		}
		if found := must(ledger.Latest(ctx, "state/a", At(put.Index)))(t); found.Entry == nil || found.Entry.Index != old.Index {
			t.Errorf("found %+v", found)
		}
		must(ledger.Put(ctx, "state/b", nil))(t)
		gone := must(ledger.Delete(ctx, "state/a"))(t)
		if found := must(ledger.Latest(ctx, "state/a"))(t); found.Entry != nil || found.Deleted == nil || found.Deleted.Index != gone.Index {
			t.Errorf("found %+v", found)
		}
		if found := must(ledger.Latest(ctx, "state/"))(t); found.Entry != nil || found.Deleted != nil {
			t.Errorf("found %+v", found)
		}
		now, before := must(ledger.Keys(ctx, "state/"))(t), must(ledger.Keys(ctx, "state/", At(gone.Index)))(t)
		if !slices.Equal(now.Keys, []string{"state/b"}) || !slices.Equal(before.Keys, []string{"state/a", "state/b"}) {
			t.Errorf("found %v, before %v", now, before)
		}
		if _, err := ledger.Latest(ctx, "state/a", Index(1)); err == nil {
			t.Error("an answer is about an index")
		}
	})
	t.Run("not found", func(t *testing.T) { // [READ-1] [READ-2] never written, and deleted
		must(ledger.Put(ctx, "gone", nil))(t)
		tombstone := must(ledger.Delete(ctx, "gone"))(t)
		if tombstone.Kind != KindDelete {
			t.Errorf("found %+v", tombstone)
		}
		// [PROOF-1] A tombstone has no value, also no empty one.
		if _, err := ledger.Verify(ctx, "gone", nil, tombstone.Receipt); stepOf(t, err) != "value" {
			t.Errorf("found %v", err)
		}
		for _, key := range []string{"gone", "never"} {
			if _, err := ledger.Get(ctx, key); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s: found %v", key, err)
			}
		}
	})
	t.Run("versions", func(t *testing.T) { // [READ-1] [READ-3] [WRITE-3] older versions and conditions
		first := must(ledger.Put(ctx, "v", []byte("1"), IfAbsent()))(t)
		second := must(ledger.Put(ctx, "v", []byte("2"), IfIndex(first.Index)))(t)
		third := must(ledger.Delete(ctx, "v", IfIndex(second.Index)))(t)
		for name, option := range map[string]ReadOption{
			"index": Index(first.Index), "size": At(second.Index), "time": AtTime(first.Time),
		} {
			found, err := ledger.Get(ctx, "v", option)
			if err != nil || found.Index != first.Index && name != "time" {
				t.Errorf("%s: found %+v, %v", name, found, err)
			}
		}
		var indexes []uint64
		for version, err := range ledger.History(ctx, "v") {
			indexes = append(indexes, must(version, err)(t).Index)
		}
		if !slices.Equal(indexes, []uint64{third.Index, second.Index, first.Index}) {
			t.Errorf("found %v", indexes)
		}
		for version, err := range ledger.History(ctx, "no/such") {
			t.Errorf("found %v, %v", version, err)
		}
		var refused *Refused
		_, err := ledger.Put(ctx, "v", nil, IfIndex(first.Index))
		if !errors.As(err, &refused) || refused.Code != "condition_failed" || *refused.CurrentIndex != third.Index {
			t.Errorf("found %v", err)
		}
	})
	t.Run("idempotency", func(t *testing.T) { // [WRITE-2] the same write under one key is appended once
		first := must(ledger.Put(ctx, "once", []byte("1"), IdempotencyKey("k-1")))(t)
		again := must(ledger.Put(ctx, "once", []byte("1"), IdempotencyKey("k-1")))(t)
		if first.Index != again.Index {
			t.Errorf("found indexes %d and %d", first.Index, again.Index)
		}
		var refused *Refused
		if _, err := ledger.Put(ctx, "once", []byte("2"), IdempotencyKey("k-1")); !errors.As(err, &refused) || refused.Code != "idempotency_mismatch" {
			t.Errorf("found %v", err)
		}
	})
	t.Run("appended", func(t *testing.T) { // [WRITE-1] returns before the checkpoint, is verified later
		appended := must(ledger.Unverified().Put(ctx, "fast", []byte("1")))(t)
		if entry := must(appended.Verify(ctx))(t); entry.Index != appended.Index || string(entry.Value) != "1" {
			t.Errorf("found %+v", entry)
		}
		appended = must(ledger.Unverified().Delete(ctx, "fast"))(t)
		must(appended.Verify(ctx))(t)
	})
	t.Run("archived", func(t *testing.T) { // [WRITE-5] waits for the archive, and is refused without one
		var refused *Refused
		if _, err := ledger.Put(ctx, "nowhere", []byte("1"), Archived()); !errors.As(err, &refused) || refused.Code != "not_supported" {
			t.Errorf("found %v", err)
		}
		archive := t.TempDir()
		must(connect(t, startNode(t, "--archive", "file://"+archive)).Put(ctx, "kept", []byte("1"), Archived()))(t)
		if pieces := must(filepath.Glob(filepath.Join(archive, "log", "*", "*")))(t); len(pieces) == 0 {
			t.Error("the archive is empty")
		}
	})
	t.Run("large value", func(t *testing.T) { // [READ-4] 8 MiB, also through a watch, which leaves it out
		large := bytes.Repeat([]byte("0123456\xff"), 1<<20)
		put := must(ledger.Put(ctx, "large/1", large))(t)
		for entry, err := range ledger.Watch(ctx, FromIndex(put.Index), Prefix("large/")) {
			if !bytes.Equal(must(entry, err)(t).Value, large) {
				t.Error("found another value")
			}
			break
		}
		var refused *Refused
		if _, err := ledger.Put(ctx, "large/2", append(large, 0)); !errors.As(err, &refused) || refused.Code != "value_too_large" {
			t.Errorf("found %v", err)
		}
	})
	t.Run("until now", func(t *testing.T) { // [READ-8] a watch ends at the tree size of its beginning, also if no entry matches
		must(ledger.Put(ctx, "then/1", nil))(t)
		put := must(ledger.Put(ctx, "then/2", nil))(t)
		must(ledger.Put(ctx, "other", nil))(t)
		found := ""
		for entry, err := range ledger.Watch(ctx, Prefix("then/"), UntilNow()) {
			found += must(entry, err)(t).Key + " "
			must(ledger.Put(ctx, "then/later", []byte("x")))(t)
		}
		for entry, err := range ledger.Unverified().Watch(ctx, FromIndex(put.Index), Prefix("then/2"), UntilNow()) {
			found += must(entry, err)(t).Key + " "
		}
		for entry, err := range ledger.Watch(ctx, Prefix("never/"), UntilNow()) {
			t.Errorf("found %+v, %v", entry, err)
		}
		for entry, err := range ledger.Watch(ctx, FromIndex(must(ledger.Checkpoint(ctx))(t).Size), UntilNow()) {
			t.Errorf("found %+v, %v", entry, err)
		}
		if found != "then/1 then/2 then/2 " {
			t.Errorf("found %s", found)
		}
	})
	t.Run("save", func(t *testing.T) { // [READ-6] `scribe verify` takes the two files, and so does Verify
		must(ledger.Put(ctx, "saved", []byte("100 EUR")))(t)
		entry, file := must(ledger.Get(ctx, "saved"))(t), filepath.Join(t.TempDir(), "saved")
		if err := entry.Save(file); err != nil {
			t.Fatal(err)
		}
		output, err := exec.Command(os.Getenv("SCRIBE"), "verify", file+".tlog-proof", "--value", file, "--vkey", node.vkey).CombinedOutput()
		if err != nil {
			t.Errorf("%v: %s", err, output)
		}
		must(ledger.Verify(ctx, "saved", entry.Value, entry.Receipt))(t)
		if _, err := ledger.Verify(ctx, "saved", []byte("900 EUR"), entry.Receipt); stepOf(t, err) != "value" {
			t.Errorf("found %v", err)
		}
	})
	t.Run("unverified", func(t *testing.T) { // [READ-5] get, keys, history, entries and watch by the node's word
		unverified := ledger.Unverified()
		put := must(ledger.Put(ctx, "un/1", []byte("\xfe"), Metadata("a", "b")))(t)
		for name, listed := range map[string]func(func(*Listed, error) bool){
			"get": func(yield func(*Listed, error) bool) { yield(unverified.Get(ctx, "un/1")) }, "keys": unverified.Keys(ctx, "un/"),
			"history": unverified.History(ctx, "un/1"), "entries": unverified.Entries(ctx, put.Index),
			"watch": unverified.Watch(ctx, FromIndex(put.Index)),
		} {
			for entry, err := range listed {
				if entry = must(entry, err)(t); entry.Key != "un/1" || entry.Index != put.Index ||
					name != "keys" && name != "history" && string(entry.Value) != "\xfe" {
					t.Errorf("%s: found %+v", name, entry)
				}
				break
			}
		}
		count := 0
		for _, err := range unverified.Entries(ctx, 0) {
			if count++; err != nil {
				t.Fatal(err)
			}
		}
		if checkpoint := must(ledger.Checkpoint(ctx))(t); uint64(count) != checkpoint.Size {
			t.Errorf("found %d entries of %d", count, checkpoint.Size)
		}
	})
	t.Run("many", func(t *testing.T) { // [WRITE-4] results in order, verified; refusals alone do not end it
		writes := func(yield func(Write) bool) {
			for at := range 2_500 {
				write := Write{Key: fmt.Sprintf("many/%d", at), Value: []byte(strconv.Itoa(at)), Metadata: map[string]string{"n": "1"}}
				switch at {
				case 3:
					write.Key = ""
				case 5:
					write.Value = make([]byte, 9<<20) // As escaped text its line would be too long, and end the upload.
				case 7:
					write = Write{Key: "many/6", Delete: true}
				case 8:
					write.Value = bytes.Repeat([]byte("\xff"), 2<<20)
				}
				if !yield(write) {
					return
				}
			}
		}
		at, last, told := 0, uint64(0), 0
		for entry, err := range ledger.PutMany(ctx, writes, Progress(func(done int) { told = done })) {
			var refused *Refused
			var argument *InvalidArgument
			switch {
			case at == 3 && errors.As(err, &argument), at == 5 && errors.As(err, &refused) && refused.Code == "value_too_large":
			case err != nil:
				t.Fatalf("%d: %v", at, err)
			case at == 7 && entry.Kind != KindDelete, entry.Index <= last, at > 8 && string(entry.Value) != strconv.Itoa(at):
				t.Errorf("%d: found %+v", at, entry)
			default:
				last = entry.Index
			}
			at++
		}
		if at != 2_500 || told != at {
			t.Errorf("%d results, told %d", at, told)
		}
	})
	t.Run("pin", func(t *testing.T) { // [TRUST-2] [TRUST-5] files for the key and the largest checkpoint
		trust, pin := filepath.Join(t.TempDir(), "trust"), filepath.Join(t.TempDir(), "pin")
		first := must(Connect(node.urls[0], FirstUse(trust), Pin(pin)))(t)
		if stored, err := os.ReadFile(trust); strings.TrimSpace(string(stored)) != node.vkey {
			t.Errorf("found %q, %v", stored, err)
		}
		put := must(first.Put(ctx, "pinned", nil))(t)
		second := must(Connect(node.urls[0], FirstUse(trust), Pin(pin)))(t)
		if second.pinned.Load() == nil || second.pinned.Load().Size <= put.Index {
			t.Errorf("found %+v", second.pinned.Load())
		}
		must(second.Put(ctx, "pinned", nil))(t)
		// Another ledger, which this program knows nothing of: refused by its key, and by what is remembered.
		other := startNode(t)
		wrong := must(Connect(other.urls[0], FirstUse(trust)))(t)
		size := must(connect(t, other).Checkpoint(ctx))(t).Size
		if _, err := wrong.Checkpoint(ctx); stepOf(t, err) != "origin" {
			t.Errorf("found %v", err)
		}
		// [TRUST-6] It gets no write.
		if _, err := wrong.Put(ctx, "secret", nil); stepOf(t, err) != "origin" {
			t.Errorf("found %v", err)
		}
		results := 0
		for _, err := range wrong.PutMany(ctx, slices.Values([]Write{{Key: "secret/1"}, {Key: "secret/2"}})) {
			if results++; stepOf(t, err) != "origin" {
				t.Errorf("found %v", err)
			}
		}
		if now := must(connect(t, other).Unverified().Put(ctx, "next", nil))(t); results != 1 || now.Index != size {
			t.Errorf("%d results, %d entries became %d", results, size, now.Index)
		}
		var argument *InvalidArgument
		if _, err := Connect(other.urls[0], VKey(other.vkey), Pin(pin)); !errors.As(err, &argument) {
			t.Errorf("found %v", err)
		}
	})
	t.Run("pin cannot be written", func(t *testing.T) { // [TRUST-5] nothing is returned before the checkpoint is stored
		unwritable := connect(t, node, Pin(filepath.Join(t.TempDir(), "missing", "pin")))
		if entry, err := unwritable.Get(ctx, "greeting"); entry != nil || !errors.Is(err, os.ErrNotExist) {
			t.Errorf("found %+v, %v", entry, err)
		}
		if entry, err := unwritable.Put(ctx, "pinned", nil); entry != nil || !errors.As(err, new(*OutcomeUnknown)) {
			t.Errorf("found %+v, %v", entry, err)
		}
	})
	t.Run("goroutines", func(t *testing.T) { // they share a client
		var group sync.WaitGroup
		for at := range 8 {
			group.Go(func() {
				for range 5 {
					put, err := ledger.Put(ctx, "shared", []byte(strconv.Itoa(at)))
					if err == nil {
						_, err = ledger.Get(ctx, "shared", Index(put.Index))
					}
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		group.Wait()
	})
	t.Run("context", func(t *testing.T) { // [ERROR-1] the caller ends a watch
		ctx, cancel := context.WithCancel(ctx)
		time.AfterFunc(50*time.Millisecond, cancel)
		for _, err := range ledger.Watch(ctx) {
			if !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "cannot reach") {
				t.Errorf("found %v", err)
			}
		}
	})
}

func TestTokenThatMayOnlyWrite(t *testing.T) { // [WRITE-6] an author verifies its writes, and a key may repeat in a transaction
	node, ctx := startNode(t), context.Background()
	line := must(exec.Command(os.Getenv("SCRIBE"), "access", "add", "sensor", "--write", "a/", "--url", "--key-dir", node.keys).Output())(t)
	ledger := must(Connect(string(line), VKey(node.vkey), Nodes(node.urls[0])))(t)
	written := must(ledger.Transaction().Put("a/1", []byte("1")).Put("a/1", []byte("2")).Commit(ctx))(t)
	written = append(written, must(ledger.Put(ctx, "a/2", []byte("1")))(t), must(ledger.Delete(ctx, "a/2"))(t))
	for entry, err := range ledger.PutMany(ctx, slices.Values([]Write{{Key: "a/3", Value: []byte("1")}})) {
		written = append(written, must(entry, err)(t))
	}
	if len(written) != 5 || slices.ContainsFunc(written, func(entry *Entry) bool { return entry.Author != "p3" }) {
		t.Errorf("found %+v", written)
	}
}

func TestClosedLedger(t *testing.T) { // [TRUST-4] the line that `scribe access add` prints, over TLS with the ledger's own CA
	node, ctx := startNode(t, "--http-tls-cert", "auto"), context.Background()
	line, err := exec.Command(os.Getenv("SCRIBE"), "access", "add", "shop", "--read", "a/", "--write", "a/", "--url", "--key-dir", node.keys).Output()
	if err != nil {
		t.Fatal(err)
	}
	address := string(line)
	ledger := must(Connect(address, VKey(node.vkey), Nodes(node.urls[0])))(t)
	if put := must(ledger.Put(ctx, "a/1", []byte("1")))(t); !strings.HasPrefix(put.Author, "p") {
		t.Errorf("found author %q", put.Author)
	}
	var refused *Refused
	if _, err := ledger.Put(ctx, "b", nil); !errors.As(err, &refused) || refused.Code != "forbidden" {
		t.Errorf("found %v", err)
	}
	for entry, err := range ledger.Watch(ctx, FromIndex(0), Prefix("a/")) {
		if must(entry, err)(t).Key != "a/1" {
			t.Errorf("found %+v", entry)
		}
		break
	}
	before, _, _ := strings.Cut(address, "#")
	token := address[strings.Index(address, "scribe_"):strings.Index(address, "@")]
	if shown := fmt.Sprintf("%v %+v %#v", ledger, ledger.client, ledger.client.nodes); strings.Contains(shown, token) {
		t.Error("a token is shown")
	}
	for name, address := range map[string]string{"another CA": before + "#ca=" + strings.Repeat("00", 32), "the system's CAs": before} {
		var unreachable *Unreachable
		_, err := must(Connect(address, VKey(node.vkey)))(t).Checkpoint(ctx)
		if !errors.As(err, &unreachable) || !strings.Contains(err.Error(), "certificate") ||
			!strings.Contains(err.Error(), "access add") || strings.Contains(err.Error(), token) {
			t.Errorf("%s: found %v", name, err)
		}
	}
	parsed := must(parseAddress(address))(t)
	connection := must(tls.Dial("tcp", parsed.url.Host, &tls.Config{InsecureSkipVerify: true}))(t)
	defer connection.Close()
	for host, valid := range map[string]bool{parsed.url.Hostname(): true, "other.example": false, "192.0.2.1": false} {
		expect(t, host, valid, verifyChain(connection.ConnectionState().PeerCertificates, host, [][]byte{parsed.ca}))
	}
}

func TestLeaderIsKilled(t *testing.T) { // [WRITE-4] [READ-4] [RETRY-1] nothing is lost, and nothing is there twice
	cluster, ctx := start(t, "cluster is ready", "cluster", "up", "--nodes", "3", "--any-port"), context.Background()
	ledger := connect(t, cluster, Deadline(60*time.Second))
	const count = 6_000
	watched := make(chan map[string]bool)
	go func() {
		values, last := map[string]bool{}, uint64(0)
		for entry, err := range connect(t, cluster, Deadline(60*time.Second)).Watch(ctx, FromIndex(0), Prefix("many/")) {
			if err != nil {
				t.Errorf("watch: %v", err)
				break
			}
			if values[string(entry.Value)] || entry.Index <= last {
				t.Errorf("watch: found %q at index %d after %d", entry.Value, entry.Index, last)
			}
			values[string(entry.Value)], last = true, entry.Index
			if len(values) == count {
				break
			}
		}
		watched <- values
	}()
	writes := func(yield func(Write) bool) {
		for at := 0; at < count && yield(Write{Key: fmt.Sprintf("many/%d", at), Value: []byte(strconv.Itoa(at))}); at++ {
		}
	}
	at := 0
	for entry, err := range ledger.PutMany(ctx, writes) {
		if err != nil || string(entry.Value) != strconv.Itoa(at) {
			t.Fatalf("%d: found %+v, %v", at, entry, err)
		}
		if at++; at == count/4 {
			var leader struct {
				NodeID int `json:"node_id"`
			}
			if err := ledger.client.read(ctx, newCall("GET", "/v1/cluster/leader"), &leader); err != nil {
				t.Fatal(err)
			}
			// The upload goes on while the leader dies.
			time.AfterFunc(20*time.Millisecond, func() { syscall.Kill(cluster.pids[leader.NodeID-1], syscall.SIGKILL) })
		}
	}
	values := <-watched
	if at != count || len(values) != count {
		t.Fatalf("%d results, %d entries watched", at, len(values))
	}
	written := 0
	for entry, err := range ledger.Unverified().Entries(ctx, 0) {
		if must(entry, err)(t).Kind == KindPut {
			written++
		}
	}
	if written != count {
		t.Errorf("the ledger has %d entries", written)
	}
}

func TestReadme(t *testing.T) { // the program at the top of README.md runs as it stands
	node := startNode(t)
	readme := string(must(os.ReadFile("README.md"))(t))
	_, program, _ := strings.Cut(readme, "```go\n")
	program, _, _ = strings.Cut(program, "```")
	program = strings.Replace(program, "http://127.0.0.1:8001", node.urls[0], 1)
	_, commands, _ := strings.Cut(readme, "```sh\n")
	commands, _, _ = strings.Cut(commands, "```")
	here := must(filepath.Abs("."))(t)
	commands = strings.Replace(commands, "/path/to/scribe-ledger/clients/go", here, 1)
	directory := t.TempDir()
	if err := os.WriteFile(filepath.Join(directory, "main.go"), []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("sh", "-ec", commands)
	shell.Dir = directory
	output, err := shell.CombinedOutput()
	if err != nil || !strings.Contains(string(output), "100 EUR is in the ledger at index") {
		t.Errorf("%v: %s", err, output)
	}
}
