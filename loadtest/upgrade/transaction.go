package main

import (
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"
)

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
