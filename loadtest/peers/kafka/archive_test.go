//go:build kafka && system

package kafka

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/sdk"
)

// TestArchivedRecords reads and seeks on a restored broker, which has the records only in its bucket.
func TestArchivedRecords(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"segments": {"--shared-below=0"}, "shared objects": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 1, nil, flags...)
			writer := franzDriver(t, c.bootstrap)
			m := create(t, c, writer, "history", 2)
			for _, codec := range codecs {
				m.produce(t, writer, codec)
			}
			c.snapshot(t) // The later records go into other objects.
			m.append(t, c, sdk.NoCompression)
			m.append(t, c, sdk.Zstd)
			c.restore(t, c.snapshot(t))

			withEach(t, allClients, c, func(t *testing.T, name string, d driver) {
				checkSeeks(t, d, m)
				readAll(t, d, name, m.name, m.records)
			})
		})
	}
}

// TestRestoreBehindConsumers restores a snapshot after consumers have read beyond it. The
// partition then grows beyond their positions, so only the leader epoch shows what has happened.
func TestRestoreBehindConsumers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	writer := franzDriver(t, c.bootstrap)
	m := create(t, c, writer, "payments", 1)
	kept := m.produce(t, writer, "none")
	snapshot := c.snapshot(t)
	m.produce(t, writer, "none")
	read := func(member string, count int) request {
		return request{Op: "read", Member: member, Topic: m.name, Count: int32(count)}
	}
	drivers := map[string]driver{}
	for _, cl := range mainClients {
		d := cl.start(t, c.bootstrap)
		drivers[cl.name] = d
		check(t, equal("records that "+cl.name+" reads", d.do(t, read("ahead", 8)).Records, m.records))
	}

	c.restore(t, snapshot)
	m.records, m.ends[0] = kept, int64(len(kept))
	later := slices.Concat(m.produce(t, writer, "gzip"), m.produce(t, writer, "gzip"))

	for name, want := range map[string]string{
		"Java":       `LogTruncationException.*divergent offsets .*offset=4,`,
		"librdkafka": `log truncation detected at offset 8 .*broker end offset is 4 `,
		"franz-go":   `lost records.*consumed to offset 8 .*reset to offset 4`,
	} {
		got, err := drivers[name](bounded(t), read("ahead", 1))
		if err := wantError(name, err, want); err != nil {
			t.Error(err)
		}
		if name == "franz-go" { // It goes back to the cut, and may return a record together with the error.
			rest := drivers[name].do(t, read("ahead", len(later)-len(got.Records)))
			check(t, equal("records that franz-go reads after the restore", append(got.Records, rest.Records...), later))
		}
	}
}

// TestCompactedTopic reads a topic in which compaction has left gaps at the start, inside batches and at the end.
func TestCompactedTopic(t *testing.T) {
	t.Parallel()
	const topic = "prices"
	c := startCluster(t, 1, nil)
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.bootstrap))
	check(t, err)
	defer cl.Close()
	admin, writer := kadm.NewClient(cl), franzDriver(t, c.bootstrap)
	_, err = admin.CreateTopic(bounded(t), 1, -1, map[string]*string{"cleanup.policy": new("compact"), "delete.retention.ms": new("1000")}, topic)
	check(t, err)
	// Unlike another topic, a table does not keep its last record.
	output(t, exec.CommandContext(bounded(t), varve, "stream", "update", stream(topic), "--table", "--server", c.address))

	var all []record
	add := func(key string, value *string) {
		all = append(all, record{Offset: int64(len(all)), Time: time.Now().UnixMilli(), Key: &key, Value: value, Headers: []header{{"padding", padding}}})
	}
	var want []record
	for _, codec := range codecs {
		from := len(all)
		add("overwritten", &codec)
		add("kept-"+codec, &codec)
		add("deleted", &codec)
		want = append(want, all[from+1])
		writer.do(t, request{Op: "produce", Topic: topic, Codec: codec, Records: all[from:]})
	}
	add("overwritten", new("last"))
	add("deleted", nil)
	want = append(want, all[len(all)-2])
	writer.do(t, request{Op: "produce", Topic: topic, Codec: "none", Records: all[len(all)-2:]})

	// Compaction may leave a few late records for long, so all must be archived and older than the lag before it begins.
	c.snapshot(t)
	time.Sleep(time.Second)
	altered, err := admin.AlterTopicConfigs(bounded(t), []kadm.AlterConfig{{Name: "min.compaction.lag.ms", Value: new("1000")}}, topic)
	check(t, err)
	check(t, altered[0].Err)
	eventually(t, func() error { return equal("records that the SDK reads", readWithSDK(t, c, topic), want) })

	// With -e, kcat exits only when it has reached the end.
	check(t, equal("records that kcat reads", kcatRecords(t, output(t, kcat(t, c, "", "-C", "-t", topic, "-e", "-J"))), want))
	drivers := map[string]driver{}
	for _, cl := range allClients {
		d := cl.start(t, c.bootstrap)
		drivers[cl.name] = d
		d.do(t, request{Op: "join", Member: cl.name, Group: cl.name, Topic: topic})
	}
	for name, d := range drivers {
		awaitRecords(t, d, name, want)
	}
	add("new", new("after the gap"))
	want = append(want, all[len(all)-1])
	writer.do(t, request{Op: "produce", Topic: topic, Codec: "none", Records: all[len(all)-1:]})
	for name, d := range drivers {
		awaitRecords(t, d, name, want)
	}
}
