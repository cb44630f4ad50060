package storage_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The stream of the lookups, and its name in Kafka's protocol.
const lookupStream, lookupTopic = "default/s", "s"

// lookup is a cluster whose records are only in the bucket.
type lookup struct {
	*nodetest.Cluster
	client *sdk.Client
	size   int
}

// lookupOperations lists the requests of clients, except for replays. The console makes the same requests.
func lookupOperations() []bucketOperation {
	const noCache, unshared = -1, "--shared-below=0"
	packs, segments, three := lookupOptions(0), lookupOptions(0, unshared), lookupOptions(0)
	three.Brokers = 3
	uncached := lookupOptions(noCache, unshared)
	op := func(name string, o nodetest.Options, prepare, run func(*lookup)) bucketOperation {
		return bucketOperation{name: name, size: 5, options: o, prepare: func(_ *testing.T, c *nodetest.Cluster, size int) func() {
			l := newLookup(c, size)
			prepare(l)
			return func() { run(l) }
		}}
	}
	return []bucketOperation{
		op("table index", segments, (*lookup).coldTable, (*lookup).loadIndex),
		op("table list", uncached, (*lookup).indexedTable, (*lookup).listKeys),
		op("table gets", uncached, (*lookup).indexedTable, (*lookup).getKeys),
		op("table adds", uncached, (*lookup).indexedTable, (*lookup).addToKeys),
		op("table watch", uncached, (*lookup).indexedTable, (*lookup).watchKeys),
		op("stream list", packs, (*lookup).coldStreams, (*lookup).listStreams),
		op("stream list from manifests", segments, (*lookup).coldStreams, (*lookup).listStreams),
		op("stream describe", packs, (*lookup).coldShards, (*lookup).describeStream),
		op("namespace usage", packs, (*lookup).coldShards, (*lookup).namespaceUsage),
		op("bucket usage", segments, (*lookup).coldShards, (*lookup).bucketUsage),
		op("group lag", packs, (*lookup).coldShards, (*lookup).groupLag),
		op("group positions", packs, (*lookup).coldShards, (*lookup).groupPositions),
		op("group reset", three, (*lookup).coldShards, func(l *lookup) { l.commitAll(true) }),
		op("commit of positions", three, (*lookup).coldShards, func(l *lookup) { l.commitAll(false) }),
		op("seek by append time", segments, (*lookup).coldTable, (*lookup).seekTime),
		op("seek by create time", segments, (*lookup).coldTable, (*lookup).seekCreated),
		op("last records, waking shards", packs, (*lookup).coldShards, (*lookup).lastOfShards),
		op("aborted ranges", packs, (*lookup).coldAborts, (*lookup).lastCommitted),
		op("Kafka ListOffsets", packs, (*lookup).coldShards, (*lookup).listOffsets),
		op("Kafka OffsetForLeaderEpoch", packs, (*lookup).coldShards, (*lookup).epochEnds),
		op("Kafka Fetch", packs, (*lookup).coldShards, (*lookup).fetch),
		op("Kafka DescribeLogDirs", packs, (*lookup).coldStreams, (*lookup).logDirs),
	}
}

// lookupOptions make a block of each batch of a table, and a chunk of each aborted range.
func lookupOptions(cacheBytes int64, flags ...string) nodetest.Options {
	return nodetest.Options{Flags: append(flags, "--hibernate-after=10s", "--snapshot-every=0"), Tune: func(_ *nodetest.Node, o *node.Options) {
		o.TuneStore = func(o *tiering.Options) { o.BlockSize, o.CacheBytes = 500, cacheBytes }
		o.TuneAPI = func(o *node.APIOptions) { o.ChunkRanges = 1 }
	}}
}

func newLookup(c *nodetest.Cluster, size int) *lookup {
	for _, name := range []job.Name{job.Compaction, job.Compactor, job.Collector, job.Scrub} {
		c.PauseJob(name)
	}
	return &lookup{c, c.SDK(sdk.Options{}), size}
}

func (l *lookup) want(what string, got, want any) {
	l.T.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		l.T.Fatalf("%s = %v, want %v", what, got, want)
	}
}

// makeCold lets shards hibernate, and empties the brokers' caches.
func (l *lookup) makeCold(ids ...meta.ShardID) {
	l.AwaitHibernation(ids...)
	for _, n := range l.Nodes {
		n.Restart(0)
	}
	l.Settle()
	l.client = l.SDK(sdk.Options{})
}

func (l *lookup) coldStreams() {
	var ids []meta.ShardID
	for i := range l.size {
		ids = append(ids, l.Create(fmt.Sprint(lookupStream, i), 1)...)
	}
	l.Fill(ids, 3)
	l.makeCold(ids...)
}

// coldShards stores three records in each shard, of which the group "g" has read one.
func (l *lookup) coldShards() {
	ids := l.Create(lookupStream, uint32(l.size))
	l.Fill(ids, 3)
	for _, id := range ids {
		l.Commit(id, "g", 1)
	}
	l.makeCold(ids...)
}

func lookupKey(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

// fillTable stores the value i under the key i. The keys descend, one in each block.
func (l *lookup) fillTable() meta.ShardID {
	id := l.CreateWith(&varvev1.CreateStreamRequest{Stream: lookupStream, Shards: 1, Settings: &sdk.StreamSettings{Compact: new(true)}})[0]
	for i := l.size - 1; i >= 0; i-- {
		request := &varvev1.AppendRequest{Stream: lookupStream, Records: []*varvev1.Record{
			{Key: []byte("other"), Value: []byte("x")},
			{Key: append([]byte("padding"), lookupKey(i)...), Value: make([]byte, 500)},
			{Key: lookupKey(i), Value: fmt.Append(nil, i)},
		}}
		if i%20 == 2 {
			request.Ack = varvev1.Ack_ACK_ARCHIVE
		}
		_, err := l.Any().Client.Streams.Append(l.Context(), request)
		l.Must(err)
		time.Sleep(time.Millisecond) // Each batch has its own time.
	}
	return id
}

func (l *lookup) coldTable() { l.makeCold(l.fillTable()) }

func (l *lookup) indexedTable() {
	l.coldTable()
	l.loadIndex()
}

// coldAborts stores committed and aborted records in turn. The aborted ranges have all left the shard's state.
func (l *lookup) coldAborts() {
	id, abort := l.Create(lookupStream, 1)[0], errors.New("abort")
	l.Append(id, "committed")
	for range l.size {
		err := l.client.Transact(l.Context(), func(tx *sdk.Tx) error {
			l.Must(tx.Append(l.Context(), lookupStream, sdk.Record{Value: []byte("aborted")}))
			return abort
		})
		l.want("the transaction is aborted", errors.Is(err, abort), true)
		l.Append(id, "committed")
	}
	l.Must(l.client.Transact(l.T.Context(), func(tx *sdk.Tx) error { // So few ranges move only while a transaction is open.
		l.Must(tx.Append(l.Context(), lookupStream, sdk.Record{Value: []byte("committed")}))
		l.Within(5*time.Minute, "the ranges are in chunks", func() bool {
			p, err := l.Any().Broker.Positions(l.Context(), id, "")
			return err == nil && !p.Transactions.CanSpill(1)
		})
		return nil
	}, sdk.TransactOptions{Timeout: 10 * time.Minute}))
	l.makeCold(id, l.Shard(participant.ChunkStream(id).String(), 0))
}

func (l *lookup) loadIndex() {
	page, err := l.Any().Client.Tables.ListKeys(l.Context(), &varvev1.ListKeysRequest{Table: lookupStream, Prefix: []byte("k"), KeysOnly: true})
	l.Must(err)
	l.want("keys", len(page.GetEntries()), l.size)
}

func (l *lookup) listKeys() {
	page, err := l.Any().Client.Tables.ListKeys(l.Context(), &varvev1.ListKeysRequest{Table: lookupStream, Prefix: []byte("k")})
	l.Must(err)
	l.want("keys", len(page.GetEntries()), l.size)
	for i, e := range page.GetEntries() {
		l.want("value", string(e.GetValue()), i)
	}
}

func (l *lookup) onEachKey(kind varvev1.KeyOperationKind, delta int64) []*varvev1.KeyResult {
	request := &varvev1.BatchKeysRequest{Table: lookupStream}
	for i := range l.size {
		request.Operations = append(request.Operations, &varvev1.KeyOperation{Kind: kind, Key: lookupKey(i), Delta: delta})
	}
	response, err := l.Any().Client.Tables.BatchKeys(l.Context(), request)
	l.Must(err)
	l.want("results", len(response.GetResults()), l.size)
	return response.GetResults()
}

func (l *lookup) getKeys() {
	for i, r := range l.onEachKey(varvev1.KeyOperationKind_KEY_OPERATION_KIND_GET, 0) {
		l.want("value", string(r.GetValue()), i)
	}
}

func (l *lookup) addToKeys() {
	for i, r := range l.onEachKey(varvev1.KeyOperationKind_KEY_OPERATION_KIND_ADD, 1) {
		l.want("sum", r.GetSum(), i+1)
	}
}

func (l *lookup) watchKeys() {
	page, err := l.Any().Client.Tables.WatchKeys(l.Context(), &varvev1.WatchKeysRequest{Table: lookupStream, Prefix: []byte("k"), Current: true})
	l.Must(err)
	l.want("events", len(page.GetEvents()), l.size+1)
}

func (l *lookup) listStreams() {
	var records []uint64
	for s, err := range l.client.ListStreamStats(l.Context(), "default", "") {
		l.Must(err)
		records = append(records, s.GetContents().GetRecords())
	}
	l.want("records", records, slices.Repeat([]int{3}, l.size))
}

func (l *lookup) describeStream() {
	s, err := l.client.StreamStats(l.Context(), lookupStream)
	l.Must(err)
	l.want("records", s.GetContents().GetRecords(), 3*l.size)
}

func (l *lookup) namespaceUsage() {
	usage, err := l.Any().Client.Quotas.GetQuota(l.Context(), &varvev1.GetQuotaRequest{Namespace: "default"})
	l.Must(err)
	l.want("all shards are measured", usage.GetStoredBytes() > 0 && usage.GetUnmeasuredShards() == 0, true)
}

func (l *lookup) bucketUsage() {
	usage, err := l.Any().Client.Usage.MeasureBucket(l.Context(), &varvev1.MeasureBucketRequest{})
	l.Must(err)
	objects := map[string]uint64{}
	for _, f := range usage.GetFolders() {
		objects[f.GetName()] = f.GetObjects()
	}
	l.want("segments", objects["streams/"], len(l.Keys("streams/")))
}

func (l *lookup) groupLag() {
	progress, err := l.Any().Client.Consumers.GetProgress(l.Context(), &varvev1.GetProgressRequest{Stream: lookupStream, Group: "default/g"})
	l.Must(err)
	for i := range l.size {
		l.want("lag", progress.GetShards()[i].GetLag(), 2)
	}
}

func (l *lookup) groupPositions() {
	all, err := l.client.CommittedPositions(l.Context(), lookupStream, "g")
	l.Must(err)
	for i := range l.size {
		l.want("shard and offset", []any{all[i].Shard, all[i].Offset}, []int{i, 1})
	}
}

func (l *lookup) commitAll(rewind bool) {
	request := &varvev1.CommitPositionsRequest{Stream: lookupStream, Group: "g", Rewind: rewind}
	for i := range uint32(l.size) {
		request.Commits = append(request.Commits, &varvev1.PositionCommit{Shard: i, Position: &varvev1.PositionCommit_Offset{Offset: 2}})
	}
	response, err := l.Any().Client.Groups.CommitPositions(l.Context(), request)
	l.Must(err)
	for i := range l.size {
		l.want("offset", response.GetPositions()[i].GetOffset(), 2)
	}
}

func (l *lookup) seek(to sdk.ReadOption) uint64 {
	at, err := l.client.Seek(l.Context(), sdk.Shard{Stream: lookupStream}, to)
	l.Must(err)
	return at.Offset
}

func (l *lookup) seekTime() {
	s, err := l.client.StreamStats(l.Context(), lookupStream)
	l.Must(err)
	l.want("offset of the last batch", l.seek(sdk.FromTime(s.GetContents().GetLastAppendTime().AsTime())), 3*l.size-3)
}

func (l *lookup) lastCommitted() { l.want("offset", l.seek(sdk.FromLast(uint64(l.size+1))), 2) }

func (l *lookup) lastOfShards() {
	var offsets []uint64
	for r, err := range l.client.Read(l.Context(), lookupStream, sdk.FromLast(1)) {
		l.Must(err)
		offsets = append(offsets, r.Offset)
	}
	l.want("offsets", offsets, slices.Repeat([]int{2}, l.size))
}

func (l *lookup) kafka(request kmsg.Request) kmsg.Response {
	response, err := l.Any().DialKafka().Do(request)
	l.Must(err)
	return response
}

func (l *lookup) wantOffsets(partitions int, timestamp int64, want int) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: lookupTopic}
	for i := range int32(partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	response := l.kafka(&kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{topic}})
	for i := range partitions {
		l.want("offset", response.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[i].Offset, want)
	}
}

func (l *lookup) seekCreated() {
	const largest = -3
	l.wantOffsets(1, largest, 3*l.size-3)
}

func (l *lookup) listOffsets() { l.wantOffsets(l.size, 0, 0) }

// epochEnds asks about an epoch of another history, because one of the shard's own needs no request.
func (l *lookup) epochEnds() {
	topic, epoch := kmsg.OffsetForLeaderEpochRequestTopic{Topic: lookupTopic}, int32(meta.LeaderEpochOf(meta.NewLineage(3, 0), 1))
	for i := range int32(l.size) {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, LeaderEpoch: epoch})
	}
	response := l.kafka(&kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{topic}})
	for i := range l.size {
		l.want("end offset", response.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[i].EndOffset, 0)
	}
}

func (l *lookup) fetch() {
	topic := kmsg.FetchRequestTopic{Topic: lookupTopic}
	for i := range int32(l.size) {
		topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20})
	}
	response := l.kafka(&kmsg.FetchRequest{
		Version: 11, ReplicaID: -1, SessionEpoch: -1, MaxWaitMillis: 3000, MinBytes: 1 << 20, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{topic},
	})
	for i := range l.size {
		l.want("records", strings.Count(string(response.(*kmsg.FetchResponse).Topics[0].Partitions[i].RecordBatches), "value"), 3)
	}
}

func (l *lookup) logDirs() {
	l.want("topics with a size", len(l.kafka(&kmsg.DescribeLogDirsRequest{Version: 3}).(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics), l.size)
}

func TestSmallStreamsShareTheRequestsOfAList(t *testing.T) {
	nodetest.Run(t, lookupOptions(0), func(t *testing.T, c *nodetest.Cluster) {
		l := newLookup(c, 50)
		l.coldStreams()
		if got := c.Measure(l.listStreams).Requests; got > l.size/2 {
			t.Errorf("requests for %d streams = %d, want at most %d", l.size, got, l.size/2)
		}

		// The broker now knows the header of a mark that is superseded.
		id := c.Shard(lookupStream+"0", 0)
		c.Append(id, "3", "4")
		_, err := l.client.Trim(c.Context(), sdk.Shard{Stream: id.Stream.String()}, 1)
		c.Must(err)
		c.AwaitHibernation(id)
		s, err := l.client.StreamStats(c.Context(), id.Stream.String())
		c.Must(err)
		l.want("records", s.GetContents().GetRecords(), 4)
	})
}

func TestATablePageFailsIfOneOfItsSegmentsDoes(t *testing.T) {
	nodetest.Run(t, lookupOptions(-1, "--shared-below=0"), func(t *testing.T, c *nodetest.Cluster) {
		l := newLookup(c, 30)
		l.indexedTable()
		heal := c.Any().Faults.Inject(fault.Fault{Op: fault.Get, Key: c.Keys("streams/")[1], Times: -1, Before: bucket.ErrDenied})
		if page, err := c.Any().Client.Tables.ListKeys(c.Context(), &varvev1.ListKeysRequest{Table: lookupStream}); err == nil {
			t.Errorf("ListKeys returned %d keys, want an error", len(page.GetEntries()))
		}
		heal()
		l.listKeys()
	})
}
