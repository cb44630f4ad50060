//go:build kafka && system

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

const oneDay, twoDays = "86400000", "172800000"

func TestClients(t *testing.T) {
	t.Parallel()
	for _, cl := range allClients {
		t.Run(cl.name, func(t *testing.T) {
			onEachCluster(t, nil, func(t *testing.T, c *cluster) {
				d := cl.start(t, c.bootstrap)
				t.Run("records", func(t *testing.T) { testRecords(t, c, d) })
				t.Run("group", func(t *testing.T) { testGroup(t, c, d) })
				t.Run("admin", func(t *testing.T) { testAdmin(t, c, d) })
			})
		})
	}
}

func TestGroupsWithTheConsumerProtocol(t *testing.T) {
	t.Parallel()
	for _, cl := range mainClients {
		t.Run(cl.name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, nil)
			d := cl.start(t, c.bootstrap)
			testGroup(t, c, func(ctx context.Context, r request) (response, error) {
				r.Protocol = "consumer"
				return d(ctx, r)
			})
		})
	}
}

// create creates a topic with a client, and waits until all brokers and the client see it.
func create(t *testing.T, c *cluster, d driver, name string, partitions int32) *topic {
	t.Helper()
	d.do(t, request{Op: "create", Topic: name, Count: partitions, Retention: oneDay})
	c.awaitTopic(t, name, partitions)
	awaitDescription(t, d, name, response{Count: partitions, Retention: oneDay})
	return newTopic(name, int(partitions))
}

// awaitDescription polls because, as in Kafka, a change reaches each broker a little later.
func awaitDescription(t *testing.T, d driver, topic string, want response) {
	t.Helper()
	eventually(t, func() error {
		got, err := d(bounded(t), request{Op: "describe", Topic: topic})
		return errors.Join(err, equal("description of "+topic, got, want))
	})
}

// awaitRecords waits until a member has read as many records as wanted, and compares them.
func awaitRecords(t *testing.T, d driver, member string, want []record) {
	t.Helper()
	var got []record
	eventually(t, func() error {
		if got = d.do(t, request{Op: "state", Member: member}).Records; len(got) < len(want) {
			return fmt.Errorf("member %s has read %d records, want %d", member, len(got), len(want))
		}
		return nil
	})
	check(t, equal("records that member "+member+" has read", byPartition(got), byPartition(want)))
}

// readAll reads a topic in a new group, and compares its records.
func readAll(t *testing.T, d driver, group, topic string, want []record) {
	t.Helper()
	d.do(t, request{Op: "join", Member: "reader", Group: group, Topic: topic})
	awaitRecords(t, d, "reader", want)
	d.do(t, request{Op: "leave", Member: "reader"})
}

// testRecords writes with every codec and with the SDK, reads with the client, the SDK and the
// CLI, and looks up offsets by time.
func testRecords(t *testing.T, c *cluster, d driver) {
	m := create(t, c, d, "Records.v1", 2)
	for _, codec := range codecs {
		m.produce(t, d, codec)
	}
	checkCodecs(t, c, m.name, len(m.records))
	m.append(t, c, sdk.NoCompression)
	m.append(t, c, sdk.Zstd)

	want := byPartition(m.records)
	check(t, equal("records that the SDK reads", readWithSDK(t, c, m.name), want))
	check(t, equal("records that the CLI reads", readWithCLI(t, c, m.name), want))
	readAll(t, d, "readers", m.name, want)
	checkSeeks(t, d, m)
}

// checkSeeks looks up offsets by time in partition 1 of a topic that has seven rounds of records.
func checkSeeks(t *testing.T, d driver, m *topic) {
	t.Helper()
	want := byPartition(m.records)
	// The times lie before all records, between two batches, and inside the batch of each codec.
	for _, after := range []int64{-1, 21, 4090, 4091, 8021, 12021, 16021, 24090} {
		first := slices.IndexFunc(want, func(r record) bool { return r.Partition == 1 && r.Time >= m.start+after })
		got := d.do(t, request{Op: "seek", Topic: m.name, Partition: 1, Time: m.start + after})
		check(t, equal(fmt.Sprintf("offset for %d ms after the first create time", after), got.Offsets, []int64{want[first].Offset}))
	}
}

// awaitShares waits until the members share the partitions of a topic evenly, and returns their shares.
func awaitShares(t *testing.T, m *topic, assigned func(member string) []int32, members ...string) map[string][]int32 {
	t.Helper()
	shares := map[string][]int32{}
	eventually(t, func() error {
		owners := map[int32]string{}
		even := true
		for _, name := range members {
			shares[name] = assigned(name)
			even = even && len(shares[name]) == len(m.ends)/len(members)
			for _, p := range shares[name] {
				owners[p] = name
			}
		}
		if !even || len(owners) != len(m.ends) {
			return fmt.Errorf("assignments are %v, want equal shares of %d partitions", shares, len(m.ends))
		}
		return nil
	})
	return shares
}

// testGroup lets members come and go. All records are committed before each change, so each must
// be read exactly once, by the owner of its partition.
func testGroup(t *testing.T, c *cluster, d driver) {
	const group = "Billing"
	m := create(t, c, d, "orders", 4)
	// The first records elect the leaders. A member that meets an election may join again and repeat records.
	read := map[string][]record{"a": m.produce(t, d, "none")}
	round := func(members ...string) {
		t.Helper()
		shares := awaitShares(t, m, func(name string) []int32 { return d.do(t, request{Op: "state", Member: name}).Assigned }, members...)
		records := m.produce(t, d, "none")
		for _, name := range members {
			read[name] = append(read[name], inPartitions(records, shares[name])...)
			awaitRecords(t, d, name, read[name])
		}
		awaitPositions(t, c, m.name, group, m.ends)
		awaitMembers(t, c, group, len(members))
	}
	d.do(t, request{Op: "join", Member: "a", Group: group, Topic: m.name})
	round("a")
	d.do(t, request{Op: "join", Member: "b", Group: group, Topic: m.name})
	round("a", "b")
	d.do(t, request{Op: "leave", Member: "a"})
	round("b")
	d.do(t, request{Op: "leave", Member: "b"})
	awaitMembers(t, c, group, 0)
	check(t, equal("positions that the client reports", d.do(t, request{Op: "positions", Group: group, Topic: m.name, Count: 4}).Offsets, m.ends))

	// The CLI continues from the client's positions, and the client from the CLI's.
	m.produce(t, d, "none")
	eventually(t, func() error { return equal("number of records", len(readWithSDK(t, c, m.name)), len(m.records)) })
	for shard := range m.ends {
		lines := cli[struct{}](t, c, "read", stream(m.name), "--shard", strconv.Itoa(shard), "--group", group, "--format", "ndjson")
		check(t, equal("number of records that the CLI reads from a shard", len(lines), 4))
	}
	d.do(t, request{Op: "join", Member: "c", Group: group, Topic: m.name})
	round("c")
	d.do(t, request{Op: "leave", Member: "c"})
	awaitMembers(t, c, group, 0)

	awaitListed(t, d, "groups", group, true)
	d.do(t, request{Op: "delete-group", Group: group})
	awaitListed(t, d, "groups", group, false)
	positions, err := c.sdk.CommittedPositions(bounded(t), stream(m.name), group)
	check(t, err)
	check(t, equal("number of positions of the deleted group", len(positions), 0))
}

// awaitMembers polls because a client may close before the coordinator has removed its member.
func awaitMembers(t *testing.T, c *cluster, group string, want int) {
	t.Helper()
	eventually(t, func() error {
		described, err := c.sdk.DescribeGroup(bounded(t), stream(group))
		return errors.Join(err, equal("number of members that the SDK reports", len(described.GetMembers()), want))
	})
}

func awaitListed(t *testing.T, d driver, list, name string, want bool) {
	t.Helper()
	eventually(t, func() error {
		got, err := d(bounded(t), request{Op: list}) // Not every client retries while a coordinator loads.
		return errors.Join(err, equal(fmt.Sprintf("the %s %q include %s", list, got.Names, name), slices.Contains(got.Names, name), want))
	})
}

// testAdmin takes a topic through every change, and checks each with the SDK.
func testAdmin(t *testing.T, c *cluster, d driver) {
	m := create(t, c, d, "audit_log", 1)
	awaitListed(t, d, "topics", m.name, true)
	if _, err := d(bounded(t), request{Op: "create", Topic: m.name, Count: 1, Retention: oneDay}); err == nil || !strings.Contains(strings.ToLower(err.Error()), "exists") {
		t.Errorf("creating the topic again: got error %v, want one that says that it exists", err)
	}

	d.do(t, request{Op: "configure", Topic: m.name, Retention: twoDays})
	d.do(t, request{Op: "grow", Topic: m.name, Count: 3})
	c.awaitTopic(t, m.name, 3)
	awaitDescription(t, d, m.name, response{Count: 3, Retention: twoDays})
	s, err := c.sdk.GetStream(bounded(t), stream(m.name))
	check(t, err)
	check(t, equal("number of shards", s.GetShards(), 3))
	check(t, equal("retention age", s.GetEffective().GetRetentionAge().AsDuration(), 48*time.Hour))

	m = newTopic(m.name, 3)
	m.produce(t, d, "none")
	eventually(t, func() error { return equal("records", readWithSDK(t, c, m.name), m.records) })
	d.do(t, request{Op: "trim", Topic: m.name, Partition: 0, Offset: 3})
	check(t, equal("records after the trim", readWithSDK(t, c, m.name), m.records[3:]))
	d.do(t, request{Op: "join", Member: "auditor", Group: "auditors", Topic: m.name})
	awaitRecords(t, d, "auditor", m.records[3:])
	awaitPositions(t, c, m.name, "auditors", m.ends)
	d.do(t, request{Op: "leave", Member: "auditor"})

	d.do(t, request{Op: "delete", Topic: m.name})
	c.awaitTopic(t, m.name, 0)
	awaitListed(t, d, "topics", m.name, false)
	m = create(t, c, d, m.name, 3)
	check(t, equal("records of the new topic", readWithSDK(t, c, m.name), nil))
	positions := d.do(t, request{Op: "positions", Group: "auditors", Topic: m.name, Count: 3}).Offsets
	if len(positions) != 3 || slices.Max(positions) >= 0 {
		t.Errorf("positions in the new topic are %v, want none in each of 3 partitions", positions)
	}
	m.produce(t, d, "none")
}
