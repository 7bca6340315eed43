// drive URL VKEY FILE text|objects appends the lines of a file, and prints the processor time of that call.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"syscall"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func processorSeconds() float64 {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func main() {
	url, vkey, file, form := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	text, err := os.ReadFile(file)
	must(err)
	var events []any
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		var event any = line
		if form == "objects" {
			must(json.Unmarshal([]byte(line), &event))
		}
		events = append(events, event)
	}
	ledger, err := scribe.Connect(url, scribe.VKey(vkey))
	must(err)
	before := processorSeconds()
	entries, err := ledger.Append(context.Background(), "audit", events)
	must(err)
	fmt.Println(processorSeconds() - before)
	if len(entries) != len(events) {
		log.Fatalf("%d events gave %d entries", len(events), len(entries))
	}
}
