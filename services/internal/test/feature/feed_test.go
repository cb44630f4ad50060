package feature_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestFeedCopiesNameTheirOrigin(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Must(w.createFeed("n/chat/bare", &varvev1.Feed{Patterns: []string{"c*/*"}, OmitValues: true}))
		w.Append(w.Create("n/other", 1)[0], "no source")
		w.limitValues(1 << 20)
		id := w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/chat/a", Shards: 2, Settings: &varvev1.StreamSettings{MaxRecordBytes: new(uint64(4 << 20))}})[1]
		headers := []batch.Header{{Key: "own", Value: []byte("1")}, {Key: "Varve-Source-Offset", Value: []byte("99")}}
		at := w.AppendBatch(id, nodetest.Encode(t, batch.Zstd, batch.Record{Key: []byte("k"), Value: []byte("v"), Headers: headers}, batch.Record{Value: make([]byte, 2<<20)}))
		w.wantCopies("v", "")
		for stream, copies := range map[string][]map[string]string{
			feedStream:    {{"key": "k", "own": "1"}, {"omitted": "size"}},
			"n/chat/bare": {{"key": "k", "omitted": "setting"}, {"omitted": "setting"}},
		} {
			w.Eventually(stream+" has both copies", func() bool { return len(w.Read(w.Shard(stream, 0), 0)) == 2 })
			page, err := w.Any().Client.Streams.Read(w.Context(), &varvev1.ReadRequest{Stream: stream, Start: &varvev1.ReadRequest_Offset{}})
			w.Must(err)
			for i, r := range page.GetRecords() {
				got, want := map[string]string{}, copies[i]
				want["incarnation"], want["shard"], want["lineage"], want["offset"] = fmt.Sprint(uint64(id.Incarnation)), "1", fmt.Sprint(at.GetLineage()), fmt.Sprint(i)
				for _, h := range r.GetHeaders() {
					got[strings.TrimPrefix(h.GetKey(), "varve-source-")] = string(h.GetValue())
				}
				want["written"] = cmp.Or(got["written"], "any value")
				if string(r.GetKey()) != "n/chat/a" || !maps.Equal(got, want) {
					t.Errorf("copy %d in %s has the key %q and the headers %v, want n/chat/a and %v", i, stream, r.GetKey(), got, want)
				}
			}
		}
		purged, err := w.Any().Client.Catalog.DeleteStream(w.Context(), &varvev1.DeleteStreamRequest{Stream: "n/chat/a", Whole: true})
		if w.Must(err); fmt.Sprint(purged.GetFeeds()) != "[n/all n/chat/bare]" {
			t.Errorf("the purge names the feeds %q, want both", purged.GetFeeds())
		}
		w.wantMissed(0, 0)
		w.wantCopies()
	})
}

func TestNoRecordBlocksAFeed(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		resume, id := w.stall(), w.source("a", "first")
		for _, r := range []batch.Record{
			{Time: math.MaxInt64}, {Time: math.MinInt64 + 1}, {Key: make([]byte, batch.MaxBatch-1000)}, {Headers: make([]batch.Header, batch.MaxHeaders)},
		} {
			w.AppendBatch(id, nodetest.Encode(t, batch.Zstd, r))
		}
		w.Append(id, "last")
		resume()
		w.wantCopies("first", "", "", "", "", "last")
	})
}

func TestFeedRefusesWhatWouldBreakIt(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		c, ctx := w.Any().Client, w.Context()
		for n := range catalog.MaxFeeds - 1 {
			w.Must(w.createFeed(fmt.Sprint("n/feed", n), &varvev1.Feed{Patterns: []string{"x"}}))
		}
		compact := &varvev1.StreamSettings{Compact: new(true)}
		for want, err := range map[string]error{
			"cannot be appended to": errorOf(c.Streams.Append(ctx, &varvev1.AppendRequest{Stream: feedStream, Records: []*varvev1.Record{{}}})),
			"fenced":                errorOf(c.Streams.Fence(ctx, &varvev1.FenceRequest{Stream: feedStream, Token: "t"})),
			"closed":                errorOf(c.Closing.CloseStream(ctx, &varvev1.CloseStreamRequest{Stream: feedStream})),
			"cannot gain shards":    errorOf(c.Growth.GrowStream(ctx, &varvev1.GrowStreamRequest{Stream: feedStream, Shards: 2})),
			"cannot be compacted":   errorOf(c.Feeds.CreateFeed(ctx, &varvev1.CreateFeedRequest{Stream: "n/x", Settings: compact, Feed: &varvev1.Feed{Patterns: []string{"a"}}})),
			"needs 1 to 16":         w.createFeed("n/x", nil),
			"can match no stream":   w.createFeed("n/x", &varvev1.Feed{Patterns: []string{"chat/[0-9]"}}),
			"has 16 feeds":          w.createFeed("n/x", &varvev1.Feed{Patterns: []string{"a"}}),
		} {
			if d := nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT); !strings.Contains(d.GetMessage(), want) {
				t.Errorf("the refusal is %q, want %q in it", d.GetMessage(), want)
			}
		}
		p := w.Any().SDK().Producer(feedStream)
		if err := errors.Join(p.AppendAsync(ctx, sdk.Record{}, nil), p.Close(ctx)); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("a producer's error = %v, want a refusal", err)
		}
		if age := w.describe().GetStream().GetEffective().GetRetentionAge().AsDuration(); age != 7*24*time.Hour {
			t.Errorf("the feed's retention is %v, want 7 days", age)
		}
	})
}

func TestFeedNeedsTheRightToReadAllThatItMatches(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		token, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{"manage:n/feeds/*", "read:n/chat/*", "read:n/one"}})
		c.Must(err)
		for i, pattern := range []string{"chat/*", "chat/*/x", "one", "one*", "chat*", "*/chat/x", "*"} {
			_, err := c.Any().ClientWith(token.GetSecret()).Feeds.CreateFeed(c.Context(), &varvev1.CreateFeedRequest{
				Stream: fmt.Sprint("n/feeds/", i), Feed: &varvev1.Feed{Patterns: []string{"one", pattern}},
			})
			if i < 3 {
				c.Must(err)
			} else {
				nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
			}
		}
	})
}

func TestFeedCopiesNoHistoryAndWakesNoSource(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=3m"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		w := &feedWorld{Cluster: c}
		asleep := w.source("asleep", "old")
		w.AwaitHibernation(asleep)
		awake := w.source("awake", "old")
		w.Advance(150 * time.Second)
		w.Must(w.createFeed(feedStream, &varvev1.Feed{Patterns: []string{"chat/*"}}))
		w.feed = w.Shard(feedStream, 0)
		w.Append(awake, "a")
		if w.wantCopies("a"); !w.Hibernates(asleep) {
			t.Error("the feed has woken a source")
		}
		w.Append(asleep, "b")
		w.wantCopies("a", "b")
	})
}

func TestFeedLeavesOutOpenAndAbortedRecords(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.source("a", "plain")
		for _, outcome := range []error{errors.New("aborted"), nil} {
			err := w.Any().SDK().Transact(t.Context(), func(tx *sdk.Tx) error {
				w.Must(tx.Append(t.Context(), "n/chat/a", sdk.Record{Value: fmt.Append(nil, outcome)}))
				w.Advance(time.Second)
				w.wantCopies("plain")
				return outcome
			})
			if !errors.Is(err, outcome) {
				t.Fatalf("Transact = %v, want %v", err, outcome)
			}
		}
		w.wantCopies("plain", "<nil>")
		w.wantMissed(0, 0)
	})
}

func TestCaughtUpSourceOfAFeedHibernatesAndExpires(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		_, err := w.Any().SDK().CreateStream(w.Context(), "n/chat/a", sdk.CreateOptions{TTL: 2 * time.Minute})
		w.Must(err)
		id := w.Shard("n/chat/a", 0)
		w.Append(id, "a")
		w.Within(15*time.Second, "the source hibernates", func() bool { return w.Hibernates(id) })
		before, err := w.Any().Catalog.Shard(w.Context(), id)
		w.Must(err)
		w.Advance(time.Minute)
		if after, err := w.Any().Catalog.Shard(w.Context(), id); err != nil || after.Epoch != before.Epoch || !w.Hibernates(w.feed) {
			t.Errorf("the source's epoch went from %d to %d (error %v), want it and the feed to hibernate", before.Epoch, after.Epoch, err)
		}
		w.Within(3*time.Minute, "the source expires", func() bool { return errorOf(w.Any().Catalog.Shard(w.Context(), id)) != nil })
		w.wantCopies("a")
		w.wantMissed(0, 0)
	}, "--hibernate-after=3s")
}

func TestCopiesCountTowardTheQuota(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		w.Must(errorOf(w.Any().SDK().SetQuota(w.Context(), "n", &sdk.Quota{StoredBytes: new(uint64(1 << 20))})))
		resume, value := w.stall(), strings.Repeat("v", 900<<10)
		w.source("a", value)
		w.Advance(time.Minute)
		resume()
		w.Eventually("the lag names the quota", func() bool { return strings.Contains(w.describe().GetLag().GetError(), "quota") })
		w.Must(errorOf(w.Any().SDK().SetQuota(w.Context(), "n", &sdk.Quota{StoredBytes: new(uint64(1 << 30))})))
		w.wantCopies(value)
	})
}
