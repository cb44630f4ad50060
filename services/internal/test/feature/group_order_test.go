package feature_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const (
	grownStream = "n/grown"
	grownKeys   = 20
)

// numberedKeys appends rounds of records, in which each key gets its next number, and checks their order.
type numberedKeys struct {
	c      *nodetest.Cluster
	rounds int

	mu       sync.Mutex
	next     map[string]int
	received int
}

func (k *numberedKeys) append(p *sdk.Producer, rounds int) {
	for range rounds {
		for key := range grownKeys {
			record := sdk.Record{Key: fmt.Append(nil, "key-", key), Value: fmt.Append(nil, k.rounds)}
			k.c.Must(p.AppendAsync(k.c.Context(), record, nil))
		}
		k.c.Must(p.Flush(k.c.Context()))
		k.rounds++
		time.Sleep(time.Millisecond)
	}
}

func (k *numberedKeys) receive(key, value []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.next == nil {
		k.next = map[string]int{}
	}
	got, _ := strconv.Atoi(string(value))
	if want := k.next[string(key)]; got != want {
		k.c.T.Errorf("%s got number %d, want %d", key, got, want)
	}
	k.next[string(key)] = got + 1
	k.received++
}

// handle is slowest in the low shards, whose records are the older ones.
func (k *numberedKeys) handle(_ *worker, r sdk.GroupRecord) {
	time.Sleep(20 * time.Millisecond / time.Duration(r.Shard+1))
	k.receive(r.Key, r.Value)
}

func (k *numberedKeys) awaitAll() {
	k.c.Within(time.Minute, "the group has received every record", func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.received >= k.rounds*grownKeys
	})
}

func TestAGroupKeepsTheOrderOfKeysAcrossAddedShards(t *testing.T) {
	for name, row := range map[string]struct {
		shards  []uint32
		members int
		silence time.Duration // Between a growth and the next append.
		options sdk.GroupOptions
	}{
		"keys move to the added shards":    {shards: []uint32{2, 4}, members: 1},
		"keys move between the old shards": {shards: []uint32{2, 3}, members: 1},
		"three growths and three members":  {shards: []uint32{1, 3, 4, 7}, members: 3},
		"a member that never commits":      {shards: []uint32{3, 5}, members: 1, options: sdk.GroupOptions{ManualCommit: true}},
		"a producer after a long silence":  {shards: []uint32{2, 5}, members: 1, silence: 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				c.Create(grownStream, row.shards[0])
				keys, producer := &numberedKeys{c: c}, c.SDK(sdk.Options{}).Producer(grownStream)
				keys.append(producer, 3)
				for _, shards := range row.shards[1:] {
					c.Grow(grownStream, shards)
					time.Sleep(row.silence)
					keys.append(producer, 3)
				}
				for i := range row.members {
					startWorker(t, c.Nodes[i].SDK(), grownStream, row.options, keys.handle)
				}
				keys.awaitAll()
			})
		})
	}
}

func TestARunningGroupKeepsTheOrderOfKeysWhileShardsAreAdded(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create(grownStream, 3)
		keys, producer := &numberedKeys{c: c}, c.SDK(sdk.Options{}).Producer(grownStream)
		for _, n := range c.Nodes[:2] {
			startWorker(t, n.SDK(), grownStream, sdk.GroupOptions{}, keys.handle)
		}
		c.Advance(5 * time.Second)
		keys.append(producer, 10)
		c.Grow(grownStream, 4)
		keys.append(producer, 10)
		keys.awaitAll()
	})
}

// The Python and TypeScript SDKs read with Fetch.
func TestFetchForAMemberWaitsForTheOlderRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		old := c.Create(grownStream, 1)[0]
		c.Append(old, "one", "two")
		added := c.Grow(grownStream, 2)[1]
		c.Append(added, "three")
		c.Commit(old, "g", 1)
		fetch := func() string {
			request := fmt.Sprintf(`{"stream": %q, "cursor": "%d:", "shards": [1], "wait": "3s", "reader": {"group": "n/g", "member": "m"}}`, grownStream, old.Incarnation)
			_, answer := c.Leader(added).Others()[0].CallJSON("WholeStreamService/Fetch", request)
			return answer
		}
		if got := fetch(); !strings.Contains(got, "cursor") || strings.Contains(got, "records") {
			t.Errorf("Fetch before the older records are finished = %s, want no records", got)
		}
		c.Commit(old, "g", 2)
		if got := fetch(); !strings.Contains(got, "records") {
			t.Errorf("Fetch after the older records are finished = %s, want a record", got)
		}
	})
}

func TestAGroupPassesAddedShardsAlthoughTheLastOlderRecordsAreTrimmed(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		old := c.Create(grownStream, 1)[0]
		c.Append(old, "one", "two")
		c.Append(c.Grow(grownStream, 2)[1], "three")
		_, err := c.SDK(sdk.Options{}).Trim(t.Context(), sdk.Shard{Stream: grownStream}, 2)
		c.Must(err)
		w := startWorker(t, c.SDK(sdk.Options{}), grownStream, sdk.GroupOptions{}, nil)
		c.Advance(5 * time.Second)
		w.stop()
		wantHandled(t, 1, w)
		if len(w.errs) > 0 {
			t.Errorf("a new group got the errors %v, want none", w.errs)
		}
	})
}
