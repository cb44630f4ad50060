package server_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// keyedRequest has a new producer of n/s, and records with different keys.
func keyedRequest(c *nodetest.Cluster, records, size int) *varvev1.ProduceRequest {
	r := &varvev1.ProduceRequest{Stream: "n/s"}
	r.Producer = mustProduce(c, r).GetProducer()
	for i := range records {
		r.Records = append(r.Records, &varvev1.Record{Key: fmt.Append(nil, i), Value: make([]byte, size)})
	}
	return r
}

func mustProduce(c *nodetest.Cluster, r *varvev1.ProduceRequest) *varvev1.ProduceResponse {
	out, err := c.Nodes[0].Client.Whole.Produce(c.Context(), r)
	c.Must(err)
	return out
}

func fetchFrom(cursor string) *varvev1.FetchRequest {
	return &varvev1.FetchRequest{Stream: "n/s", Start: &varvev1.FetchRequest_Cursor{Cursor: cursor}}
}

func fetchAll(c *nodetest.Cluster, r *varvev1.FetchRequest) (records int, cursor string) {
	for {
		out, err := c.Nodes[0].Client.Whole.Fetch(c.Context(), r)
		c.Must(err)
		for _, page := range out.GetPages() {
			records += len(page.GetRecords())
		}
		if r = fetchFrom(out.GetCursor()); out.GetCaughtUp() {
			return records, out.GetCursor()
		}
	}
}

func wantFailure(t *testing.T, err error, reason varvev1.Reason, applied varvev1.Applied) {
	t.Helper()
	var got *varvev1.ErrorDetail
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) > 0 {
		value, _ := e.Details()[0].Value()
		got, _ = value.(*varvev1.ErrorDetail)
	}
	if got.GetReason() != reason || got.GetApplied() != applied {
		t.Errorf("the error is %v {%v}, want %v and %v", err, got, reason, applied)
	}
}

func TestWholeStreamRetryAfterAPartialFailureAndGrowth(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		for i, id := range c.Create("n/s", 3) {
			c.Append(id, "first")
			c.Lead(c.Nodes[i], id)
		}
		whole, r := c.Nodes[0].Client.Whole, keyedRequest(c, 30, 1)
		r.Records[29].Headers = []*varvev1.Header{{Key: "varve-delay", Value: []byte("soon")}}
		_, err := whole.Produce(t.Context(), r)
		wantFailure(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT, varvev1.Applied_APPLIED_NO)
		r.Records[29].Headers = nil

		_, err = c.Any().SDK().Fence(t.Context(), sdk.Shard{Stream: "n/s", Number: 1}, "other", true)
		c.Must(err)
		_, err = whole.Produce(t.Context(), r)
		wantFailure(t, err, varvev1.Reason_REASON_FENCE_TOKEN, varvev1.Applied_APPLIED_UNKNOWN)
		_, err = c.Any().SDK().Fence(t.Context(), sdk.Shard{Stream: "n/s", Number: 1}, "", false)
		c.Must(err)
		c.Grow("n/s", 7)
		c.Settle()
		for _, shards := range []int{3, 7} {
			out := mustProduce(c, r)
			for i, shard := range out.GetRecordShards() {
				if want := batch.ShardOf(r.Records[i].GetKey(), shards); shard != want {
					t.Errorf("record %d is in shard %d, want %d of %d", i, shard, want, shards)
				}
			}
			r.Producer = out.GetProducer()
		}
		if n, _ := fetchAll(c, fetchFrom("")); n != 63 {
			t.Errorf("the stream has %d records, want 63", n)
		}
	})
}

func TestWholeStreamFetchIsBoundedAndFindsNewShards(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 24)
		for shard := range uint32(24) {
			r := keyedRequest(c, 3, 120<<10)
			r.Shard = &shard
			mustProduce(c, r)
		}
		last := &varvev1.FetchRequest{Stream: "n/s", Start: &varvev1.FetchRequest_BeforeTail{BeforeTail: 2}}
		if first, err := c.Any().Client.Whole.Fetch(t.Context(), fetchFrom("")); err != nil || len(first.GetPages()) > 18 {
			t.Errorf("one response has %d pages of 360 KiB (%v), want about 6 MiB at most", len(first.GetPages()), err)
		}
		n, cursor := fetchAll(c, last)
		if n != 48 {
			t.Errorf("fetched %d records, want the last two of 24 shards", n)
		}
		began, waiting := time.Now(), fetchFrom(cursor)
		waiting.Wait = durationpb.New(time.Minute)
		woken := make(chan error)
		go func() {
			_, err := c.Nodes[0].Client.Whole.Fetch(t.Context(), waiting)
			woken <- err
		}()
		c.Advance(time.Second)
		c.Grow("n/s", 25)
		c.Append(c.Shard("n/s", 24), "new")
		c.Must(<-woken)
		if n, _ := fetchAll(c, waiting); n != 1 || time.Since(began) >= time.Minute {
			t.Errorf("fetched %d records after %v, want that of the new shard before the wait ends", n, time.Since(began))
		}
	})
}

func TestWholeStreamFetchTakesLargePagesFromOneShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("n/s", 1)
		for range 30 {
			mustProduce(c, keyedRequest(c, 1, 100<<10))
		}
		first, err := c.Any().Client.Whole.Fetch(t.Context(), fetchFrom(""))
		c.Must(err)
		second, err := c.Any().Client.Whole.Fetch(t.Context(), fetchFrom(first.GetCursor()))
		c.Must(err)
		if n := len(second.GetPages()[0].GetRecords()); n < 10 || n > 11 || len(second.GetRelayed()) > 0 {
			t.Errorf("the response has %d records of 100 KiB and names %v, want about 1 MiB and no other broker", n, second.GetRelayed())
		}
	})
}

func TestWholeStreamRefusesForeignStates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Archive(c.Create("n/s", 1)[0], "kept")
		r := keyedRequest(c, 2, 1)
		r.Producer = mustProduce(c, r).GetProducer()
		_, cursor := fetchAll(c, fetchFrom(""))
		refused := func(cursor string, reason varvev1.Reason) {
			t.Helper()
			_, err := c.Any().Client.Whole.Fetch(t.Context(), fetchFrom(cursor))
			wantFailure(t, err, reason, varvev1.Applied_APPLIED_NO)
			_, err = c.Any().Client.Whole.Produce(t.Context(), r)
			wantFailure(t, err, reason, varvev1.Applied_APPLIED_NO)
		}
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{})
		c.Append(c.Shard("n/s", 0), "other", "records", "at those offsets")
		refused(cursor, varvev1.Reason_REASON_REWOUND)
		r = keyedRequest(c, 1, 1)
		for _, bad := range []string{"x", "1", "0:", cursor + ".1", cursor + ",1.0", "1:" + strings.Repeat(",", 300)} {
			good := r.GetProducer()
			r.Producer = bad
			refused(bad, varvev1.Reason_REASON_INVALID_ARGUMENT)
			r.Producer = good
		}
		c.Delete(c.Shard("n/s", 0))
		c.Create("n/s", 1)
		refused(cursor, varvev1.Reason_REASON_STREAM_DELETED)
	})
}

func TestWholeStreamProducersReplaceSilentOnesAndWaitForAQuota(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/s", Shards: 4, Settings: &varvev1.StreamSettings{ProducersMax: new(uint64(4))}})
		for range 10 {
			mustProduce(c, keyedRequest(c, 20, 1))
		}
		_, err := c.Any().SDK().SetQuota(t.Context(), "n", &sdk.Quota{BytesInPerSecond: new(uint64(10_000))})
		c.Must(err)
		c.Settle()
		began := time.Now()
		if mustProduce(c, keyedRequest(c, 100, 1000)); time.Since(began) < 4*time.Second {
			t.Errorf("ten seconds of the quota passed in %v of simulated time", time.Since(began))
		}
	})
}

func TestAnyBrokerServesSessions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id, streams := c.LedBy(c.Nodes[1], "n/s"), c.Nodes[0].Client.Streams
		c.Archive(id, "a")
		c.Settle()
		writes, err := streams.AppendSession(t.Context())
		c.Must(err)
		data, err := new(batch.Codec).Encode([]batch.Record{{Value: []byte("b")}}, batch.None, batch.NoProducer())
		c.Must(err)
		c.Must(writes.Send(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "n/s", MaxShards: 256}}))
		c.Must(writes.Send(&varvev1.AppendSessionRequest{Batch: data}))
		c.Must(writes.CloseRequest())
		for i, want := range []error{nil, nil, io.EOF} {
			if _, err := writes.Receive(); !errors.Is(err, want) {
				t.Fatalf("answer %d: %v, want %v", i, err, want)
			}
		}

		pages, err := streams.ReadSession(t.Context(), &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{
			Stream: "n/s", Start: &varvev1.ReadRequest_FromStart{FromStart: true}, Follow: true, MaxRecords: new(uint64(4)),
		}})
		c.Must(err)
		var got []string
		for pages.Receive() {
			for _, r := range pages.Msg().GetPage().GetRecords() {
				if got = append(got, string(r.GetValue())); len(got) == 3 {
					c.Lead(c.Nodes[2], id)
					c.Append(id, "c", "d")
				}
			}
		}
		if want := []string{"first", "a", "b", "c"}; pages.Err() != nil || !slices.Equal(got, want) {
			t.Errorf("read %q, %v, want %q", got, pages.Err(), want)
		}
	})
}
