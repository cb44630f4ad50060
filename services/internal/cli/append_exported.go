package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

// exportRouter sends each record to the stream that its line names. An export lists one stream after
// another, so only one has a producer at a time.
type exportRouter struct {
	*appender
	client  *sdk.Client
	abort   context.CancelCauseFunc
	skipped map[meta.StreamName]bool // the streams of which the user has been warned

	name     meta.StreamName // of the latest line
	current  *sdk.Stream     // nil if that stream does not exist
	producer *sdk.Producer
	limit    valueLimit
}

// appendExported is [appender.appendAll] for --as-exported.
func (a *appender) appendExported(ctx context.Context, c *sdk.Client) error {
	work, abort := withGrace(ctx, acknowledgeGrace)
	defer abort(nil)
	x := exportRouter{appender: a, client: c, skipped: map[meta.StreamName]bool{}, abort: abort}
	err := a.input.feed(ctx, work, new(valueLimit), func(r *sdk.Record) error { return x.send(work, r) })
	return cmp.Or(err, x.flush(work))
}

func (x *exportRouter) send(ctx context.Context, r *sdk.Record) error {
	in := x.input
	name, err := meta.ParseAnyStreamName(in.decoder.Stream())
	switch {
	case err != nil:
		return in.invalid(err)
	case name.Internal():
		x.skip(name, "skipped the lines of the internal stream %s, to which only the cluster can append")
		return nil
	case name != x.name:
		if err := x.open(ctx, name); err != nil {
			return err
		}
	}
	if x.current.GetFeed() != nil {
		x.skip(name, "skipped the lines of the feed %s, which copies the records that are appended to its sources")
		return nil
	}
	if err := x.check(ctx, r); err != nil {
		return in.invalid(err)
	}
	shards := x.current.GetShards()
	if r.Shard >= shards && r.Key != nil {
		r.Shard = batch.ShardOf(r.Key, int(shards))
	}
	r.Shard %= shards
	err = x.producer.AppendAsync(ctx, *r, x.callback(x.abort))
	if e, ok := errors.AsType[*sdk.Error](err); ok && e.Is(sdk.ErrInvalid) {
		return in.invalid(errors.New(e.Detail.GetMessage()))
	}
	return err
}

// skip leaves out a line, with one warning for each stream.
func (x *exportRouter) skip(name meta.StreamName, warning string) {
	if !x.skipped[name] {
		x.input.meter.warnf(warning, name)
	}
	x.skipped[name] = true
	x.input.taken--
}

// check returns the reason why the current stream must not get a record.
func (x *exportRouter) check(ctx context.Context, r *sdk.Record) error {
	switch {
	case x.current == nil:
		return fmt.Errorf("stream %s does not exist", x.name)
	case r.Incarnation != 0 && r.Incarnation != x.current.GetIncarnation():
		return fmt.Errorf("the record belongs to incarnation %d of %s, but that name now belongs to another stream, of incarnation %d",
			r.Incarnation, x.name, x.current.GetIncarnation())
	case len(r.Value) > smallestValueLimit:
		return x.limit.check(ctx, len(r.Value))
	}
	return nil
}

// open moves on to another stream. It never creates one.
func (x *exportRouter) open(ctx context.Context, name meta.StreamName) error {
	if err := x.flush(ctx); err != nil {
		return err
	}
	ctx, cancel := (&remote{wait: x.options.DeliveryTimeout}).bounded(ctx)
	defer cancel()
	x.name, x.current, x.producer = name, nil, nil
	stream, err := x.client.GetStream(ctx, name.String())
	if errors.Is(err, sdk.ErrNotFound) || errors.Is(err, sdk.ErrStreamDeleted) {
		return nil
	}
	if err != nil {
		return err
	}
	o := x.options
	o.Incarnation = stream.GetIncarnation()
	x.current, x.producer, x.limit = stream, x.client.Producer(name.String(), o), valueLimit{client: x.client, stream: name.String()}
	return nil
}

// flush waits for the records of the current stream, and closes its producer.
func (x *exportRouter) flush(ctx context.Context) error {
	if x.producer == nil {
		return nil
	}
	return x.producer.Close(ctx)
}
