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
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/loopback"
	"github.com/varve-io/varve/infra/server"
	"github.com/varve-io/varve/sdk"
)

// waitLimit bounds each wait, so that a test that hangs fails with a message.
const waitLimit = 2 * time.Minute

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

	options []server.Options
	brokers []*server.Process
}

// onEachCluster runs a test on a new cluster of one broker, and on one of three.
func onEachCluster(t *testing.T, test func(*testing.T, *cluster)) {
	t.Run("one", func(t *testing.T) { test(t, startCluster(t, 1)) })
	t.Run("three", func(t *testing.T) { test(t, startCluster(t, 3)) })
}

func startCluster(t *testing.T, size int) *cluster {
	t.Helper()
	c := &cluster{brokers: make([]*server.Process, size)}
	dir := t.TempDir()
	var members []string
	for i := range size {
		members = append(members, fmt.Sprintf("broker-%d=http://%s", i+1, freeAddress(t)))
	}
	for i := range size {
		name, address, kafka := fmt.Sprintf("broker-%d", i+1), freeAddress(t), freeAddress(t)
		args := []string{"server", "--broker", name, "--data", filepath.Join(dir, name), "--objects", "dir://" + filepath.Join(dir, "bucket"),
			"--listen", address, "--kafka-listen", kafka, "--auto-create"}
		if size > 1 {
			args = append(args, "--zone", name, "--catalog-listen", "http://"+freeAddress(t), "--catalog-peers", strings.Join(members, ","))
		}
		if i == 0 {
			c.address, c.bootstrap = address, kafka
		}
		c.options = append(c.options, server.Options{Binary: varve, Args: args, Address: address, Log: logFile(t, name), Ready: waitLimit})
	}
	t.Cleanup(c.kill)
	c.start(t)
	var err error
	c.sdk, err = sdk.Dial(c.address)
	check(t, err)
	t.Cleanup(func() { _ = c.sdk.Close() })
	return c
}

// start starts all brokers, and waits until Kafka clients see them.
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
	eventually(t, func() error {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.bootstrap))
		check(t, err)
		defer cl.Close()
		brokers, err := kadm.NewClient(cl).ListBrokers(t.Context())
		if err != nil {
			return err
		}
		return equal("number of brokers", len(brokers), len(c.brokers))
	})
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
	out := output(t, exec.CommandContext(bounded(t), varve, append(args, "--server", c.address)...))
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
		time.Sleep(200 * time.Millisecond)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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
