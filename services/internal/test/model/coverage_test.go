package model

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/replica/participant"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// readOnly matches the requests that change nothing.
var readOnly = regexp.MustCompile(`^\w+\.((Get|List|Describe|Measure)[A-Z]\w*|Read|ReadSession|LocateSegments|CheckTail|` +
	`ClusterStatus|WatchKeys|ApiVersions|Fetch|ConsumerGroupDescribe|ElectLeaders|OffsetFetch|OffsetForLeaderEpoch|SASL\w+)Request$`)

// notGenerated gives the reason for each changing request that no operation sends.
func notGenerated() map[string]string {
	const (
		peers   = "only brokers send it, and every history makes them"
		tokens  = "it recovers access and changes no stream; the tests of access and cli have it"
		members = "the catalog in memory has no members; the tests of cli and etcdkv replace real ones"
	)
	return map[string]string{
		"v1.ExchangeRequest":            peers,
		"v1.CallGroupShardRequest":      peers,
		"v1.RunQueueOperationRequest":   peers,
		"v1.CallQueueShardRequest":      peers,
		"v1.CaptureShardsRequest":       peers,
		"v1.StampCommitsRequest":        peers,
		"v1.AnnouncePurgesRequest":      peers,
		"v1.ApplyDeleteRequest":         peers,
		"v1.StoreCopiesRequest":         peers,
		"v1.JoinTransactionRequest":     peers,
		"v1.CallTransactionPeerRequest": peers,
		"v1.EnableTokenRequest":         tokens,
		"v1.ResetRootTokenRequest":      tokens,
		"v1.AddCatalogMemberRequest":    members,
		"v1.RemoveCatalogMemberRequest": members,
		"v1.FinalizeFeatureRequest":     "a new cluster has every feature; make test-upgrade finalizes them",
		"kmsg.MetadataRequest":          "it creates a topic in the same way as the first append does",
	}
}

// checkCoverage fails for each changing request of Connect or Kafka that is neither generated nor has a reason.
func checkCoverage(t *testing.T, generated func(request string) bool) {
	var requests []string
	for name := range procedures() {
		requests = append(requests, "v1."+name)
	}
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		response, err := c.Any().DialKafka().Do(&kmsg.ApiVersionsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range response.(*kmsg.ApiVersionsResponse).ApiKeys {
			requests = append(requests, "kmsg."+kmsg.NameForKey(key.ApiKey)+"Request")
		}
	})
	reasons := notGenerated()
	for _, request := range requests {
		if generated(request) || readOnly.MatchString(request) {
			continue
		}
		if reasons[request] == "" {
			t.Errorf("no history sends %s: add an operation, or give the reason in notGenerated", request)
		}
		delete(reasons, request)
	}
	for request := range reasons {
		t.Errorf("remove %s from notGenerated: it is generated, or no longer exists", request)
	}
}

// The situations that the seeds' conditions are meant to cause.
const (
	hibernatedEarly      = "a shard hibernated early"
	spilledRanges        = "aborted ranges were spilled"
	foldedNames          = "a broker returned after a name was folded"
	compactedRecords     = "compaction removed a record"
	restoredBusySnapshot = "an atomic snapshot that overlapped a commit was restored"
	unknownOutcome       = "an append had an unknown outcome"
	refusedCursor        = "a cursor of another lineage was refused"
	abandonedRecords     = "an abandon gave up records"
	restoredUnreached    = "a shard that a snapshot could not reach was restored"
	unconfirmedCopies    = "a feed lost its leader before its copies were archived"
	splitBatch           = "a batch was copied in several parts"
	pushedCopy           = "a copy in a feed was pushed"
	refusedCall          = "the receiver refused a call above its concurrency"
	timedOutCall         = "a call outlasted its timeout"
	discardedCopy        = "a restore discarded an unfinished copy from Kafka"
)

// noteSituations records the situations that only metrics, the bucket and the receiver show.
func (r *run) noteSituations() {
	if r.realTime {
		return
	}
	if earlyHibernations.Match(r.target.brokers()[0].get("/metrics")) {
		r.called[hibernatedEarly] = true
	}
	for _, c := range r.receiver().all() {
		for situation, reached := range map[string]bool{pushedCopy: c.copied != nil, refusedCall: c.answer == overloaded, timedOutCall: c.answer == tooLate} {
			if reached {
				r.called[situation] = true
			}
		}
	}
	for _, s := range r.list("") {
		name := meta.StreamName{Namespace: s.namespace(), Name: s.topic()}
		chunks := participant.ChunkStream(meta.ShardID{Stream: name, Incarnation: meta.Incarnation(s.incarnation)})
		if _, reason := try[v1.DescribeShardResponse](r, &v1.DescribeShardRequest{Stream: chunks.String()}, streamGone...); reason == accepted {
			r.called[spilledRanges] = true
		}
	}
}

var earlyHibernations = regexp.MustCompile(`\nvarve_early_hibernations_total [1-9]`)

func checkSituations(t *testing.T, reached map[string][]uint64) {
	for _, situation := range []string{
		foldedNames,
		hibernatedEarly, spilledRanges, compactedRecords, restoredBusySnapshot, unknownOutcome, refusedCursor, abandonedRecords, restoredUnreached,
		unconfirmedCopies, splitBatch, pushedCopy, refusedCall, timedOutCall, discardedCopy,
	} {
		if len(reached[situation]) == 0 {
			t.Errorf("no history reached this situation: %s", situation)
		}
	}
}

// logRare names what few histories have reached. A history also depends on scheduling, so another run may miss it.
func logRare(t *testing.T, reached map[string][]uint64) {
	const few = 4
	for _, what := range slices.Sorted(maps.Keys(reached)) {
		if seeds := reached[what]; len(seeds) <= few {
			t.Logf("only seeds %v reached: %s", seeds, what)
		}
	}
}

// This reads the source. A long run of TestModel also checks that the requests were really sent.
func TestEveryChangingRequestHasAnOperation(t *testing.T) {
	files, err := filepath.Glob("op_*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(text)
	}
	checkCoverage(t, func(request string) bool { return strings.Contains(source.String(), request) })
}
