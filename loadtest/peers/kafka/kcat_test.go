//go:build kafka && system

package kafka

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// kcat has tests of its own, because it can neither set a record's time nor administer topics.
func TestKcat(t *testing.T) {
	onEachCluster(t, autoCreate, func(t *testing.T, c *cluster) {
		t.Run("records", func(t *testing.T) { testKcatRecords(t, c) })
		t.Run("group", func(t *testing.T) { testKcatGroup(t, c) })
	})
}

// kcatArgs replaces the user's configuration, and the 5 seconds that kcat waits for metadata.
func kcatArgs(c *cluster, args ...string) []string {
	return append([]string{"-F", os.DevNull, "-m", fmt.Sprint(waitLimit.Seconds()), "-b", c.bootstrap}, args...)
}

func kcat(t *testing.T, c *cluster, input string, args ...string) *exec.Cmd {
	command := exec.CommandContext(bounded(t), find(t, "kcat"), kcatArgs(c, args...)...)
	command.Stdin = strings.NewReader(input)
	return command
}

// kcatRecords decodes the complete lines of the output of kcat -J.
func kcatRecords(t *testing.T, out []byte) []record {
	t.Helper()
	var all []record
	for line := range bytes.Lines(out[:bytes.LastIndexByte(out, '\n')+1]) {
		var in struct {
			Partition    int32
			Offset, Ts   int64
			Key, Payload *string
			Headers      []string
		}
		check(t, json.Unmarshal(line, &in))
		r := record{Partition: in.Partition, Offset: in.Offset, Time: in.Ts, Key: in.Key, Value: in.Payload}
		for h := range slices.Chunk(in.Headers, 2) {
			r.Headers = append(r.Headers, header(h))
		}
		all = append(all, r)
	}
	return byPartition(all)
}

func testKcatRecords(t *testing.T, c *cluster) {
	const name = "events" // The first record creates it.
	var want []record
	for _, codec := range codecs {
		output(t, kcat(t, c, "a:one\nb:two\n", "-P", "-t", name, "-K:", "-X", "compression.codec="+codec, "-H", "label="+codec, "-H", "padding="+padding))
		headers := []header{{"label", codec}, {"padding", padding}}
		want = append(want, record{Offset: int64(len(want)), Key: new("a"), Value: new("one"), Headers: headers},
			record{Offset: int64(len(want) + 1), Key: new("b"), Value: new("two"), Headers: headers})
	}
	c.awaitTopic(t, name, 1)
	checkCodecs(t, c, name, len(want))
	got := kcatRecords(t, output(t, kcat(t, c, "", "-C", "-t", name, "-e", "-J")))
	for i := range min(len(got), len(want)) {
		want[i].Time = got[i].Time
	}
	check(t, equal("records that kcat reads", got, want))
	check(t, equal("records that the SDK reads", readWithSDK(t, c, name), want))
	check(t, equal("records that the CLI reads", readWithCLI(t, c, name), want))

	first := slices.IndexFunc(want, func(r record) bool { return r.Time >= want[6].Time })
	got = kcatRecords(t, output(t, kcat(t, c, "", "-C", "-t", name, "-e", "-J", "-o", fmt.Sprintf("s@%d", want[6].Time))))
	check(t, equal("records from a time on", got, want[first:]))

	var listed struct {
		Brokers []struct{}
		Topics  []struct{ Topic string }
	}
	check(t, json.Unmarshal(output(t, kcat(t, c, "", "-L", "-J")), &listed))
	check(t, equal("number of brokers", len(listed.Brokers), len(c.Brokers)))
	check(t, equal("topics", listed.Topics, []struct{ Topic string }{{name}}))
}

// A kcatMember is a kcat process in a group.
type kcatMember struct {
	command  *exec.Cmd
	out, log string // The files with its records and its messages.
}

func startKcatMember(t *testing.T, c *cluster, group, topic string) *kcatMember {
	args := kcatArgs(c, "-G", group, "-J", "-u", "-X", "auto.offset.reset=earliest", topic)
	m := &kcatMember{exec.CommandContext(t.Context(), find(t, "kcat"), args...), logFile(t, "records"), logFile(t, "kcat")}
	out, err := os.Create(m.out)
	check(t, err)
	defer func() { _ = out.Close() }()
	log, err := os.Create(m.log)
	check(t, err)
	defer func() { _ = log.Close() }()
	m.command.Stdout, m.command.Stderr = out, log
	m.command.WaitDelay = time.Second
	check(t, m.command.Start())
	t.Cleanup(func() { _ = m.command.Wait() }) // The end of the test's context kills it.
	return m
}

// assigned returns the partitions in the member's last message about a rebalance.
func (m *kcatMember) assigned(t *testing.T) (partitions []int32) {
	log, err := os.ReadFile(m.log)
	check(t, err)
	changes := regexp.MustCompile(`(assigned|revoked): (.*)\n`).FindAllSubmatch(log, -1)
	if len(changes) == 0 || string(changes[len(changes)-1][1]) == "revoked" {
		return nil
	}
	for _, p := range regexp.MustCompile(`\[(\d)\]`).FindAllSubmatch(changes[len(changes)-1][2], -1) {
		partitions = append(partitions, int32(p[1][0]-'0'))
	}
	return partitions
}

func (m *kcatMember) leave(t *testing.T) {
	defer context.AfterFunc(bounded(t), func() { _ = m.command.Process.Kill() })()
	check(t, m.command.Process.Signal(syscall.SIGINT))
	check(t, m.command.Wait())
}

func testKcatGroup(t *testing.T, c *cluster) {
	const group = "Billing"
	m := create(t, c, franzDriver(t, c.bootstrap), "orders", 4)
	running := map[string]*kcatMember{}
	read := map[string][]record{}
	round := func(members ...string) {
		t.Helper()
		shares := awaitShares(t, m, func(name string) []int32 { return running[name].assigned(t) }, members...)
		before := len(m.records)
		m.append(t, c, sdk.Zstd)
		awaitPositions(t, c, m.name, group, m.ends)
		for _, name := range members {
			read[name] = append(read[name], inPartitions(m.records[before:], shares[name])...)
			eventually(t, func() error {
				out, err := os.ReadFile(running[name].out)
				check(t, err)
				return equal("records that member "+name+" has read", kcatRecords(t, out), byPartition(read[name]))
			})
		}
	}
	running["a"] = startKcatMember(t, c, group, m.name)
	round("a")
	running["b"] = startKcatMember(t, c, group, m.name)
	round("a", "b")
	running["a"].leave(t)
	round("b")
	running["b"].leave(t)
}
