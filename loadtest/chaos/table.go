package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	tableShards  = 2
	tableKeys    = 3
	tableWriters = 3 // Each reads a key and then changes it.
	tableAdders  = 2 // They share one counter.
)

// keyStep is an operation on a key, with its outcome. Values are unique, and "" is an absent key.
type keyStep struct {
	conditional bool
	old         string // The value that a get saw, or that a conditional write required.
	new         string
	outcome     keyOutcome
}

type keyOutcome int

const (
	stepRead keyOutcome = iota
	stepWritten
	stepRefused
	stepUnknown // It stays open until the end of the history, where it has no visible effect.
)

func keyModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(value, input, _ any) (bool, any) {
			s := input.(keyStep)
			switch matches := !s.conditional || value == s.old; {
			case s.outcome == stepRead:
				return value == s.old, value
			case s.outcome == stepRefused:
				return !matches, value
			case !matches:
				return s.outcome == stepUnknown, value
			}
			return true, s.new
		},
	}
}

// tableLoad is the clients of a table. Their calls are repeated by the SDK until they are answered.
type tableLoad struct {
	name    string
	began   time.Time
	client  *sdk.Client
	table   *sdk.Table
	stop    context.CancelFunc // Lets no further operation begin.
	abandon context.CancelFunc // Ends the operations that have begun.
	running sync.WaitGroup

	mu          sync.Mutex
	histories   map[string][]porcupine.Operation
	sums        map[int64]int // How many adds got each sum.
	unknownAdds int64
}

// startTableLoad creates a scenario's table and starts its clients. The returned function stops
// them and returns the violations.
func startTableLoad(ctx context.Context, load *Load, scenario string) (finish func(context.Context) error) {
	if !slices.Contains([]string{"kill", "pause", "partition", "power", "blackout", "clock", "rolling"}, scenario) {
		return func(context.Context) error { return nil }
	}
	l := &tableLoad{
		name: namespace + "/" + scenario + "/table", began: time.Now(), client: load.client(),
		histories: map[string][]porcupine.Operation{}, sums: map[int64]int{},
	}
	var err error
	if l.table, err = l.client.CreateTable(ctx, l.name, sdk.CreateOptions{Shards: tableShards}); err != nil {
		return func(context.Context) error { return err }
	}
	calls, abandon := context.WithCancel(ctx)
	running, stop := context.WithCancel(calls)
	l.stop, l.abandon = stop, abandon
	for id := range tableWriters + tableAdders {
		l.running.Go(func() {
			random := rand.New(rand.NewPCG(load.seed, uint64(id)))
			for n := 0; cluster.Sleep(running, time.Duration(random.IntN(40))*time.Millisecond) == nil; n++ {
				if id < tableWriters {
					l.change(calls, random, cluster.Value(id, n))
				} else {
					l.add(calls)
				}
			}
		})
	}
	return l.finish
}

func (l *tableLoad) record(key string, s keyStep, called time.Duration) {
	returned := time.Since(l.began)
	if s.outcome == stepUnknown {
		returned = math.MaxInt64
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.histories[key] = append(l.histories[key], porcupine.Operation{Input: s, Call: int64(called), Return: int64(returned)})
}

func (l *tableLoad) get(ctx context.Context, key string) (sdk.TableEntry, error) {
	called := time.Since(l.began)
	e, err := l.table.Get(ctx, key)
	if err != nil && !errors.Is(err, sdk.ErrKeyNotFound) {
		return e, err
	}
	l.record(key, keyStep{old: string(e.Value)}, called)
	return e, nil
}

// change reads a key and then writes it in one of the possible ways.
func (l *tableLoad) change(ctx context.Context, random *rand.Rand, value string) {
	key := fmt.Sprint("key-", random.IntN(tableKeys))
	e, err := l.get(ctx, key)
	if err != nil {
		return
	}
	s, called := keyStep{old: string(e.Value), new: value, outcome: stepWritten}, time.Since(l.began)
	switch choice := random.IntN(6); {
	case choice == 0:
		_, err = l.table.Put(ctx, key, []byte(value))
	case choice == 1:
		s.new, err = "", l.table.Delete(ctx, key)
	case choice == 2:
		_, err = l.client.Append(ctx, l.name, []sdk.Record{{Key: []byte(key), Value: []byte(value)}}, sdk.AppendOptions{Idempotent: true})
	case e.Version == "":
		s.conditional = true
		_, err = l.table.Put(ctx, key, []byte(value), sdk.IfAbsent())
	default:
		s.conditional = true
		_, err = l.table.Put(ctx, key, []byte(value), sdk.IfVersion(e.Version))
	}
	switch {
	case errors.Is(err, sdk.ErrKeyExists), errors.Is(err, sdk.ErrVersionMismatch):
		s.outcome = stepRefused
	case err != nil && sdk.AppliedOf(err) == sdk.AppliedNo:
		return
	case err != nil:
		s.outcome = stepUnknown
	}
	l.record(key, s, called)
}

func (l *tableLoad) add(ctx context.Context) {
	sum, err := l.table.Add(ctx, "counter", 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.sums[sum]++
	} else if sdk.AppliedOf(err) != sdk.AppliedNo {
		l.unknownAdds++
	}
}

// finish waits for the clients, reads the final values, and returns the violations.
func (l *tableLoad) finish(ctx context.Context) (err error) {
	l.stop()
	late := time.AfterFunc(cluster.Patience, l.abandon)
	l.running.Wait()
	late.Stop()
	l.abandon()
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	for i := range tableKeys {
		key := fmt.Sprint("key-", i)
		if _, failed := l.get(ctx, key); failed != nil {
			return errors.Join(err, failed)
		}
		if verdict := porcupine.CheckOperationsTimeout(keyModel(), l.histories[key], cluster.Patience); verdict != porcupine.Ok {
			err = errors.Join(err, fmt.Errorf("table %s: the history of %s is not proven linearizable: the verdict is %s", l.name, key, verdict))
		}
	}
	e, failed := l.table.Get(ctx, "counter")
	if failed != nil {
		return errors.Join(err, failed)
	}
	for sum, adds := range l.sums {
		if adds > 1 {
			err = errors.Join(err, fmt.Errorf("table %s: %d adds got the sum %d", l.name, adds, sum))
		}
	}
	acknowledged := int64(len(l.sums))
	if n, _ := strconv.ParseInt(string(e.Value), 10, 64); n < acknowledged || n > acknowledged+l.unknownAdds {
		err = errors.Join(err, fmt.Errorf("table %s: the counter is %q after %d acknowledged adds and %d with an unknown outcome", l.name, e.Value, acknowledged, l.unknownAdds))
	}
	return err
}
