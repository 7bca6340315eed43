// See ../../run.py. Prints `ok` or the error for each call.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"time"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

var (
	ctx        = context.Background()
	errNothing = errors.New("nothing was found")
)

func errorOf[T any](_ T, err error) error { return err }

func firstError[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return errNothing
}

func call(ledger *scribe.Ledger, name, key string) error {
	switch name {
	case "put":
		return errorOf(ledger.Put(ctx, key, []byte("a")))
	case "delete":
		return errorOf(ledger.Delete(ctx, key))
	case "put_many":
		return firstError(ledger.PutMany(ctx, slices.Values([]scribe.Write{{Key: key, Value: []byte("a")}})))
	case "append one":
		return errorOf(ledger.Append(ctx, key, []any{"a"}))
	case "append two":
		return errorOf(ledger.Append(ctx, key, []any{"a", "b"}))
	case "get":
		return errorOf(ledger.Get(ctx, key))
	case "latest":
		latest, err := ledger.Latest(ctx, key)
		if err == nil && latest.Entry == nil {
			return errNothing
		}
		return err
	case "history":
		return firstError(ledger.History(ctx, key))
	case "query":
		results := ledger.Query(ctx, scribe.Query{Prefix: key, Limit: 1})
		if err := errors.Join(firstError(results.All()), errorOf(results.Count())); err != nil || results.Summary().Results == 2 {
			return err
		}
		return errNothing
	}
	panic("unknown call " + name)
}

func main() {
	var calls []struct{ URL, Call, Key string }
	if err := json.Unmarshal([]byte(os.Getenv("CALLS")), &calls); err != nil {
		panic(err)
	}
	ledgers := map[string]*scribe.Ledger{}
	for _, each := range calls {
		if ledgers[each.URL] == nil {
			ledger, err := scribe.Connect(each.URL, scribe.VKey(os.Getenv("LEDGER_VKEY")), scribe.Deadline(time.Minute))
			if err != nil {
				panic(err)
			}
			ledgers[each.URL] = ledger
		}
		if err := call(ledgers[each.URL], each.Call, each.Key); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}
