package bank

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const tellers, shards, accounts = 12, 3, 20

var errDeclined = errors.New("the transfer is declined")

// Bank is a pair of streams, and the history of their transfers.
type Bank struct {
	accounts, copies string
	options          sdk.TransactOptions

	mu       sync.Mutex
	outcomes []outcome
	followed []entry
	promised []outcome // Unless it is nil, only the commits in it have to survive.
}

// Create creates the streams of a bank, whose names begin with a prefix. With archive, commits wait for the bucket.
func Create(ctx context.Context, c *sdk.Client, prefix string, archive bool) (*Bank, error) {
	b := &Bank{accounts: prefix + "-accounts", copies: prefix + "-copies", options: sdk.TransactOptions{Timeout: 10 * time.Second, Archive: archive}}
	_, first := c.CreateStream(ctx, b.accounts, sdk.CreateOptions{Shards: shards})
	_, second := c.CreateStream(ctx, b.copies, sdk.CreateOptions{Shards: shards})
	return b, errors.Join(first, second)
}

// background runs tasks until stop is called.
func background(ctx context.Context, tasks ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// Start runs the workload until stop is called. It returns when a transfer has committed, or if that takes too long.
func (b *Bank) Start(ctx context.Context, c *sdk.Client) (stop func()) {
	first, done := context.WithTimeout(ctx, cluster.Patience)
	defer done()
	teller := func(ctx context.Context) {
		for cluster.Sleep(ctx, rand.N(time.Second)) == nil {
			if b.transfer(ctx, c) == nil {
				done()
			}
		}
	}
	stop = background(ctx, append(slices.Repeat([]func(context.Context){teller}, tellers), b.copier(c), b.copier(c), func(ctx context.Context) {
		b.followed, _ = read(ctx, c, b.accounts, sdk.Follow()) // It always ends with an error.
	})...)
	<-first.Done()
	return stop
}

// Promise says that a restore has to keep only what is committed by now.
func (b *Bank) Promise() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.promised = slices.Clone(b.outcomes)
}

func (b *Bank) transfer(ctx context.Context, c *sdk.Client) error {
	b.mu.Lock()
	number, amount := len(b.outcomes), 1+rand.N(100)
	b.outcomes = append(b.outcomes, unknown)
	b.mu.Unlock()
	err := c.Transact(ctx, func(tx *sdk.Tx) error {
		for _, amount := range []int{-amount, amount} {
			if err := tx.Append(ctx, b.accounts, sdk.Record{Key: fmt.Append(nil, rand.N(accounts)), Value: fmt.Append(nil, number, amount)}); err != nil {
				return err
			}
		}
		if number%5 == 0 {
			return errDeclined
		}
		return nil
	}, b.options)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		b.outcomes[number] = committed
	} else if errors.Is(err, errDeclined) || sdk.AppliedOf(err) == sdk.AppliedNo {
		b.outcomes[number] = aborted
	}
	return err
}

// copier returns a member of the group that copies the accounts.
func (b *Bank) copier(c *sdk.Client) func(context.Context) {
	return func(ctx context.Context) {
		for cluster.Sleep(ctx, 100*time.Millisecond) == nil {
			g := c.Group(b.accounts, path.Base(b.copies), sdk.GroupOptions{ManualCommit: true})
			received := make(chan sdk.GroupRecord, 32)
			go func() {
				defer close(received)
				for r, err := range g.Records(ctx) {
					if err == nil {
						received <- r
					}
				}
			}()
			for first := range received {
				records := []sdk.GroupRecord{first}
				for range len(received) {
					records = append(records, <-received)
				}
				_ = b.copy(ctx, g, records) // After a failure, the records come again.
			}
		}
	}
}

func (b *Bank) copy(ctx context.Context, g *sdk.Group, records []sdk.GroupRecord) error {
	copies := make([]sdk.Record, len(records))
	for i, r := range records {
		copies[i] = sdk.Record{Key: r.Key, Value: r.Value}
	}
	return g.Transact(ctx, records, func(tx *sdk.Tx) error { return tx.Append(ctx, b.copies, copies...) }, b.options)
}
