// Command client1 is an application of format level 1. It is built with a release's SDK, uses the
// SDK's main calls in a new namespace, and fails if an answer is not the expected one.
//
//	usage: client1 SERVERS NAMESPACE
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

const count = 1000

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

// read checks that a read returns the records from first to the last.
func read(ctx context.Context, c *sdk.Client, stream string, first uint64, options ...sdk.ReadOption) {
	next := first
	for r, err := range c.Read(ctx, stream, options...) {
		wantError("read", err, nil)
		want("offset", r.Offset, next)
		want("record", fmt.Sprintf("%s %s %s=%s", r.Key, r.Value, r.Headers[0].Key, r.Headers[0].Value), fmt.Sprint("key ", next, " h=v"))
		next++
	}
	want("offset after the read", next, count)
}

// awaitTrim waits until a read from the start begins at an offset, and a read from 0 is refused.
// A released broker that does not lead the shard learns of a trim only from the bucket.
func awaitTrim(ctx context.Context, c *sdk.Client, stream string, start uint64) {
	first := func(from sdk.ReadOption) (uint64, error) {
		for r, err := range c.Read(ctx, stream, from) {
			return r.Offset, err
		}
		return 0, errors.New("no record")
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		offset := must(first(sdk.FromStart()))
		_, err := first(sdk.FromOffset(0))
		if offset == start && err != nil || time.Now().After(deadline) {
			want("first offset after the trim", offset, start)
			wantError("reading a trimmed offset", err, sdk.ErrOffsetOutOfRange)
			return
		}
	}
}

func record(i int) sdk.Record {
	return sdk.Record{Key: []byte("key"), Value: fmt.Append(nil, i), Headers: []sdk.Header{{Key: "h", Value: []byte("v")}}}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, namespace := must(sdk.Dial(os.Args[1])), os.Args[2]
	stream := namespace + "/records"
	must(c.CreateNamespace(ctx, namespace, nil, ""))
	created := must(c.CreateStream(ctx, stream))
	shard := sdk.Shard{Stream: stream, Incarnation: created.GetIncarnation()}
	_, err := c.CreateStream(ctx, stream)
	wantError("creating a stream twice", err, sdk.ErrExists)

	followed := make(chan struct{})
	go func() {
		defer close(followed)
		read(ctx, c, stream, 0, sdk.FromStart(), sdk.Follow(), sdk.Limit(count))
	}()
	producer := c.Producer(stream, sdk.ProducerOptions{Compression: batch.Zstd})
	for i := range count - 1 {
		wantError("producing", producer.AppendAsync(ctx, record(i), func(at sdk.Position, err error) {
			wantError("producing", err, nil)
			want("offset of a produced record", at.Offset, uint64(i))
		}), nil)
	}
	wantError("closing the producer", producer.Close(ctx), nil)

	last, token, stale := []sdk.Record{record(count - 1)}, "owner", "intruder"
	want("offset of the fence", must(c.Fence(ctx, shard, token, true)), count-1)
	_, err = c.Append(ctx, stream, last, sdk.AppendOptions{FenceToken: &stale})
	wantError("appending with a stale token", err, sdk.ErrFenceToken)
	_, err = c.Append(ctx, stream, last, sdk.AppendOptions{FenceToken: &token, ExpectedOffset: new(uint64(3))})
	wantError("appending at a wrong offset", err, sdk.ErrConditionFailed)
	must(c.Append(ctx, stream, last, sdk.AppendOptions{FenceToken: &token, ExpectedOffset: new(uint64(count - 1)), Ack: sdk.AckArchive, Idempotent: true}))
	<-followed

	must(c.CommitPosition(ctx, stream, "group", sdk.Position{Offset: 10, Incarnation: shard.Incarnation}))
	want("position of the group", must(c.Positions(ctx, shard, "group"))[0].Next.Offset, 10)
	want("start after the trim", must(c.Trim(ctx, shard, 5)).Start, 5)
	want("tail", must(c.CheckTail(ctx, shard)).Next, count)
	awaitTrim(ctx, c, stream, 5)
	read(ctx, c, stream, 5, sdk.FromOffset(5))
	read(ctx, c, stream, count-7, sdk.FromLast(7), sdk.Relayed())

	deleted := namespace + "/deleted"
	must(c.CreateStream(ctx, deleted, sdk.CreateOptions{Shards: 3}))
	must(c.Append(ctx, deleted, last, sdk.AppendOptions{Ack: sdk.AckArchive}))
	must(c.PurgeStream(ctx, deleted, 0))
	_, err = c.GetStream(ctx, deleted)
	wantError("describing a deleted stream", err, sdk.ErrStreamDeleted)
	wantError("closing the client", c.Close(), nil)
}
