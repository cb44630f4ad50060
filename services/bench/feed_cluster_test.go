package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

const feedName, feedShards = "users/all", 4

// feedCluster is three brokers that serve profiles, and a client.
type feedCluster struct {
	millionRun
	client *sdk.Client
	admin  []string // The addresses that serve profiles.
}

func startFeedCluster(b *testing.B, flags ...string) *feedCluster {
	c := &feedCluster{}
	c.scaleRun = newScale(b, launcher.Plain(launcher.Binary(b), b.TempDir(), 3, slices.Concat([]string{"--auto-create"}, flags, strings.Fields(*millionFlags))...), 0)
	for _, broker := range c.Brokers {
		address, err := loopback.Hold()
		c.must(err)
		broker.AddFlags("--admin-listen", address)
		c.admin = append(c.admin, address)
	}
	c.must(c.Start(b.Context()))
	c.client = dial(b, c.Servers)
	return c
}

// startFeedPair starts two clusters. The first has a feed of the streams that [scaleStream] names.
func startFeedPair(b *testing.B, flags ...string) (fed, plain *feedCluster) {
	fed, plain = startFeedCluster(b, flags...), startFeedCluster(b, flags...)
	_, err := varvev1connect.NewFeedServiceClient(fed.http, fed.url()).CreateFeed(b.Context(), &varvev1.CreateFeedRequest{
		Stream: feedName, Shards: feedShards, Feed: &varvev1.Feed{Patterns: []string{"chat/*"}},
	})
	fed.must(err)
	return fed, plain
}

func (c *feedCluster) url() string { return "http://" + c.Brokers[0].Options.Address }

func (c *feedCluster) cpu() float64 {
	seconds, _ := c.usage()
	return seconds
}

// profile returns one of a broker's profiles.
func (c *feedCluster) profile(broker int, name string) ([]byte, error) {
	response, err := http.Get("http://" + c.admin[broker] + "/debug/pprof/" + name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("profile %s: %s, want 200", name, response.Status)
	}
	return io.ReadAll(response.Body)
}

func (c *feedCluster) feedTail(shard uint32) uint64 {
	tail, err := c.client.CheckTail(c.b.Context(), sdk.Shard{Stream: feedName, Number: shard})
	c.must(err)
	return tail.Next
}

// awaitCopies waits until the feed has at least n records, and returns how many it has.
func (c *feedCluster) awaitCopies(n int) int {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		copies := 0
		for shard := range uint32(feedShards) {
			copies += int(c.feedTail(shard))
		}
		if copies >= n {
			return copies
		}
		if time.Since(began) > time.Minute {
			c.b.Fatalf("the feed has %d records after a minute, want %d", copies, n)
		}
	}
}

// verifyFeed checks that the feed has exactly the records that were appended to the sources in rotation, in each source's order.
func (c *feedCluster) verifyFeed(sources, records int) {
	if n := c.awaitCopies(records); n != records {
		c.b.Fatalf("the feed has %d records, want %d", n, records)
	}
	ctx, cancel := context.WithTimeout(c.b.Context(), c.patience)
	defer cancel()
	next := map[string]int{}
	for r, err := range c.client.Read(ctx, feedName, sdk.FromStart(), sdk.Follow(), sdk.Limit(uint64(records))) {
		c.must(err)
		want := fmt.Sprint(next[string(r.Key)])
		if len(r.Value) == 0 || !slices.ContainsFunc(r.Headers, func(h sdk.Header) bool { return h.Key == "varve-source-offset" && string(h.Value) == want }) {
			c.b.Fatalf("a copy from %s has %d bytes and the headers %q, want a value and offset %s", r.Key, len(r.Value), r.Headers, want)
		}
		next[string(r.Key)]++
	}
	for i := range sources {
		if got, want := next[scaleStream(i)], (records-i+sources-1)/sources; got != want {
			c.b.Fatalf("the feed has %d records of %s, want %d", got, scaleStream(i), want)
		}
	}
	c.b.Logf("the feed has all %d records once and in order", records)
}
