package storage_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// compacted is the stream "a/b", with a lag of one minute and a delete retention of five minutes.
type compacted struct {
	*nodetest.Cluster
	sdk *sdk.Client
}

func withCompacted(t *testing.T, o nodetest.Options, f func(t *testing.T, c compacted)) {
	nodetest.Run(t, o, func(t *testing.T, cluster *nodetest.Cluster) {
		c := compacted{cluster, cluster.SDK(sdk.Options{})}
		c.CreateNamespace("a")
		_, err := c.sdk.CreateStream(t.Context(), "a/b", sdk.CreateOptions{Settings: &sdk.StreamSettings{
			Compact: new(true), CompactionLag: durationpb.New(time.Minute), DeleteRetention: durationpb.New(5 * time.Minute),
		}})
		c.must(err)
		f(t, c)
	})
}

func (c compacted) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// set archives records that are given as "key=value", or as "key" for a null value.
func (c compacted) set(stream string, pairs ...string) {
	c.T.Helper()
	var records []sdk.Record
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if records = append(records, sdk.Record{Key: []byte(key)}); ok {
			records[len(records)-1].Value = []byte(value)
		}
	}
	_, err := c.sdk.Append(c.T.Context(), stream, records, sdk.AppendOptions{Ack: sdk.AckArchive})
	c.must(err)
}

func (c compacted) offsets(stream string, options ...sdk.ReadOption) []uint64 {
	c.T.Helper()
	return c.offsetsFrom(stream, sdk.FromStart(), options...)
}

func (c compacted) offsetsFrom(stream string, start sdk.ReadOption, options ...sdk.ReadOption) (offsets []uint64) {
	c.T.Helper()
	for r, err := range c.sdk.Read(c.T.Context(), stream, append(options, start)...) {
		c.must(err)
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func (c compacted) same(what string, got []uint64, want ...uint64) {
	c.T.Helper()
	if !slices.Equal(got, want) {
		c.T.Errorf("%s: offsets = %.200v, want %.200v", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// withGaps leaves the offsets 2, 3, 5 and 8 of 11. Those from 8 on are appended at the returned time.
func (c compacted) withGaps() (second time.Time) {
	c.set("a/b", "a=1", "x=1", "a=2", "b=1", "c=1", "c=2", "d=1", "y=1")
	time.Sleep(time.Second)
	second = time.Now()
	c.set("a/b", "d=2", "x", "y")
	c.Advance(10 * time.Minute)
	return second
}

// strictSession reads as the SDK of the first release does. It does not allow gaps, and every batch
// must begin at or below the offset that the previous batch or page has ended at.
func (c compacted) strictSession(from uint64) (offsets []uint64, next uint64) {
	c.T.Helper()
	session, err := c.Any().Client.Streams.ReadSession(c.T.Context(), &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{
		Stream: "a/b", Start: &varvev1.ReadRequest_Offset{Offset: from}, Format: varvev1.Format_FORMAT_BATCHES,
	}})
	c.must(err)
	for next = from; session.Receive(); next = session.Msg().GetPage().GetNextOffset() {
		for _, b := range session.Msg().GetPage().GetBatches() {
			if b.GetBaseOffset() > next {
				c.T.Fatalf("a batch at offset %d follows offset %d", b.GetBaseOffset(), next)
			}
			offsets, next = append(offsets, span(next, b.GetBaseOffset()+uint64(b.GetCount()))...), b.GetBaseOffset()+uint64(b.GetCount())
		}
	}
	c.must(session.Err())
	c.must(session.Close())
	return offsets, next
}

func hibernatingAfter(idle time.Duration) nodetest.Options {
	return nodetest.Options{Flags: []string{"--hibernate-after=" + idle.String()}}
}

func (c compacted) read(r *varvev1.ReadRequest) *varvev1.ReadResponse {
	c.T.Helper()
	page, err := c.Any().Client.Streams.Read(c.Context(), r)
	c.must(err)
	return page
}

// direct returns how many ranges of segments clients have downloaded from the broker.
func (c compacted) direct() int {
	return int(c.Any().Scrape()[`varve_rpc_seconds_count{procedure="/streams/"}`])
}

// numbers returns the offsets of a page's records.
func numbers(page *varvev1.ReadResponse) (offsets []uint64) {
	for _, r := range page.GetRecords() {
		offsets = append(offsets, r.GetOffset())
	}
	return offsets
}

func span(from, to uint64) (offsets []uint64) {
	for ; from < to; from++ {
		offsets = append(offsets, from)
	}
	return offsets
}
