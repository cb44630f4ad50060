package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// followed reads a stream from its start until the read ends.
func followed(ctx context.Context, client *sdk.Client, stream string) (values []string, _ error) {
	for r, err := range client.Read(ctx, stream, sdk.FromStart(), sdk.Follow()) {
		if err != nil {
			return values, err
		}
		values = append(values, string(r.Value))
	}
	return values, nil
}

func TestClosingEndsReadersAndRefusesProducers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, ids, client := c.Context(), c.Create("n/s", 3), c.SDK(sdk.Options{})
		c.Fill(ids, 1)
		p := client.Producer("n/s", sdk.ProducerOptions{})
		if _, err := p.Append(ctx, sdk.Record{Value: []byte("job")}); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() {
			values, err := followed(ctx, client, "n/s")
			if err == nil && len(values) != 4 {
				err = fmt.Errorf("read %q, want 4 records", values)
			}
			ended <- err
		}()
		c.Settle()
		for _, broker := range c.Nodes[:2] {
			if st, err := broker.SDK().CloseStream(ctx, "n/s"); err != nil || !st.GetClosed() {
				t.Fatalf("CloseStream through %s = %v, %v, want a closed stream", broker.ID, st, err)
			}
		}
		if err := <-ended; err != nil {
			t.Errorf("the reader: %v", err)
		}
		_, produced := p.Append(ctx, sdk.Record{})
		_, appended := client.Append(ctx, "n/s", []sdk.Record{{}})
		for _, err := range []error{produced, appended} {
			if e, ok := errors.AsType[*sdk.Error](err); !ok || !errors.Is(err, sdk.ErrStreamClosed) || e.Retryable || e.Applied != sdk.AppliedNo {
				t.Errorf("an append after the close = %v, want a final refusal", err)
			}
		}
		if _, err := client.GrowStream(ctx, "n/s", 4, 0); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("GrowStream after the close = %v, want invalid", err)
		}
	})
}

func TestOnlyAReadThatAsksForItStopsWaitingAtAClose(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, ids := c.Context(), c.Create("n/s", 1)
		c.Fill(ids, 1)
		type result struct {
			stops bool
			page  *varvev1.ReadResponse
			err   error
		}
		results := make(chan result, 6)
		for _, n := range c.Nodes {
			streams := n.Client.Streams
			for _, stops := range []bool{true, false} {
				go func() {
					page, err := streams.Read(ctx, &varvev1.ReadRequest{Stream: "n/s", Wait: durationpb.New(20 * time.Second), StopWhenClosed: stops})
					results <- result{stops, page, err}
				}()
			}
		}
		c.Settle()
		if _, err := c.Nodes[0].SDK().CloseStream(ctx, "n/s"); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if len(results) != 3 {
			t.Errorf("%d reads have ended at the close, want 3", len(results))
		}
		for i := range 6 {
			if r := <-results; r.err != nil || r.stops != (i < 3) || !r.page.GetClosed() || r.page.GetTail() != 1 {
				t.Errorf("read %d = %+v, want a closed page, first for those that stop", i, r)
			}
		}
	})
}

// Each request goes to the next broker, so two of three are forwarded.
func TestWritersAndClosingSurviveRestartsAndHibernation(t *testing.T) {
	options := nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=10s"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, id, turn := t.Context(), c.Create("n/s", 1)[0], 0
		send := func(r recordapi.AppendRequest, values ...string) (recordapi.AppendResult, error) {
			r.Stream, turn = api.StreamRef{Name: "n/s"}, turn+1
			if len(values) > 0 {
				r.Batch = nodetest.Batch(batch.NoProducer(), values...)
			}
			return c.Nodes[turn%3].API.Records.Append(ctx, api.Caller{}, r)
		}
		writer := func(epoch, seq uint64) *recordapi.Writer { return &recordapi.Writer{ID: "w", Epoch: epoch, Seq: seq} }
		refused := func(r recordapi.AppendRequest, want error) {
			t.Helper()
			for range c.Nodes {
				if _, err := send(r, "refused"); err == nil || fmt.Sprintf("%#v", api.Classify(err).Details) != fmt.Sprintf("%#v", want) {
					t.Fatalf("append = %v, want %#v", err, want)
				}
			}
		}
		var lineage meta.Lineage
		for i, disturb := range []func(){
			func() {},
			func() { c.Leader(id).Restart(time.Second); c.Settle() },
			func() { c.AwaitHibernation(id) },
		} {
			seq := uint64(i)
			r := recordapi.AppendRequest{Writer: writer(2, seq), StreamSeq: fmt.Sprint(i)}
			if got, err := send(r, fmt.Sprint(i)); err != nil || got.Duplicate || got.WriterSeq != seq || got.Next != meta.Offset(i+1) {
				t.Fatalf("append %d = %+v, %v, want it stored", i, got, err)
			}
			disturb()
			got, err := send(r, fmt.Sprint(i))
			if lineage = got.Lineage; err != nil || !got.Duplicate || got.WriterSeq != seq || got.Tail != meta.Offset(i+1) {
				t.Fatalf("retry %d = %+v, %v, want a duplicate", i, got, err)
			}
			refused(recordapi.AppendRequest{Writer: writer(1, 0)}, &meta.WriterRefused{Reason: meta.WriterStaleEpoch, Epoch: 2, Expected: seq + 1})
			refused(recordapi.AppendRequest{Writer: writer(2, 9)}, &meta.WriterRefused{Reason: meta.WriterGap, Epoch: 2, Expected: seq + 1})
			refused(recordapi.AppendRequest{StreamSeq: fmt.Sprint(i)}, &meta.WriterRefused{Reason: meta.WriterStreamSeq})
		}
		last := recordapi.AppendRequest{Writer: writer(2, 3), Close: true}
		if got, err := send(last, "3"); err != nil || !got.Closed || got.Tail != 4 {
			t.Fatalf("the last append = %+v, %v, want the shard closed at 4", got, err)
		}

		c.AwaitHibernation(id)
		for _, n := range c.Nodes {
			client := n.SDK()
			st, statErr := client.GetStream(ctx, "n/s")
			tail, tailErr := client.CheckTail(ctx, sdk.Shard{Stream: "n/s"})
			values, readErr := followed(c.Context(), client, "n/s")
			if err := errors.Join(statErr, tailErr, readErr); err != nil || !st.GetClosed() || !tail.Closed || !slices.Equal(values, []string{"0", "1", "2", "3"}) {
				t.Errorf("broker %s has %v, %+v and the records %q (error %v), want a closed stream of four", n.ID, st, tail, values, err)
			}
		}
		if !c.Hibernates(id) {
			t.Fatalf("shard %s is awake, want it to hibernate", id)
		}
		if got, err := send(last, "3"); err != nil || !got.Duplicate || !got.Closed {
			t.Errorf("the retry of the last append = %+v, %v, want a duplicate", got, err)
		}
		refused(recordapi.AppendRequest{}, &meta.StreamClosed{Tail: 4, Lineage: lineage})
	})
}

func TestClosingNeedsTheFenceToken(t *testing.T) {
	options := nodetest.Options{Brokers: 3}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := c.Context(), c.SDK(sdk.Options{})
		c.Create("n/s", 1)
		streams := c.Nodes[0].Client.Streams
		if _, err := streams.Fence(ctx, &varvev1.FenceRequest{Stream: "n/s", Token: "mine", Strict: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := client.CloseStream(ctx, "n/s"); !errors.Is(err, sdk.ErrFenceToken) {
			t.Errorf("CloseStream without the token = %v, want it fenced", err)
		}
		if _, err := client.CloseStream(ctx, "n/s", sdk.CloseOptions{FenceToken: new("mine")}); err != nil {
			t.Errorf("CloseStream with the token: %v", err)
		}
	})
}
