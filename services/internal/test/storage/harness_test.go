package storage_test

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// smallFiles gives the log files that are quick to create and to search.
const smallFiles = "--wal-file-size=2MiB"

// options returns those of a cluster with small log files and the given flags.
func options(brokers int, flags ...string) nodetest.Options {
	return nodetest.Options{Brokers: brokers, Flags: []string{smallFiles}}.WithFlags(flags...)
}

// segmenting is [options] for a test of segments. A tail of 4 KiB gets one, and smaller tails still share packs.
func segmenting(brokers int, flags ...string) nodetest.Options {
	return options(brokers, "--shared-below=4KiB").WithFlags(flags...)
}

// ownSegment returns a value that is too large for a pack; see [segmenting].
func ownSegment(text string) string { return text + strings.Repeat(".", 8<<10) }

// startWithoutScrub starts a cluster in which damage to the bucket stays until an operator repairs it.
func startWithoutScrub(t *testing.T, o nodetest.Options) *nodetest.Cluster {
	t.Helper()
	c := nodetest.New(t, o)
	c.PauseJob(job.Scrub)
	c.Start()
	return c
}

// paddedBatch returns a batch of one record, whose key makes it too large for a pack.
func paddedBatch(t testing.TB, value string) []byte {
	return nodetest.Encode(t, batch.None, batch.Record{Key: []byte(ownSegment("key")), Value: []byte(value)})
}

// archiveSegments archives each value as a segment; see [segmenting].
func archiveSegments(c *nodetest.Cluster, id meta.ShardID, values ...string) {
	c.T.Helper()
	for _, value := range values {
		_, err := c.Nodes.Send(c.Context(), id, broker.Append{Batch: paddedBatch(c.T, value), Level: replica.Archive})
		c.Must(err)
	}
}

// threeSegments creates a stream with the records a, b and c, each in a segment.
func threeSegments(n *nodetest.Node) meta.ShardID {
	id := n.Create("logs/app")
	archiveSegments(n.Cluster(), id, "a", "b", "c")
	return id
}
