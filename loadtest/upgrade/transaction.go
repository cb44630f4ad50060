package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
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

// openTransaction starts client3, and returns when only its last transaction is open. The client
// commits that when its input ends.
func (b builds) openTransaction(ctx context.Context, servers, namespace string) (*running, error) {
	client, err := b.clients[2]()
	if err != nil {
		return nil, err
	}
	r, err := cli{binary: client}.start(ctx, filepath.Join(b.dir, "client3-"+rand.Text()+".log"), servers, namespace)
	if err != nil {
		return nil, err
	}
	return r, eventually(ctx, func() error { return r.printed("the transaction is open") })
}

// transactionSample has committed and aborted transactions, and one that the release's SDK keeps open
// through all upgrades and rollbacks. A restore must abort that one.
func transactionSample() sample {
	return sample{
		features: []string{"transactions"},
		write: action{then: func(ctx context.Context, c cli, d *dataset) (err error) {
			d.transaction, err = d.release.openTransaction(ctx, c.servers, d.namespace)
			return err
		}},
		views:  []string{"read @/decided"},
		verify: lines(`read @/debits -> ^first\n$`, `read @/credits -> ^first\n$`, `read @/decided --group transfers --no-commit -> ^second\n$`),
		resume: action{then: func(ctx context.Context, c cli, d *dataset) error {
			commit := d.transaction.finish("")
			err, want := commit.failure(), ` -> ^first\nlast\nplain\n$`
			if d.restored {
				err, want = commit.refusal("committing the open transaction"), ` -> ^first\nplain\n$`
			}
			return errors.Join(err, d.run(ctx, c,
				lines("plain | append @/debits", "plain | append @/credits", "read @/debits"+want, "read @/credits"+want)))
		}},
	}
}
