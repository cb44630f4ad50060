//go:build kafka && system

package kafka

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/infra/server"
	"github.com/varve-io/varve/sdk"
)

// waitLimit bounds each wait, so that a test that hangs fails with a message.
const waitLimit = 3 * time.Minute

// varve is the path of the varve binary that TestMain builds.
var varve string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "varve-kafka-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	varve = filepath.Join(dir, "varve")
	code := 1
	if out, err := exec.Command("go", "-C", "../../..", "build", "-o", varve, "./services/varve").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build varve: %v\n%s", err, out)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// A cluster is a set of varve processes.
type cluster struct {
	address   string // The first broker's address for the SDK and the CLI.
	bootstrap string // The first broker's address for Kafka clients.
	sdk       *sdk.Client

	root    *login   // Nil without TLS and tokens.
	kafka   []string // Each broker's address for Kafka clients.
	options []server.Options
	brokers []*server.Process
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
func startCluster(t *testing.T, size int, root *login, flags ...string) *cluster {
	t.Helper()
	c := &cluster{root: root, brokers: make([]*server.Process, size)}
	dir := t.TempDir()
	var members []string
	for i := range size {
		members = append(members, fmt.Sprintf("broker-%d=http://%s", i+1, freeAddress(t)))
	}
	var options sdk.Options
	if root != nil {
		options.TLS, options.Token = root.tls(), root.Token
	}
	for i := range size {
		name, address, kafka := fmt.Sprintf("broker-%d", i+1), freeAddress(t), freeAddress(t)
		args := []string{"server", "--data", filepath.Join(dir, name), "--broker", name, "--objects", "dir://" + filepath.Join(dir, "bucket"),
			"--listen", address, "--kafka-listen", kafka}
		if size > 1 {
			args = append(args, "--zone", name, "--catalog-listen", "http://"+freeAddress(t), "--catalog-peers", strings.Join(members, ","))
		}
		c.kafka = append(c.kafka, kafka)
		c.options = append(c.options, server.Options{
			Binary: varve, Args: append(args, flags...), Address: address, TLS: options.TLS.Clone(), Log: logFile(t, name), Ready: waitLimit,
		})
	}
	c.address, c.bootstrap = c.options[0].Address, c.kafka[0]
	if root != nil {
		c.address = "https://" + c.address
	}
	t.Cleanup(c.kill)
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
func (c *cluster) start(t *testing.T) {
	t.Helper()
	var starting errgroup.Group
	for i, o := range c.options {
		starting.Go(func() (err error) {
			c.brokers[i], err = server.Start(t.Context(), o)
			return err
		})
	}
	check(t, starting.Wait())
	c.awaitMetadata(t, nil, func(r *kmsg.MetadataResponse) error {
		return equal("number of brokers", len(r.Brokers), len(c.brokers))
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

func (c *cluster) awaitMetadata(t *testing.T, topics []kmsg.MetadataRequestTopic, accept func(*kmsg.MetadataResponse) error) {
	t.Helper()
	cl, err := franzClient(c.root, kgo.SeedBrokers(c.kafka...))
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
	c.kill()
	flags := c.options[0].Args[1:]
	check(t, os.RemoveAll(flags[slices.Index(flags, "--data")+1]))
	output(t, exec.CommandContext(bounded(t), varve, append([]string{"restore", "--snapshot", snapshot}, flags...)...))
	c.start(t)
}

func (c *cluster) kill() {
	for _, b := range c.brokers {
		if b != nil {
			b.Kill()
		}
	}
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

func freeAddress(t *testing.T) string {
	t.Helper()
	address, err := loopback.Hold()
	check(t, err)
	return address
}

// bounded returns a context that ends after waitLimit, or with the test.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// eventually calls try until it returns nil, and fails with its last error after waitLimit.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(waitLimit)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", waitLimit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func check(t *testing.T, err error) {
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
