// Command client3 is an application of format level 3. It is built with a release's SDK, commits and
// aborts transactions, and fails if an answer is not the expected one. Its last transaction stays open
// until standard input ends.
//
//	usage: client3 SERVERS NAMESPACE
package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"github.com/varve-io/varve/sdk"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func wantError(what string, got, want error) {
	if !errors.Is(got, want) {
		log.Fatalf("%s: error %v, want %v", what, got, want)
	}
}

func wantRecords(ctx context.Context, c *sdk.Client, stream, want string) {
	got := ""
	for r, err := range c.Read(ctx, stream, sdk.FromStart()) {
		got += string(must(r, err).Value) + " "
	}
	if got != want {
		log.Fatalf("records of %s = %q, want %q", stream, got, want)
	}
}

func main() {
	ctx := context.Background()
	c, namespace := must(sdk.Dial(os.Args[1])), os.Args[2]
	if _, err := c.CreateNamespace(ctx, namespace, nil, ""); !errors.Is(err, sdk.ErrExists) {
		wantError("creating the namespace", err, nil)
	}
	decided, debits, credits := namespace+"/decided", namespace+"/debits", namespace+"/credits"
	for _, stream := range []string{decided, debits, credits} {
		must(c.CreateStream(ctx, stream))
	}
	options := sdk.TransactOptions{ID: "held", Timeout: 15 * time.Minute}

	decisions := map[string]error{"aborted": errors.New("declined")}
	for _, value := range []string{"first", "aborted", "second"} {
		wantError("transaction "+value, c.Transact(ctx, func(tx *sdk.Tx) error {
			return cmp.Or(tx.Append(ctx, decided, sdk.Record{Value: []byte(value)}), decisions[value])
		}, options), decisions[value])
	}
	wantRecords(ctx, c, decided, "first second ")

	transfer := func(tx *sdk.Tx, value []byte) error {
		return cmp.Or(tx.Append(ctx, debits, sdk.Record{Value: value}), tx.Append(ctx, credits, sdk.Record{Value: value}))
	}
	group := c.Group(decided, "transfers", sdk.GroupOptions{ManualCommit: true})
	for r, err := range group.Records(ctx) {
		err = group.Transact(ctx, []sdk.GroupRecord{must(r, err)}, func(tx *sdk.Tx) error { return transfer(tx, r.Value) }, options)
		wantError("committing records with a position", err, nil)
		break
	}

	wantError("committing the open transaction", c.Transact(ctx, func(tx *sdk.Tx) error {
		wantError("appending", transfer(tx, []byte("last")), nil)
		log.Print("the transaction is open")
		must(io.ReadAll(os.Stdin))
		return nil
	}, options), nil)
	wantRecords(ctx, c, debits, "first last ")
	wantRecords(ctx, c, credits, "first last ")
	wantError("closing the client", c.Close(), nil)
}
