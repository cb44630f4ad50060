package memory

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
)

func TestACacheShrinksBeforeWorkIsRefused(t *testing.T) {
	c := NewController(NewTable(Options{Limit: 256 * mib}))
	values, requests := c.Account(TableCache), c.Account(Requests)
	values.ShrinkWith(func(allowance int64) { values.Add(allowance - values.Used()) })
	values.Add(values.Max())
	c.Account(Queues).Add(64 * mib)
	if got := requests.Allowance(); got != requests.Max() {
		t.Fatalf("requests may hold %d bytes beside a full cache, want their maximum of %d", got, requests.Max())
	}
	requests.Add(requests.Max())
	c.Step(0)
	if got := values.Used() + requests.Used() + 64*mib; got > c.lendable() {
		t.Errorf("the rows hold %d bytes after a step, want at most %d", got, c.lendable())
	}
}

func TestMemoryThatNoAccountExplainsLowersTheAllowances(t *testing.T) {
	c := NewController(NewTable(Options{Limit: gib}))
	requests := c.Account(Requests)
	requests.Add(100 * mib)
	if short := c.Step(700 * mib); !short || c.Account(Catalog).Used() != 600*mib {
		t.Fatalf("short = %v with %d bytes unexplained, want true with 600 MiB", short, c.Account(Catalog).Used())
	}
	if got, want := requests.Allowance(), requests.row.Share; got != want {
		t.Errorf("requests may hold %d bytes, want their share of %d", got, want)
	}
	requests.Add(-100 * mib)
	c.Step(700 * mib)
	c.Step(700 * mib)
	if got := c.Account(Catalog).Used(); got != 600*mib {
		t.Errorf("%d bytes are unexplained after work has ended without a collection, want 600 MiB as before", got)
	}
	c.Step(50 * mib)
	if got := requests.Allowance(); got != requests.Max() {
		t.Errorf("requests may hold %d bytes after a collection, want their maximum of %d", got, requests.Max())
	}
}

func TestAFullHeapAdmitsOnePieceOfWorkOfAnySize(t *testing.T) {
	c := NewController(NewTable(Options{Limit: MinLimit}))
	c.Step(MinLimit)
	a := c.Account(Compaction)
	if !a.TryTake(64 * mib) {
		t.Error("an empty account refused its first piece of work")
	}
	if a.TryTake(1) {
		t.Error("an account above its allowance admitted more work")
	}
}

func TestWaitersAreAdmittedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAccount(10)
		take := func(ctx context.Context, bytes int64) chan error {
			result := make(chan error, 1)
			go func() { result <- a.Take(ctx, bytes) }()
			synctest.Wait()
			return result
		}
		a.Add(8)
		impatient, giveUp := context.WithCancel(t.Context())
		first, second, third := take(impatient, 9), take(t.Context(), 2), take(t.Context(), 5)
		if len(second) > 0 {
			t.Fatal("a small waiter was admitted before an older one")
		}
		giveUp()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Fatalf("the waiter whose context ended got %v, want context.Canceled", err)
		}
		<-second
		a.Add(-8)
		<-third
		if got := a.Used(); got != 7 {
			t.Errorf("the account holds %d bytes, want 7", got)
		}
	})
}

func TestConnectionsAreBoundedOnlyWhileTheHeapIsFull(t *testing.T) {
	c := NewController(NewTable(Options{Limit: 512 * mib}))
	for heap, want := range map[int64]int{300 * mib: math.MaxInt, 360 * mib: 4096} {
		c.Step(heap)
		if got := c.Connections(); got != want {
			t.Errorf("with a heap of %d MiB, the bound is %d, want %d", heap/mib, got, want)
		}
	}
}
