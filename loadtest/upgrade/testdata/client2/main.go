// Command client2 is an application of format level 2. It is built with a release's SDK, uses groups,
// queues, tables, quotas, growth and closing in a new namespace, and fails if an answer is not the
// expected one.
//
//	usage: client2 SERVERS NAMESPACE
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func want[T comparable](what string, got, want T) {
	if got != want {
		log.Fatalf("%s = %v, want %v", what, got, want)
	}
}

func wantError(what string, got, want error) {
	if !errors.Is(got, want) {
		log.Fatalf("%s: error %v, want %v", what, got, want)
	}
}

// create creates a stream with the records a and b.
func create(ctx context.Context, c *sdk.Client, stream string) {
	must(c.CreateStream(ctx, stream))
	must(c.Append(ctx, stream, []sdk.Record{{Value: []byte("a")}, {Value: []byte("b")}}, sdk.AppendOptions{Idempotent: true}))
}

func useGroup(ctx context.Context, c *sdk.Client, stream string) {
	create(ctx, c, stream)
	seen := ""
	for range 2 {
		group := c.Group(stream, "members", sdk.GroupOptions{ManualCommit: true})
		for r, err := range group.Records(ctx) {
			seen += string(must(r, err).Value)
			wantError("committing", group.Commit(ctx, r), nil)
			break
		}
	}
	want("records of two members in turn", seen, "ab")
}

func useQueue(ctx context.Context, c *sdk.Client, stream string) {
	create(ctx, c, stream)
	queue := c.Queue(stream, "workers")
	receive := func(value string) *sdk.Job {
		for {
			if jobs := must(queue.Receive(ctx, 1, time.Second)); len(jobs) > 0 {
				want("job", string(jobs[0].Value), value)
				return jobs[0]
			}
		}
	}
	wantError("finishing a job", receive("a").Ack(ctx), nil)
	wantError("rejecting a job", receive("b").Reject(ctx, "bad"), nil)
	for dead := false; !dead; time.Sleep(20 * time.Millisecond) {
		for letter, err := range queue.DeadLetters(ctx) {
			want("reason of the dead letter", must(letter, err).Reason, "bad")
			dead = true
		}
	}
	must(queue.RedriveAll(ctx))
	want("the job is redriven", receive("b").Redriven, true)
}

func useTable(ctx context.Context, c *sdk.Client, name string) {
	table := must(c.CreateTable(ctx, name, sdk.CreateOptions{Shards: 3}))
	first := must(table.Put(ctx, "key", []byte("old"), sdk.IfAbsent()))
	second := must(table.Put(ctx, "key", []byte("new"), sdk.IfVersion(first), sdk.TTL(time.Hour)))
	wantError("deleting an old version", table.Delete(ctx, "key", sdk.IfVersion(first)), sdk.ErrVersionMismatch)
	want("version", must(table.Get(ctx, "key")).Version, second)
	for range 2 {
		want("counter", must(table.Add(ctx, "counter", 7, sdk.RequestID("once"))), 7)
	}
	seen := ""
	for entry, err := range table.List(ctx, "") {
		seen += must(entry, err).Key + " "
	}
	for event, err := range table.Watch(ctx, sdk.WatchOptions{Key: "key", After: first}) {
		seen += string(must(event, err).Value)
		break
	}
	want("listed keys and the watched value", seen, "counter key new")
}

func growAndClose(ctx context.Context, c *sdk.Client, stream string) {
	create(ctx, c, stream)
	want("shards", must(c.GrowStream(ctx, stream, 3, 0)).GetShards(), 3)
	must(c.CloseStream(ctx, stream))
	_, err := c.Append(ctx, stream, []sdk.Record{{Value: []byte("c")}})
	wantError("appending to a closed stream", err, sdk.ErrStreamClosed)
	seen := ""
	for r, err := range c.Read(ctx, stream, sdk.FromStart(), sdk.Follow()) {
		seen += string(must(r, err).Value)
	}
	want("records up to the close", seen, "ab")
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, namespace := must(sdk.Dial(os.Args[1])), os.Args[2]
	must(c.CreateNamespace(ctx, namespace, nil, ""))
	want("quota", must(c.SetQuota(ctx, namespace, &sdk.Quota{Streams: new(uint64(9))})).GetQuota().GetStreams(), 9)
	var uses sync.WaitGroup
	uses.Go(func() { useGroup(ctx, c, namespace+"/Events") })
	uses.Go(func() { useQueue(ctx, c, namespace+"/jobs") })
	uses.Go(func() { useTable(ctx, c, namespace+"/table") })
	uses.Go(func() { growAndClose(ctx, c, namespace+"/grown") })
	uses.Wait()
	wantError("closing the client", c.Close(), nil)
}
