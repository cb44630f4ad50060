//go:build kafka && system

package kafka

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/sdk"
)

// TestStreams runs a Kafka Streams word count twice. The second run has an empty state directory,
// so its counts are right only if it restores those of the first run from the changelog.
func TestStreams(t *testing.T) {
	onEachCluster(t, nil, func(t *testing.T, c *cluster) {
		admin := franzDriver(t, c.bootstrap)
		create(t, c, admin, "text", 2)
		create(t, c, admin, "counts", 2)
		guarantee := map[int]string{1: "at_least_once", 3: "exactly_once_v2"}[len(c.Brokers)]
		want := map[string]int{}
		ends := make([]int64, 2)
		run := func(lines ...string) *server.Process {
			for i, line := range lines {
				_, err := c.sdk.Append(bounded(t), stream("text"), []sdk.Record{{Value: []byte(line)}}, sdk.AppendOptions{Shard: new(uint32(i % 2)), Idempotent: true})
				check(t, err)
				ends[i%2]++
				for word := range strings.FieldsSeq(line) {
					want[word]++
				}
			}
			app := startJava(t, "streams", func(context.Context) bool { return true }, "WordCount", c.bootstrap, t.TempDir(), guarantee)
			eventually(t, func() error {
				select {
				case <-app.Done():
					t.Fatal("the application has exited")
				default:
				}
				got := map[string]int{}
				for _, r := range readWithSDK(t, c, "counts") {
					count, err := strconv.Atoi(*r.Value)
					check(t, err)
					got[*r.Key] = count
				}
				return equal("latest count of each word", got, want)
			})
			awaitPositions(t, c, "text", "word-count", ends)
			return app
		}
		stopJava(t, run("the quick brown fox", "jumps over the lazy dog", "the dog sleeps"))
		run("the fox sleeps", "a quick dog jumps over a fox")

		changelog, err := c.sdk.GetStream(bounded(t), stream("word-count-totals-changelog"))
		check(t, err)
		check(t, equal("the changelog is compacted", changelog.GetEffective().GetCompact(), true))
	})
}
