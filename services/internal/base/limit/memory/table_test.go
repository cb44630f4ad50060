package memory

import (
	"math/rand/v2"
	"testing"
)

const gib = 1024 * mib

// limits returns sizes from the lowest that is accepted to 1 TiB, most of them not round.
func limits() []int64 {
	all := []int64{256 * mib, 512 * mib, gib, 2 * gib, 4 * gib, 8 * gib}
	for limit := int64(MinLimit); limit <= 1024*gib; limit += limit/37 + 1 {
		all = append(all, limit)
	}
	return all
}

func TestTheSharesFitIntoEveryLimit(t *testing.T) {
	for _, limit := range append(limits(), 64*mib) { // A container may have less than the flag accepts.
		for _, ofMachine := range []bool{false, true} {
			table := NewTable(Options{Limit: limit, OfMachine: ofMachine})
			if sum := table.Shares(); sum > limit {
				t.Fatalf("the shares of a limit of %d add up to %d, want at most the limit", limit, sum)
			}
			for use, row := range table.Rows {
				if row.Share <= 0 || row.Share > row.Max {
					t.Fatalf("limit %d: %v has a share of %d, want more than 0 and at most its maximum of %d", limit, Use(use), row.Share, row.Max)
				}
			}
		}
	}
}

func TestRowsThatTakeAllTheyMayStayBelowTheSoftLimit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, limit := range limits() {
		c := NewController(NewTable(Options{Limit: limit, OfMachine: random.IntN(2) == 0}))
		c.Step(c.table.Rows[Catalog].Share + c.table.Rows[Shards].Share)
		// In the second round, work and caches give back what the state has taken since the first.
		for range 2 {
			for _, use := range random.Perm(int(uses)) {
				if a := c.accounts[use]; a.row.kind != reserved && a.row.kind != measured {
					a.Add(min(a.Allowance(), a.Max()) - a.Used())
				}
			}
		}
		sum := int64(0)
		c.Each(func(_ Use, a *Account) { sum += a.Used() })
		if sum > c.table.Heap {
			t.Fatalf("limit %d: the rows hold %d bytes, want at most the soft limit of %d", limit, sum, c.table.Heap)
		}
	}
}

// released returns the sizes that release 0.4.0 had at a limit, or without one if it is zero.
func released(limit int64) map[Use]int64 {
	if limit == 0 {
		return map[Use]int64{
			ArchiveCache: 128 * mib, Requests: 256 * mib, KafkaRequests: 256 * mib, ArrivingBatches: 128 * mib, WaitingBatches: 256 * mib,
			Groups: 256 * mib, Queues: gib, Pushes: 512 * mib, Feeds: 64 * mib, Compaction: 128 * mib, TableCache: 64 * mib,
		}
	}
	requests := max(16*mib, min(256*mib, limit/8))
	return map[Use]int64{
		ArchiveCache: min(128*mib, limit/8), Requests: requests, KafkaRequests: requests, WaitingBatches: max(requests, 32*mib),
		TableKeys: limit / 8, RequestIDs: limit / 8, Groups: limit / 16, Queues: limit / 4, Pushes: min(512*mib, limit/8),
	}
}

func TestEachRowCanReachItsReleasedSize(t *testing.T) {
	for _, limit := range limits() {
		c := NewController(NewTable(Options{Limit: limit}))
		c.Step(c.table.Rows[Catalog].Share)
		c.Account(ArchiveCache).Add(c.Account(ArchiveCache).Max())
		for use, want := range released(limit) {
			if got := min(c.Account(use).Allowance(), c.Account(use).Max()); got != want {
				t.Fatalf("limit %d: %v may hold %d bytes, want %d", limit, use, got, want)
			}
		}
	}
}

func TestTablesGroupsAndQueuesReachTheirReleasedSizesTogetherUnderLoad(t *testing.T) {
	for _, limit := range limits() {
		c := NewController(NewTable(Options{Limit: limit}))
		c.Step(c.table.Rows[Catalog].Share)
		for _, use := range []Use{ArchiveCache, TableCache, Requests, KafkaRequests, WaitingBatches, Compaction} {
			c.Account(use).Add(c.Account(use).Allowance())
		}
		for _, use := range []Use{TableKeys, Groups, Queues} {
			want := released(limit)[use]
			if got := c.Account(use).Allowance(); got < want {
				t.Fatalf("limit %d: %v may hold %d bytes, want %d", limit, use, got, want)
			}
			c.Account(use).Add(want)
		}
	}
}

func TestALargeMachineHasTheSizesOfABrokerWithoutALimit(t *testing.T) {
	for _, size := range []int64{0, 4 * gib, 7*gib + 12345, 64 * gib} {
		c := NewController(NewTable(Options{Limit: size, OfMachine: true}))
		for use, want := range released(0) {
			if got := min(c.Account(use).Allowance(), c.Account(use).Max()); got < want {
				t.Errorf("machine of %d bytes: %v may hold %d, want at least %d", size, use, got, want)
			}
		}
		if got := min(c.Account(TableKeys).Allowance(), c.Account(TableKeys).Max()); got < size/2 {
			t.Errorf("machine of %d bytes: tables may hold %d, want more than half of it", size, got)
		}
		if got := c.table.OpenShards(0); got < 131072 {
			t.Errorf("machine of %d bytes: %d shards may be open, want at least 131072", size, got)
		}
	}
}

func TestALargeHeapLowersTheDefaultShardLimit(t *testing.T) {
	for _, tt := range []struct {
		limit, heap int64
		flag, want  int
	}{
		{limit: 2 << 30, want: 32768},
		{limit: 2 << 30, heap: 768 << 20, want: 32768},
		{limit: 2 << 30, heap: 1 << 30, want: 16384},
		{limit: 2 << 30, heap: 3 << 30, want: 8192},
		{limit: 2 << 30, heap: 3 << 30, flag: 50000, want: 50000},
		{limit: 128 << 20, want: 8192},
		{heap: 3 << 30, want: 131072},
	} {
		table := NewTable(Options{Limit: tt.limit, OpenShards: tt.flag})
		if got := table.OpenShards(tt.heap); got != tt.want {
			t.Errorf("%+v: the limit is %d", tt, got)
		}
	}
}

func TestTheHeapGetsMoreOfALargeLimit(t *testing.T) {
	for limit, want := range map[int64]int64{128 << 20: 96 << 20, 1 << 30: 768 << 20, 2 << 30: 1792 << 20, 8 << 30: 7 << 30} {
		if got := NewTable(Options{Limit: limit}).Heap; got != want {
			t.Errorf("the heap's part of %d is %d, want %d", limit, got, want)
		}
	}
}
