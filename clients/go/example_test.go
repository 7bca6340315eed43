package scribe_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

var (
	ctx    = context.Background()
	ledger *scribe.Ledger
)

func ExampleConnect() {
	ledger, err := scribe.Connect("http://10.0.0.1:8001",
		scribe.Nodes("http://10.0.0.2:8001", "http://10.0.0.3:8001"),
		scribe.VKey("example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"),
		scribe.Pin("ledger.checkpoint"))
	if err != nil {
		log.Fatal(err)
	}
	checkpoint, err := ledger.Checkpoint(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(checkpoint.Size, "entries")
}

func ExampleLedger_Get() {
	found, err := ledger.Get(ctx, "invoice/42")
	if errors.Is(err, scribe.ErrNotFound) {
		fmt.Println("the node has no value for this key")
	} else if err != nil {
		log.Fatal(err)
	} else {
		fmt.Printf("%s, written %s\n", found.Value, found.Time)
	}
}

func ExampleLedger_Put() {
	current, err := ledger.Get(ctx, "invoice/42")
	if err != nil {
		log.Fatal(err)
	}
	_, err = ledger.Put(ctx, "invoice/42", []byte("120 EUR"), scribe.IfIndex(current.Index))
	var refused *scribe.Refused
	if errors.As(err, &refused) && refused.Code == "condition_failed" {
		fmt.Println("another program was faster, its version has index", *refused.CurrentIndex)
	}
}

func ExampleLedger_PutMany() {
	writes := []scribe.Write{
		{Key: "sensor/1", Value: []byte("21.5"), ContentType: "text/plain"},
		{Key: "sensor/2", Delete: true},
	}
	for entry, err := range ledger.PutMany(ctx, slices.Values(writes)) {
		if err != nil {
			log.Print(err) // this write was refused, the others go on
			continue
		}
		fmt.Println(entry.Key, "is in the ledger at index", entry.Index)
	}
}

func ExampleLedger_Watch() {
	for entry, err := range ledger.Watch(ctx, scribe.Prefix("invoice/"), scribe.FromIndex(0)) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d %s = %s\n", entry.Index, entry.Key, entry.Value)
	}
}

func ExampleTrust_Verify() {
	var receipt string
	var value []byte
	trust, err := scribe.ParseTrust("example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c")
	if err != nil {
		log.Fatal(err)
	}
	version, err := trust.Verify(receipt)
	if err == nil {
		err = version.CheckKey("invoice/42")
	}
	if err == nil {
		_, err = version.Open(value)
	}
	fmt.Println("valid:", err == nil)
}
