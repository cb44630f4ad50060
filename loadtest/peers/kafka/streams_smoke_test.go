//go:build kafka && system && soak

package kafka

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/loadtest/peers/internal/apache"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
	"github.com/varve-io/varve/sdk"
)

// TestStreamsSmoke runs Apache Kafka's StreamsSmokeTest with exactly_once_v2, and kills one of its two processors.
func TestStreamsSmoke(t *testing.T) {
	const class = "org.apache.kafka.streams.tests.StreamsSmokeTest"
	jars, err := apache.Jars(t.Context())
	check(t, err)
	for _, name := range []string{"kafka-streams", "kafka-clients"} {
		dir, err := cache.Install(t.Context(), name+"-tests", nil, "mvn", "--batch-mode", "--quiet",
			"org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy", "-Dartifact=org.apache.kafka:"+name+":4.3.1:jar:test", "-DoutputDirectory=.")
		check(t, err)
		jars += ":" + filepath.Join(dir, "*")
	}
	c := startCluster(t, 3, nil)
	admin := franzDriver(t, c.bootstrap)
	for topic := range strings.FieldsSeq("data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk wcnt") {
		create(t, c, admin, topic, 2)
	}
	args := func(command string) []string {
		return []string{"-cp", jars, class, properties(t, "bootstrap.servers="+c.bootstrap,
			"processing.guarantee=exactly_once_v2", "state.dir="+t.TempDir(), "session.timeout.ms=10000", "commit.interval.ms=1000"), command}
	}
	started := func(context.Context) bool { return true }
	survivor := startJava(t, "survivor", started, args("process")...)
	victim := startJava(t, "victim", started, args("process")...)
	go func() {
		read := 0
		for range c.sdk.Read(t.Context(), stream("echo"), sdk.FromStart(), sdk.Follow()) {
			if read++; read == 8000 { // Of 20,000.
				victim.Kill()
			}
		}
	}()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-survivor.Done()
		cancel()
	}()
	out := output(t, exec.CommandContext(ctx, find(t, "java"), javaArgs(t, args("run")...)...))
	if text := string(out); !strings.Contains(text, "\nSUCCESS") || !strings.Contains(text, "ALL-RECORDS-DELIVERED") {
		t.Errorf("the driver does not report success:\n%s", lastBytes(out))
	}
}
