package connect_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// unset lists the fields of a message, and of those within it, that have no value. Of a list
// the last element counts, and of a oneof the field that is set.
func unset(m protoreflect.Message, prefix string) (names []string) {
	if m.Descriptor().ParentFile().Package() != "varve.v1" {
		return nil
	}
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		f := fields.Get(i)
		name, oneof := prefix+string(f.Name()), f.ContainingOneof()
		switch {
		case f.Name() == "max_batch_bytes", f.Name() == "table", f.Name() == "ack_archive": // Package kafka takes these through every protocol.
		case slices.Contains(compactionSettings, f.Name()), slices.Contains(lifetimeFields, f.Name()):
		case f.Name() == "ordered" && m.Descriptor().Name() == "ReadResponse", f.Name() == "finished_offset": // These need a group and added shards.
		case f.Name() == "undeleted_copies": // Only the purge of a stream that was undeleted under another name has it.
		case f.Name() == "holds": // Only a queue or a feed that is behind the retention has it.
		case f.Name() == "grown": // Only a stream that has gained shards has it.
		case f.Name() == "unsaved": // It is set only while the bucket is unreachable.
		case f.Name() == "feed", f.Name() == "feeds", f.Name() == "cause", f.Name() == "setting": // Only feeds, their sources and a few errors have these.
		case f.Name() == "copies_gone_time", f.Name() == "dead_letters_pending": // These need a feed too.
		case f.Name() == "copying": // Only a copy of a Kafka topic has it, and checkCopying covers that.
		case !m.Has(f) && oneof != nil && m.WhichOneof(oneof) != nil:
		case !m.Has(f):
			names = append(names, name)
		case f.Message() != nil && f.IsList():
			list := m.Get(f).List()
			names = append(names, unset(list.Get(list.Len()-1).Message(), name+".")...)
		case f.Message() != nil:
			names = append(names, unset(m.Get(f).Message(), name+".")...)
		}
	}
	return names
}

// fieldChecker fails a test for responses that lack a field.
type fieldChecker struct{ t *testing.T }

// but returns a check of a response, which may lack the named fields only.
func (c fieldChecker) but(names ...string) func(proto.Message, error) {
	return func(m proto.Message, err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
		missing := slices.DeleteFunc(unset(m.ProtoReflect(), ""), func(name string) bool {
			return slices.ContainsFunc(names, func(n string) bool { return n == name || strings.HasPrefix(name, n+".") })
		})
		if len(missing) > 0 {
			c.t.Errorf("%s lacks %v: %v", m.ProtoReflect().Descriptor().Name(), missing, m)
		}
	}
}

// refusal returns a check of an error's figures.
func (c fieldChecker) refusal(names ...string) func(proto.Message, error) {
	return func(_ proto.Message, err error) {
		c.t.Helper()
		c.but(append(names, "retryable")...)(detailOf(c.t, err), nil)
	}
}

// Every documented field of a response is filled, by the leader and by a broker that forwards.
// The requests are chosen so that zero is the right value only for the fields that are named.
func TestEveryResponseFieldIsFilled(t *testing.T) {
	for _, server := range []string{"b", "a"} {
		t.Run("asking "+server, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkFields(t, server) })
		})
	}
}

func checkFields(t *testing.T, server string) {
	// Only records in segments of their own have spans.
	c := nodetest.New(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--shared-below=0"}})
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--zone=zone-"+string(n.ID))
	}
	c.Start()
	const name, shard = "logs/app", 1
	var (
		ctx, client = t.Context(), c.Node(meta.BrokerID(server)).Client
		streams     = client.Streams
		groups      = client.Groups
		catalogs    = client.Catalog
		clusters    = client.Cluster
		all         = fieldChecker{t}
		n           = proto.Uint64
	)
	limits := &varvev1.StreamSettings{
		MaxRecordBytes: n(1 << 20), SegmentBytes: n(1 << 20), SegmentAge: durationpb.New(time.Hour), ProducersMax: n(100),
		RetentionAge: durationpb.New(time.Hour), RetentionBytes: n(1 << 30), RetentionRecords: n(1000),
	}
	defaults := &varvev1.NamespaceSettings{Streams: limits, DefaultTtl: durationpb.New(24 * time.Hour), RequireGroupScopes: new(true)}
	all.but()(catalogs.CreateNamespace(ctx, &varvev1.CreateNamespaceRequest{Namespace: "logs", Settings: defaults}))
	all.but()(catalogs.UpdateNamespace(ctx, &varvev1.UpdateNamespaceRequest{Namespace: "logs"}))
	all.but()(catalogs.GetNamespace(ctx, &varvev1.GetNamespaceRequest{Namespace: "logs"}))
	all.but("next_page_token")(catalogs.ListNamespaces(ctx, &varvev1.ListNamespacesRequest{}))
	all.but()(catalogs.CreateStream(ctx, &varvev1.CreateStreamRequest{Stream: name, Shards: 2, Settings: limits}))
	all.but()(catalogs.UpdateStream(ctx, &varvev1.UpdateStreamRequest{Stream: name}))
	all.but("next_page_token")(catalogs.ListStreams(ctx, &varvev1.ListStreamsRequest{Namespace: "logs"}))
	got, err := catalogs.GetStream(ctx, &varvev1.GetStreamRequest{Stream: name})
	all.but()(got, err)
	id := meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "app"}, Incarnation: meta.Incarnation(got.GetStream().GetIncarnation()), Shard: shard}
	c.Append(id, "0", "1", "2")
	c.Lead(c.Nodes[1], id)
	all.but("next_page_token")(client.Prefixes.ListFolder(ctx, &varvev1.ListFolderRequest{Prefix: "logs/"}))
	all.but("next_page_token", "entries.stats.shards", "entries.stats.contents.unknown_reason")(client.Listings.ListFolderStats(ctx, &varvev1.ListFolderStatsRequest{Prefix: "logs/"}))

	locate := &varvev1.LocateSegmentsRequest{Stream: name, Shard: shard, Offset: 2}
	all.but("spans")(streams.LocateSegments(ctx, locate))
	record := []*varvev1.Record{{Key: []byte("k"), Value: []byte("v"), Headers: []*varvev1.Header{{Key: "h", Value: []byte("v")}}}}
	put := func(r *varvev1.AppendRequest) (*varvev1.AppendResponse, error) {
		r.Stream, r.Shard = name, proto.Uint32(shard)
		return streams.Append(ctx, r)
	}
	from := func(p batch.Producer) *varvev1.AppendRequest {
		return &varvev1.AppendRequest{Batch: nodetest.Batch(p, "x")}
	}
	all.but("duplicate", "offset_unknown")(put(from(batch.Producer{ID: 7, Epoch: 2})))
	all.but("offset_unknown")(put(from(batch.Producer{ID: 7, Epoch: 2})))
	all.refusal()(put(from(batch.Producer{ID: 7, Epoch: 1})))
	all.refusal()(put(from(batch.Producer{ID: 7, Epoch: 2, Sequence: 5})))
	all.refusal("sequence_gap.want")(put(from(batch.Producer{ID: 8, Epoch: 2, Sequence: 5})))
	all.refusal()(put(&varvev1.AppendRequest{Records: record, ExpectedOffset: n(1)}))
	all.but("duplicate", "offset_unknown", "first_offset", "next_offset", "append_time")(put(&varvev1.AppendRequest{Records: record, Ack: varvev1.Ack_ACK_NONE}))
	for _, ack := range []varvev1.Ack{varvev1.Ack_ACK_LEADER, varvev1.Ack_ACK_QUORUM, varvev1.Ack_ACK_ARCHIVE} {
		all.but("duplicate", "offset_unknown")(put(&varvev1.AppendRequest{Records: record, Ack: ack}))
	}
	for range 2 { // the second changes nothing
		all.but()(streams.Trim(ctx, &varvev1.TrimRequest{Stream: name, Shard: shard, Before: 2}))
		all.but("fenced_shards", "token", "strict")(streams.Fence(ctx, &varvev1.FenceRequest{Stream: name, Shard: shard, Token: "t"}))
		all.but("positions.queue_backlog", "positions.beyond_tail", "positions.hidden_at_tail")(groups.CommitPositions(ctx, &varvev1.CommitPositionsRequest{Stream: name, Group: "g", Commits: []*varvev1.PositionCommit{
			{Shard: shard, Position: &varvev1.PositionCommit_Offset{Offset: 1}},
		}}))
	}
	newest, err := put(&varvev1.AppendRequest{Records: record, Ack: varvev1.Ack_ACK_ARCHIVE})
	all.but("duplicate", "offset_unknown")(newest, err)
	locate.Offset = newest.GetFirstOffset() // The first block has trimmed records.

	for _, state := range []string{"awake", "hibernating"} {
		if state == "hibernating" {
			c.AwaitHibernation(id)
		}
		var untold []string // only the leader knows the tail
		if server != "b" || state == "hibernating" {
			untold = []string{"tail"}
		}
		time.Sleep(10 * time.Second) // until every broker has the newest manifest
		all.but("spans.first_byte", "spans.blocks.first_offset", "spans.gaps")(streams.LocateSegments(ctx, locate))
		at := func(offset uint64) *varvev1.ReadRequest {
			return &varvev1.ReadRequest{Stream: name, Shard: shard, Start: &varvev1.ReadRequest_Offset{Offset: offset}}
		}
		r := at(newest.GetFirstOffset())
		all.but(append(untold, "batches", "gaps", "hidden_at_tail", "unstable_at_tail")...)(streams.Read(ctx, r))
		r.Format = varvev1.Format_FORMAT_BATCHES
		all.but(append(untold, "records", "gaps", "hidden_at_tail", "unstable_at_tail")...)(streams.Read(ctx, r))
		all.refusal()(streams.Read(ctx, at(1)))
		tail, err := streams.CheckTail(ctx, &varvev1.CheckTailRequest{Stream: name, Shard: shard})
		all.but()(tail, err)
		if last := tail.GetLastAppendTime().AsTime(); last.Before(newest.GetAppendTime().AsTime()) {
			t.Errorf("%s: last append time %v is before that of the last record", state, last)
		}
		all.but("positions.queue_backlog", "positions.beyond_tail", "positions.hidden_at_tail")(groups.ListPositions(ctx, &varvev1.ListPositionsRequest{Stream: name, Shard: shard}))
		all.refusal()(streams.Read(ctx, at(1000)))
		r.Lineage = n(1)
		all.refusal("rewound.offset")(streams.Read(ctx, r))
		if state == "awake" {
			all.but("missing", "copy.stranger", "copy.waiting", "copy.alarm", "archive.packed_records")(clusters.DescribeShard(ctx, &varvev1.DescribeShardRequest{Stream: name, Shard: shard}))
			checkSessionFields(all, streams, name, shard)
		}
	}

	all.but("draining", "missing", "features")(clusters.ClusterStatus(ctx, &varvev1.ClusterStatusRequest{}))
	all.but("brokers.draining", "brokers.controller", "brokers.version", "brokers.demotion")(clusters.ListBrokers(ctx, &varvev1.ListBrokersRequest{CountShards: true}))
	old := got.GetStream().GetIncarnation()
	all.but("old_versions_kept")(catalogs.DeleteStream(ctx, &varvev1.DeleteStreamRequest{Stream: name}))
	all.but("old_versions_kept")(catalogs.DeleteStream(ctx, &varvev1.DeleteStreamRequest{Stream: name, Whole: true}))
	all.refusal("stream_deleted.current")(catalogs.UpdateStream(ctx, &varvev1.UpdateStreamRequest{Stream: name, Incarnation: &old}))
	c.Create(name, 1)
	all.refusal()(catalogs.DeleteStream(ctx, &varvev1.DeleteStreamRequest{Stream: name, Incarnation: &old}))
	all.refusal()(streams.CheckTail(ctx, &varvev1.CheckTailRequest{Stream: name, Incarnation: &old}))
	_, err = client.Queues.ConfigureQueue(ctx, &varvev1.ConfigureQueueRequest{Stream: name, Group: "q"})
	c.Must(err)
	all.but("next_page_token")(client.Listings.ListQueueStreams(ctx, &varvev1.ListQueueStreamsRequest{Namespace: "logs"}))
	checkCopying(t, client)
}

func checkCopying(t *testing.T, client *nodetest.Client) {
	const name = "logs/copy"
	copies := varvev1connect.NewMigrationServiceClient(client.HTTP2, client.URL)
	if _, err := copies.BeginCopy(t.Context(), &varvev1.BeginCopyRequest{Stream: name, Source: "kafka", Shards: 1}); err != nil {
		t.Fatal(err)
	}
	got, err := client.Catalog.GetStream(t.Context(), &varvev1.GetStreamRequest{Stream: name})
	if err != nil {
		t.Fatal(err)
	}
	if !got.GetStream().GetCopying() {
		t.Errorf("stream = %v, want one with copying set", got.GetStream())
	}
}

func checkSessionFields(all fieldChecker, streams varvev1connect.StreamServiceClient, name string, shard uint32) {
	ctx := all.t.Context()
	reads, err := streams.ReadSession(ctx, &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: name, Shard: shard, Follow: true}})
	if err != nil {
		all.t.Fatal(err)
	}
	defer func() { _ = reads.Close() }()
	for _, absent := range []string{"heartbeat", ""} {
		reads.Receive()
		all.but("page.batches", "page.records", "page.gaps", "page.hidden_at_tail", "page.unstable_at_tail", absent)(reads.Msg(), reads.Err())
	}
	for ack, absent := range map[varvev1.Ack][]string{
		varvev1.Ack_ACK_QUORUM: nil,
		varvev1.Ack_ACK_NONE:   {"result.first_offset", "result.next_offset", "result.append_time"},
	} {
		s, err := streams.AppendSession(ctx)
		if err != nil {
			all.t.Fatal(err)
		}
		for _, r := range []*varvev1.AppendSessionRequest{
			{Open: &varvev1.AppendSessionOpen{Stream: name, Shard: shard, Ack: ack, MaxShards: 2}},
			{Batch: encode(all.t, batch.None, batch.Record{Key: []byte("k"), Value: []byte("v"), Headers: []batch.Header{{Key: "h", Value: []byte("v")}}})},
		} {
			_ = s.Send(r) // Receive has the error
			all.but(append(absent, "result.duplicate", "result.offset_unknown")...)(s.Receive())
		}
		_, _ = s.CloseRequest(), s.CloseResponse()
	}
}

// A broker that reads the archive for a shard that it does not lead knows only where that ends.
func TestOffsetOutOfRangeNamesTheTailBeyondTheArchive(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.LedBy(c.Nodes[1], "logs/app")
		streams := c.Nodes[0].Client.Streams
		if _, err := streams.Trim(t.Context(), &varvev1.TrimRequest{Stream: "logs/app", Before: 1}); err != nil {
			t.Fatal(err)
		}
		c.Archive(id, "archived")
		c.Settle()
		tail := c.Append(id, "recent").GetNextOffset()
		_, err := streams.Read(t.Context(), &varvev1.ReadRequest{Stream: "logs/app", Start: &varvev1.ReadRequest_Offset{}})
		if got := refused(t, err, varvev1.Reason_REASON_OFFSET_OUT_OF_RANGE).GetOffsetOutOfRange(); got.GetEnd() != tail {
			t.Errorf("figures = %v, want the end %d", got, tail)
		}
	})
}

func TestRewoundNamesTheCut(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		survivor := c.Nodes[0]
		id := c.LedBy(survivor, "logs/app")
		before := c.Append(id, "kept")
		var lost []meta.StorageID
		for _, n := range c.Nodes[1:] {
			self, _ := n.Broker.Identity()
			lost = append(lost, self.Storage)
			n.Kill()
		}
		c.Settle()
		if _, err := survivor.Broker.Abandon(t.Context(), id, lost, false); err != nil {
			t.Fatal(err)
		}
		at := sdk.Position{Offset: c.Append(id, "new").GetNextOffset(), Incarnation: uint64(id.Incarnation), Lineage: before.GetLineage()}
		client := c.Nodes[0].SDK()
		_, commit := client.CommitPosition(c.Context(), "logs/app", "g", at)
		var read error
		for _, err := range client.Read(c.Context(), "logs/app", sdk.FromPosition(at)) {
			read = err
		}
		for _, err := range []error{commit, read} {
			if got := detailOf(t, err).GetRewound(); got.GetOffset() != before.GetNextOffset() {
				t.Errorf("figures = %v, want the cut at offset %d", got, before.GetNextOffset())
			}
		}
	})
}

// A batch can hold what protobuf and JSON cannot. Every way of reading delivers its records.
func TestEveryReadDeliversWhatAnAppendAccepts(t *testing.T) {
	bubble(t, settings{}, func(t *testing.T, w *world) {
		w.make("logs/app", 1)
		records := []batch.Record{
			{Headers: []batch.Header{{Key: "a\xff\xfeb"}, {Key: "\xed\xa0\x80"}, {Key: ""}, {Key: "\x00"}}},
			{Time: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()},
			{Time: math.MaxInt64},
			{Time: math.MinInt64},
			{Time: -1},
			{Key: make([]byte, 7<<20)}, // larger than any request, once decompressed
		}
		for _, r := range records {
			data, err := new(batch.Codec).Encode([]batch.Record{r}, batch.Zstd, batch.NoProducer()) // the shared codec is not of this bubble
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "logs/app", Batch: data}); err != nil {
				t.Fatal(err)
			}
		}
		for name, client := range w.transports() {
			var got []*varvev1.Record
			s, err := client.ReadSession(w.Context(), &varvev1.ReadSessionRequest{Read: &varvev1.ReadRequest{Stream: "logs/app", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}})
			if err != nil {
				t.Fatal(err)
			}
			for s.Receive() {
				got = append(got, s.Msg().GetPage().GetRecords()...)
			}
			if err := s.Err(); err != nil || len(got) != len(records) {
				t.Fatalf("%s: read %d records with error %v, want %d", name, len(got), err, len(records))
			}
			_ = s.Close()
			if key := got[0].GetHeaders()[0].GetKey(); key != "a\uFFFDb" {
				t.Errorf("%s: header name = %q, want U+FFFD for the invalid bytes", name, key)
			}
			for i, want := range []int{1970, 9999, 9999, 1, 1969} {
				if year := got[i].GetCreateTime().AsTime().Year(); year != want {
					t.Errorf("%s: record %d was created in the year %d, want %d", name, i, year, want)
				}
			}
		}
	})
}
