package sdk

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
)

// threeShards returns a client and a stream whose shard S holds the values "S.0" to "S.3".
func threeShards(t *testing.T) (*fake, *Client) {
	t.Helper()
	f := newFake(t)
	f.make("ns/s", 3)
	c := dial(t, f, quick())
	p := c.Producer("ns/s", ProducerOptions{Partitioner: ByRecordShard})
	for i := range uint32(12) {
		if err := p.AppendAsync(within(t), Record{Shard: i % 3, Value: fmt.Appendf(nil, "%d.%d", i%3, i/3)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(within(t)); err != nil {
		t.Fatal(err)
	}
	return f, c
}

func TestReadOfChosenShardsAndPositions(t *testing.T) {
	_, c := threeShards(t)
	at := func(shard uint32, offset uint64) Position { return Position{Shard: shard, Offset: offset} }
	for name, row := range map[string]struct {
		options []ReadOption
		want    string
		err     error
	}{
		"two shards":                  {options: []ReadOption{FromLast(1), InShard(2), InShard(1)}, want: "1.3 2.3"},
		"one shard twice":             {options: []ReadOption{FromOffset(3), InShard(1), InShard(1)}, want: "1.3"},
		"InShard after FromPosition":  {options: []ReadOption{FromPosition(at(0, 3)), InShard(1)}, want: "1.3"},
		"a shard that does not exist": {options: []ReadOption{FromStart(), InShard(0), InShard(3)}, err: ErrInvalid},
		"one offset for two shards":   {options: []ReadOption{FromOffset(1), InShard(0), InShard(1)}, err: ErrInvalid},
		"a position for each shard":   {options: []ReadOption{FromPositions(at(0, 3), at(1, 4), at(2, 2))}, want: "0.3 2.2 2.3"},
		"a shard without a position":  {options: []ReadOption{FromPositions(at(1, 4), at(2, 4))}, want: "0.0 0.1 0.2 0.3"},
		"with another start":          {options: []ReadOption{FromPositions(at(1, 2)), FromLast(1)}, want: "0.3 1.2 1.3 2.3"},
		"the last position counts":    {options: []ReadOption{FromPositions(at(1, 0), at(1, 3)), InShard(1)}, want: "1.3"},
		"no positions":                {options: []ReadOption{FromPositions(), InShard(2)}, want: "2.0 2.1 2.2 2.3"},
		"a position in no shard":      {options: []ReadOption{FromPositions(at(3, 0))}, err: ErrInvalid},
		"an unknown position":         {options: []ReadOption{FromPositions(Position{Unknown: true})}, err: ErrInvalid},
		"another incarnation":         {options: []ReadOption{FromPositions(Position{Shard: 1, Incarnation: 5})}, err: ErrStreamDeleted},
		"mixed incarnations":          {options: []ReadOption{FromPositions(Position{Incarnation: 5}, Position{Shard: 1, Incarnation: 6})}, err: ErrInvalid},
		"until an offset":             {options: []ReadOption{FromOffset(1), UntilOffset(3), InShard(2)}, want: "2.1 2.2"},
		"follow until the tail":       {options: []ReadOption{FromOffset(3), UntilOffset(4), InShard(2), Follow()}, want: "2.3"},
		"until before the start":      {options: []ReadOption{FromTail(), UntilOffset(2), InShard(2), Follow()}},
		"until in all shards":         {options: []ReadOption{FromStart(), UntilOffset(2)}, err: ErrInvalid},
	} {
		var got []string
		var failure error
		for r, err := range c.Read(within(t), "ns/s", row.options...) {
			if failure = err; err == nil {
				got = append(got, string(r.Value))
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") != row.want || !errors.Is(failure, row.err) {
			t.Errorf("%s: read %q with error %v, want %q with error %v", name, got, failure, row.want, row.err)
		}
	}
}

func TestResumedReadsYieldEachRecordOnce(t *testing.T) {
	_, c := threeShards(t)
	var saved []Position
	seen := map[string]int{}
	for range 4 {
		for r, err := range c.Read(within(t), "ns/s", FromPositions(saved...), Limit(5)) {
			if err != nil {
				t.Fatal(err)
			}
			seen[string(r.Value)]++
			saved = append(saved, r.NextPosition())
		}
	}
	if len(seen) != 12 || len(saved) != 12 {
		t.Errorf("read %v, want each of 12 records once", seen)
	}
}

func TestProducerChoosesShards(t *testing.T) {
	key := []byte("key")
	var byKey [3]int
	byKey[batch.ShardOf(key, 3)] = 6
	for name, row := range map[string]struct {
		options ProducerOptions
		want    [3]int
		err     error
	}{
		"by key":              {want: byKey},
		"one shard":           {options: ProducerOptions{Shard: new(uint32(2))}, want: [3]int{0, 0, 6}},
		"round-robin":         {options: ProducerOptions{Partitioner: RoundRobin}, want: [3]int{2, 2, 2}},
		"the record's shard":  {options: ProducerOptions{Partitioner: ByRecordShard}, want: [3]int{3, 3, 0}},
		"no such shard":       {options: ProducerOptions{Shard: new(uint32(3))}, err: ErrInvalid},
		"both options":        {options: ProducerOptions{Shard: new(uint32(0)), Partitioner: RoundRobin}, err: ErrInvalid},
		"no such partitioner": {options: ProducerOptions{Partitioner: 9}, err: ErrInvalid},
	} {
		f := newFake(t)
		f.make("ns/s", 3)
		p := dial(t, f, quick()).Producer("ns/s", row.options)
		for i := range uint32(6) {
			if _, err := p.Append(within(t), Record{Key: key, Shard: i % 2}); !errors.Is(err, row.err) {
				t.Fatalf("%s: Append = %v, want %v", name, err, row.err)
			}
		}
		if got := [3]int{len(f.values("ns/s", 0)), len(f.values("ns/s", 1)), len(f.values("ns/s", 2))}; got != row.want {
			t.Errorf("%s: records per shard = %v, want %v", name, got, row.want)
		}
	}
}

func TestANameWithoutANamespaceIsInDefault(t *testing.T) {
	f := newFake(t)
	f.make("default/s", 1)
	c := dial(t, f, quick())
	if _, err := c.Producer("s").Append(within(t), Record{}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Append(within(t), "s", []Record{{}}); err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, err := range c.Read(within(t), "s", FromOffset(0)) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	if n != 2 {
		t.Errorf("read %d records, want 2", n)
	}
}
