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
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// waitLimit bounds each wait, so that a test that hangs fails with a message.
const waitLimit = 3 * time.Minute

// varve is the path of the varve binary that the tests share.
var varve string

func TestMain(m *testing.M) {
	var err error
	if varve, err = server.TestBinary(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// A cluster is a set of varve processes.
type cluster struct {
	*launcher.Cluster
	address   string // The first broker's address for the SDK and the CLI.
	bootstrap string // The first broker's address for Kafka clients.
	sdk       *sdk.Client

	root *login // Nil without TLS and tokens.
}

var clusterSizes = map[string]int{"one": 1, "three": 3}

// onEachCluster runs a test on a new cluster of one broker, and on one of three. Most of a test is
// spent waiting for a client's timers, so they run beside other tests.
func onEachCluster(t *testing.T, flags []string, test func(*testing.T, *cluster)) {
	t.Parallel()
	for name, size := range clusterSizes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, startCluster(t, size, nil, flags...))
		})
	}
}

// autoCreate lets a Metadata request create a topic. Other tests leave it off, because a client's
// late request could bring back a deleted topic.
var autoCreate = []string{"--auto-create"}

// startCluster starts brokers with further flags. If these turn on TLS and tokens, root is the login of the root token.
func startCluster(t testing.TB, size int, root *login, flags ...string) *cluster {
	t.Helper()
	setting := launcher.Plain(varve, t.TempDir(), size, append([]string{launcher.SmallLogFiles}, flags...)...)
	setting.KafkaNamespace = "default"
	c := &cluster{Cluster: launcher.ForTest(t, setting), root: root}
	var options sdk.Options
	if root != nil {
		options.TLS, options.Token = root.tls(), root.Token
	}
	for _, b := range c.Brokers {
		b.Options.TLS = options.TLS.Clone()
	}
	c.address, c.bootstrap = c.Brokers[0].Options.Address, c.Brokers[0].Kafka
	if root != nil {
		c.address = "https://" + c.address
	}
	c.start(t)
	var err error
	c.sdk, err = sdk.Dial(c.address, options)
	check(t, err)
	t.Cleanup(func() { _ = c.sdk.Close() })
	if !slices.Contains(flags, autoCreate[0]) {
		_, err = c.sdk.CreateNamespace(bounded(t), "default", nil, "")
		check(t, err)
	}
	return c
}

// start starts all brokers, and waits until each tells Kafka clients about all of them.
func (c *cluster) start(t testing.TB) {
	t.Helper()
	check(t, c.Start(t.Context()))
	c.awaitMetadata(t, nil, func(r *kmsg.MetadataResponse) error {
		return equal("number of brokers", len(r.Brokers), len(c.Brokers))
	})
}

// awaitTopic waits until every broker shows a topic with that many partitions, or for 0 does not
// show it. As in Kafka, a change reaches each broker a little later, and clients ask any broker.
func (c *cluster) awaitTopic(t *testing.T, name string, partitions int32) {
	t.Helper()
	c.awaitMetadata(t, []kmsg.MetadataRequestTopic{{Topic: &name}}, func(r *kmsg.MetadataResponse) error {
		return equal("number of partitions of "+name, len(r.Topics[0].Partitions), int(partitions))
	})
}

func (c *cluster) awaitMetadata(t testing.TB, topics []kmsg.MetadataRequestTopic, accept func(*kmsg.MetadataResponse) error) {
	t.Helper()
	cl, err := franzClient(c.root, kgo.SeedBrokers(strings.Split(c.KafkaServers, ",")...))
	check(t, err)
	defer cl.Close()
	for _, broker := range cl.SeedBrokers() {
		eventually(t, func() error {
			r, err := (&kmsg.MetadataRequest{Topics: topics}).RequestWith(bounded(t), broker)
			if err != nil {
				return err
			}
			return accept(r)
		})
	}
}

// snapshot archives all records, and returns the id of the snapshot.
func (c *cluster) snapshot(t *testing.T) string {
	t.Helper()
	s, err := c.sdk.CreateSnapshot(bounded(t))
	check(t, err)
	eventually(t, func() error {
		found, err := c.sdk.Snapshots(bounded(t), s.GetId())
		check(t, err)
		check(t, equal("shards that the snapshot lacks", found[0].GetMissing(), 0))
		return equal("state of the snapshot", found[0].GetState(), "kept")
	})
	return s.GetId()
}

// restore replaces a cluster of one broker with a new one at the same addresses, which has nothing but the bucket.
func (c *cluster) restore(t *testing.T, snapshot string) {
	t.Helper()
	check(t, c.Wipe())
	_, _, err := c.Brokers[0].Restore(bounded(t), "--snapshot", snapshot, "--yes")
	check(t, err)
	c.start(t)
}

// cli runs a varve command that prints one JSON value per line, and decodes the values.
func cli[T any](t *testing.T, c *cluster, args ...string) []T {
	t.Helper()
	out := output(t, exec.CommandContext(bounded(t), varve, append(args, "--server", c.address, "--timeout", waitLimit.String())...))
	var values []T
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var v T
		if err := d.Decode(&v); err != nil {
			t.Fatalf("decode the output of varve %v: %v\n%s", args, err, out)
		}
		values = append(values, v)
	}
	return values
}

// stream returns the name of a topic's stream.
func stream(topic string) string { return "default/" + topic }

func freeAddress(t testing.TB) string {
	t.Helper()
	address, err := loopback.Hold()
	check(t, err)
	return address
}

// bounded returns a context that ends after waitLimit, or with the test.
func bounded(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// eventually calls try until it returns nil, and fails with its last error after waitLimit.
func eventually(t testing.TB, try func() error) {
	t.Helper()
	deadline := time.Now().Add(waitLimit)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", waitLimit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError returns an error unless the text of err matches a regular expression.
func wantError(what string, err error, pattern string) error {
	if err == nil || !regexp.MustCompile(pattern).MatchString(err.Error()) {
		return fmt.Errorf("%s: got error %v, want one that matches %q", what, err, pattern)
	}
	return nil
}

// equal returns an error unless both values have the same JSON encoding.
func equal[T any](what string, got, want T) error {
	g, err := json.Marshal(got)
	if err != nil {
		return err
	}
	w, err := json.Marshal(want)
	if err != nil || bytes.Equal(g, w) {
		return err
	}
	return fmt.Errorf("%s:\n got %s\nwant %s", what, bytes.ReplaceAll(g, []byte(padding), []byte("...")), bytes.ReplaceAll(w, []byte(padding), []byte("...")))
}
