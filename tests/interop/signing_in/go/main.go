// Writes numbers until the file `stop` exists, and watches them. Prints how many.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

const key = "t/go"

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	ledger := must(scribe.Connect(os.Args[1], scribe.VKey("ledger.vkey"), scribe.TokenFile("token"), scribe.Principal("shop")))
	watched := make(chan int)
	go func() {
		seen := 0
		for entry, err := range ledger.Watch(ctx, scribe.Key(key), scribe.FromIndex(0)) {
			if string(must(entry, err).Value) == "end" {
				break
			}
			seen++
		}
		watched <- seen
	}()
	count := 0
	for _, err := os.Stat("stop"); err != nil; _, err = os.Stat("stop") {
		must(ledger.Put(ctx, key, []byte(strconv.Itoa(count))))
		count++
	}
	must(ledger.Put(ctx, key, []byte("end")))
	if seen := <-watched; seen != count {
		log.Fatalf("the watch has %d of %d entries", seen, count)
	}
	fmt.Println(count)
}
