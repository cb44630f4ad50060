package bank

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

func read(ctx context.Context, c *sdk.Client, stream string, options ...sdk.ReadOption) (all []entry, _ error) {
	for r, err := range c.Read(ctx, stream, append(options, sdk.FromStart())...) {
		var e entry
		if err == nil {
			_, err = fmt.Sscan(string(r.Value), &e.Transfer, &e.Amount)
		}
		if err != nil {
			return all, err
		}
		all = append(all, e)
	}
	return all, nil
}

// Audit finishes the copy of a bank that is stopped, and checks it. It returns the number of stored transfers.
func (b *Bank) Audit(ctx context.Context, c *sdk.Client) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*cluster.Patience)
	defer cancel()
	b.options.Archive = false
	defer background(ctx, b.copier(c))()
	if err := b.awaitCopy(ctx, c); err != nil {
		return 0, fmt.Errorf("waiting for the copy of %s: %w", b.accounts, err)
	}
	outcomes := b.required()
	if !slices.Contains(outcomes, committed) {
		return 0, fmt.Errorf("no transfer has committed in %s", b.accounts)
	}
	stored, err := read(ctx, c, b.accounts)
	if err = cmp.Or(err, checkReads(b.outcomes, b.followed), check(outcomes, stored)); err != nil {
		return 0, fmt.Errorf("%s: %w", b.accounts, err)
	}
	clear(outcomes) // The copy must have exactly the stored transfers.
	for _, e := range stored {
		outcomes[e.Transfer] = committed
	}
	copied, err := read(ctx, c, b.copies)
	if err = cmp.Or(err, check(outcomes, copied)); err != nil {
		return 0, fmt.Errorf("%s: %w", b.copies, err)
	}
	return len(stored) / 2, nil
}

// required returns the outcomes that the stored transfers must fit. What the follower has seen counts as committed.
func (b *Bank) required() []outcome {
	if b.promised != nil {
		outcomes := slices.Repeat([]outcome{unknown}, len(b.outcomes))
		copy(outcomes, b.promised)
		for i, o := range b.outcomes {
			if o == aborted {
				outcomes[i] = aborted
			}
		}
		return outcomes
	}
	outcomes := slices.Clone(b.outcomes)
	for _, e := range b.followed {
		outcomes[e.Transfer] = committed
	}
	return outcomes
}

// awaitCopy waits until no transaction is open, and the group has no lag.
func (b *Bank) awaitCopy(ctx context.Context, c *sdk.Client) error {
	namespace, _, _ := strings.Cut(b.accounts, "/")
	for idle := 0; idle < 2; { // A transaction may be half finished between the two questions.
		if err := cluster.Sleep(ctx, time.Second); err != nil {
			return err
		}
		open, err := c.Transactions(ctx, namespace)
		g, failed := c.DescribeGroup(ctx, path.Base(b.copies), b.accounts)
		busy := err != nil || failed != nil || len(open) > 0 || len(g.GetMembers()) == 0
		for _, s := range g.GetShards() {
			busy = busy || s.GetLag() > 0 || s.GetError() != ""
		}
		if idle++; busy {
			idle = 0
		}
	}
	return nil
}
