package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/sdk"
)

// checkTransactions reads with the release's command, and so with its SDK, around aborted and open records.
func checkTransactions(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	s.kafka = ""
	return s.serve(ctx, b.head, killed, func(cli) error {
		client, err := sdk.Dial(s.address)
		if err != nil {
			return err
		}
		defer func() { _ = client.Close() }() // Nothing is queued.
		reads := func(want string) error { return s.cli(b.old).expect(ctx, "read app/s --from start -> ^"+want+"$") }
		want, declined := "", errors.New("declined")
		for i, decision := range []error{declined, nil, declined, declined, nil, declined} {
			if err := client.Transact(ctx, func(tx *sdk.Tx) error {
				return cmp.Or(tx.Append(ctx, "app/s", sdk.Record{Value: fmt.Append(nil, i)}), reads(want), decision)
			}, sdk.TransactOptions{Archive: true, Timeout: 5 * time.Minute}); !errors.Is(err, decision) {
				return fmt.Errorf("transaction %d: %w", i, err)
			}
			if decision == nil {
				want += fmt.Sprint(i, `\n`)
			}
		}
		return reads(want)
	}, "--auto-create", "--shared-below=0")
}
