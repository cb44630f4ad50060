//go:build kafka && system && soak

package kafka

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// TestKafkaTools runs Apache Kafka's own commands.
func TestKafkaTools(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	run := func(class, args, want string) {
		t.Helper()
		if !strings.HasPrefix(class, "kafka.") {
			class = "org.apache.kafka.tools." + class
		}
		all := append(javaArgs(t, class, "--bootstrap-server", c.bootstrap), strings.Fields(args)...)
		out, err := exec.CommandContext(bounded(t), find(t, "java"), all...).CombinedOutput()
		if err != nil || !regexp.MustCompile(want).Match(out) {
			t.Errorf("%s %s: got error %v and this output, want %q:\n%s", class, args, err, want, lastBytes(out))
		}
	}
	run("TopicCommand", "--create --topic t --partitions 2", "Created topic t")
	m, d := newTopic("t", 2), franzDriver(t, c.bootstrap)
	m.produce(t, d, "none")
	d.do(t, request{Op: "join", Member: "a", Group: "$Default", Topic: "t", Protocol: "consumer"})
	awaitPositions(t, c, "t", "id:=24Default", m.ends)
	const groups, configs = "consumer.group.ConsumerGroupCommand", "kafka.admin.ConfigCommand"
	run(groups, "--list --type", `\$Default +Consumer`)
	run(groups, "--describe --group $Default", `\$Default +t +1 +4 +4 +0 .*kgo`)
	d.do(t, request{Op: "leave", Member: "a"})
	run(groups, "--reset-offsets --group $Default --topic t --to-earliest --execute", `t +1 +0`)
	run(groups, "--delete --group $Default", "successful")
	run("TopicCommand", "--describe --topic t", `Isr: \d,\d,\d`)
	run(configs, "--alter --topic t --add-config retention.ms=86400000", "Completed")
	run(configs, "--describe --topic t", "retention.ms=86400000")
	run("GetOffsetShell", "--topic t", "t:1:4")
	run("LogDirsCommand", "--describe", `"partition":"t-1"`)
	run("LeaderElectionCommand", "--election-type preferred --topic t --partition 0", "Valid replica already elected")
	run("reassign.ReassignPartitionsCommand", "--list", "No partition reassignments")
}
