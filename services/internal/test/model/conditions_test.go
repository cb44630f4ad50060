package model

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// conditions are the configuration and the surroundings of a history's clusters.
type conditions struct {
	brokers     int
	flags       []string
	latency     *nodetest.Latency // Of the bucket. Nil means that of S3.
	chunkRanges int               // So many aborted ranges are spilled at a time. Zero means the default.
	foldEvery   time.Duration     // Of tombstones. Zero means the default.
	paging      paged.PagerOptions
	tokens      bool // Clients may present tokens.
	pushes      bool // Brokers may call the receiver.

	quickJobs  bool          // Uploads, hibernation and garbage collection take seconds.
	background time.Duration // Within this time, idle shards hibernate and garbage is collected.
	realTime   bool          // Waits of a minute are too costly, and any call may stall.
}

// conditionsFor returns short timers, so that background jobs run between the steps, and some small
// limits. One history in twenty in memory has only the defaults, and one in five has five brokers.
func conditionsFor(seed uint64, realTime bool) conditions {
	if seed%20 == 0 && !realTime {
		return conditions{brokers: 3, background: 3 * time.Hour}
	}
	c := conditions{
		flags:     []string{"--segment-age=3s", "--hibernate-after=6s", "--sweep-interval=1s", "--sweep-grace=5s"},
		quickJobs: true, background: 5 * time.Minute, realTime: realTime, brokers: 3,
	}
	r := &run{random: rand.New(rand.NewPCG(seed, 1))}
	// With 400 bytes, a shard changes between packs and segments of its own.
	c.flags = append(c.flags, oneOf(r, nil, nil, []string{"--shared-below=0"}, []string{"--shared-below=400"}, []string{"--shared-below=400"})...)
	c.flags = append(c.flags, oneOf(r, nil, []string{"--cache-memory=4KiB", "--cache-disk=0"})...)
	if realTime {
		return c
	}
	if seed%5 == 3 {
		c.brokers = 5
	}
	c.flags = append(c.flags, oneOf(r, nil, nil, []string{"--open-shards=4"})...)
	c.flags = append(c.flags, oneOf(r, nil, []string{"--wal-file-size=2MiB"})...)
	if read := oneOf[time.Duration](r, 0, 0, 1, 15, 40, 100) * time.Millisecond; read > 0 {
		c.latency = &nodetest.Latency{Read: read, Write: 2 * read, Jitter: 0.9}
	}
	c.chunkRanges, c.tokens = oneOf(r, 0, 1, 3), r.oneIn(3)
	c.foldEvery = oneOf(r, 2*time.Second, 10*time.Second)
	c.paging = paged.PagerOptions{PageBytes: oneOf(r, 200, 600), Age: -1} // Pages of about two rows, and constant packing.
	c.pushes = seed%2 == 1                                                // The flag makes brokers look for pushes, so the default needs histories too.
	if c.pushes {
		c.flags = append(c.flags, "--push-allow="+receiverAddress)
	}
	if c.tokens {
		c.flags = append(c.flags, "--auth=optional")
	}
	return c
}

func (c conditions) describeConditions() string {
	return fmt.Sprintf("%d brokers, flags %v, bucket latency %+v, %d aborted ranges in a chunk, folds every %v, pages of %d bytes",
		c.brokers, c.flags, c.latency, c.chunkRanges, c.foldEvery, c.paging.PageBytes)
}
