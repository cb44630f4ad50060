//go:build kafka && system

package kafka

import (
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

// wantCommitted reads a topic with the SDK, and with kcat, whose default is read_committed.
func wantCommitted(t *testing.T, c *cluster, topic string, want ...string) {
	t.Helper()
	sorted := func(values []string) []string { return slices.Sorted(slices.Values(values)) }
	var got []string
	for _, r := range readWithSDK(t, c, topic) {
		got = append(got, *r.Value)
	}
	check(t, equal("the SDK's values", sorted(got), sorted(want)))
	lines := output(t, exec.CommandContext(bounded(t), find(t, "kcat"), "-b", c.bootstrap, "-C", "-e", "-m", "60", "-t", topic))
	check(t, equal("kcat's values", sorted(strings.Fields(string(lines))), sorted(want)))
}

func TestTransactions(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	admin := franzDriver(t, c.bootstrap)
	withEach(t, mainClients, c, func(t *testing.T, name string, d driver) {
		create(t, c, admin, name, 2)
		d.do(t, request{Op: "transaction", Topic: name, Count: 5})
		wantCommitted(t, c, name, "1", "1", "3", "3")
	})
	t.Run("TransactionalMessageCopier", func(t *testing.T) {
		create(t, c, admin, "input", 1)
		create(t, c, admin, "output", 3)
		values, records := make([]string, 300), make([]sdk.Record, 300)
		for i := range values {
			values[i] = strconv.Itoa(i)
			records[i].Value = []byte(values[i])
		}
		_, err := c.sdk.Append(bounded(t), stream("input"), records, sdk.AppendOptions{Idempotent: true})
		check(t, err)
		output(t, exec.CommandContext(bounded(t), find(t, "java"), javaArgs(t, "org.apache.kafka.tools.TransactionalMessageCopier",
			"--broker-list", c.bootstrap, "--input-topic", "input", "--input-partition", "0", "--output-topic", "output", "--consumer-group", "copier",
			"--transactional-id", "copier", "--transaction-size", "10", "--enable-random-aborts")...))
		wantCommitted(t, c, "output", values...)
	})
}
