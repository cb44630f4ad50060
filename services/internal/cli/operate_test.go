package cli_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// kill ends a broker as a power cut of its process would.
func (c *cluster) kill(i int) { c.servers[i].Kill() }

// until repeats a command until it prints a text.
func (c *cluster) until(text string, args ...string) string {
	c.t.Helper()
	for end := time.Now().Add(patience); ; pause(end) {
		r := varve(c.t, c.all, "", args...)
		if r.code == 0 && strings.Contains(r.out, text) {
			return r.out
		}
		if time.Now().After(end) {
			c.t.Fatalf("varve %v never says %q: %+v", args, text, r)
		}
	}
}

// copied waits until a stream of one shard has its three copies, each up to an offset.
func (c *cluster) copied(stream string, next int) {
	c.t.Helper()
	var members []string
	for end := time.Now().Add(patience); len(members) != 3; pause(end) {
		var d sdk.ShardDescription
		if err := protojson.Unmarshal([]byte(good(c.t, c.all, "", "shard", "describe", stream, "--json")), &d); err != nil || time.Now().After(end) {
			c.t.Fatalf("%s has the members %v: %v", stream, members, err)
		}
		members = members[:0]
		for _, m := range d.GetMembers() {
			members = append(members, m.GetBroker())
		}
	}
	for i, s := range c.servers {
		if slices.Contains(members, launcher.Name(i)) {
			c.until(fmt.Sprintf("offsets 0 to %d,", next), "shard", "describe", stream, "--server", s.address)
		}
	}
}

// refuses checks how a command fails.
func refuses(t *testing.T, server, says string, args ...string) {
	t.Helper()
	if r := varve(t, server, "", args...); r.code != 1 || !strings.Contains(r.err, says) {
		t.Errorf("varve %v: %+v; want exit code 1 and %q", args, r, says)
	}
}

// has checks that a command prints all of some texts.
func has(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%q is not in\n%s", text, out)
		}
	}
}

// Rows: B130. A broker joins the catalog's members, another one is drained and leaves for good, and one
// that lost its directory is replaced: the cluster serves all the time.
func TestMembersOfTheCatalogComeAndGo(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "--test-drain-after", "1ms")
	want := ""
	add := func(line string) {
		t.Helper()
		good(t, c.all, line+"\n", "append", "logs/app")
		want += line + "\n"
	}
	add("three members")
	c.copied("logs/app", 1)
	refuses(t, c.all, "start another broker", "cluster", "drain", "broker-1")
	good(t, c.all, "", "cluster", "drain", "broker-1", "--undo")

	running, peers := c.all, c.Members()
	joining, fourth := c.added(c.AddMember(t.Context())), c.Members()[3]
	has(t, good(t, running, "", "cluster", "member", "add", fourth), "--catalog-join", "--catalog-peers "+fourth+","+strings.Join(peers, ","), "an odd number is better")
	joining.AddFlags("--catalog-join")
	joining.up()
	has(t, good(t, c.all, "", "cluster", "status"), "4 members, tolerates 1 failure", "broker-4 at "+c.servers[3].address, "0 offline")
	add("four members")

	has(t, good(t, c.all, "", "cluster", "drain", "broker-1"), "broker-1 is empty")
	refuses(t, c.all, "broker-1 is running", "cluster", "member", "remove", "broker-1")
	c.servers[0].stop()
	has(t, good(t, c.all, "", "cluster", "member", "remove", "broker-1"), "removed broker-1; the catalog has 3 members")
	add("without the first")

	c.kill(1)
	if err := os.RemoveAll(filepath.Join(c.Data(1), "catalog")); err != nil {
		t.Fatal(err)
	}
	has(t, c.servers[1].refused(), "varve cluster member remove broker-2", "varve cluster member add")
	refuses(t, c.all, "start broker-2", "cluster", "member", "remove", "broker-3", "--running")
	good(t, c.all, "", "cluster", "member", "remove", "broker-2")
	good(t, c.all, "", "cluster", "member", "add", peers[1])
	c.restart(1)
	add("replaced")
	has(t, c.until("3 members, tolerates 1 failure", "cluster", "status"), "0 offline")

	good(t, c.all, "", "cluster", "member", "remove", "broker-4", "--running")
	if code := c.servers[3].end(); code != 1 {
		t.Errorf("a broker whose member was removed: exit code %d", code)
	}
	has(t, c.servers[3].Output(), "--catalog-endpoints")
	add("removed while it ran")
	if got := good(t, c.all, "", "read", "logs/app", "--from", "start"); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

// Rows: U1, U2. A feature is finalized once all brokers have it; one of an older release is
// refused from then on, and says why.
func TestU1_AnOlderBrokerIsRefusedAfterAFinalize(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "--test-features", "merge=1,pack=7", "--replicas", "1")
	older := c.added(c.AddBroker(t.Context()))
	older.AddFlags("--replicas", "1") // All brokers apply the highest value.
	older.up()
	has(t, good(t, c.all, "", "feature", "list"), "not finalized: not supported by broker-2")
	refuses(t, c.all, "merge is missing on broker-2", "feature", "finalize", "merge")
	refuses(t, c.all, "no broker implements a feature \"mrege\"", "feature", "finalize", "mrege")
	c.servers[1].stop()
	has(t, good(t, c.all, "", "feature", "finalize", "merge"), "finalized merge")
	good(t, c.all, "", "feature", "finalize", "merge") // nothing more happens
	has(t, good(t, c.all, "", "feature", "list", "--json"), `{"name":"merge","finalized":true}`)
	refused := func(says string) {
		t.Helper()
		has(t, c.servers[1].refused(), says)
	}
	refused("broker broker-2 does not implement feature merge, which this cluster has finalized")
	good(t, c.servers[0].address, "a line\n", "append", "logs/app")

	good(t, c.all, "", "feature", "finalize", "pack")
	refused("the catalog is written by format level 7, this program knows levels up to 6")
}

// Rows: D13. Two of three copies are lost, and with them a record that only they had: the
// shard waits and says for whom, an abandon says what is given up, and then it goes on.
func TestD13_ALostQuorumIsAbandoned(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	for range 3 {
		c.added(c.AddBroker(t.Context())).up()
	}
	good(t, c.all, "kept\n", "append", "logs/app")
	c.copied("logs/app", 1)
	members := func() string { return good(t, c.all, "", "shard", "describe", "logs/app") }
	for i := 1; i < 4; i++ { // the first broker holds the catalog alone
		if d := members(); !strings.Contains(d, "member   "+launcher.Name(i)+" ") {
			good(t, c.all, "", "shard", "move", "logs/app", "--from", "broker-1", "--to", launcher.Name(i))
		}
	}
	c.copied("logs/app", 1)
	refuses(t, c.all, "enough to elect a leader", "shard", "abandon", "logs/app")
	c.kill(3)
	good(t, c.all, "lost\n", "append", "logs/app")
	c.kill(1)
	c.kill(2)
	c.restart(3)

	c.until("broker-2 is down: its lease", "cluster", "status") // the shard is offline before the leases end
	status := c.until("broker-3 is down: its lease", "cluster", "status")
	has(t, status, "logs/app 0 is offline", "replica on broker-2 (storage ", "replica on broker-3 (storage ", "broker-2 is down: its lease has expired")
	has(t, members(), "missing: broker-2", "varve shard abandon --help")
	waits := begin(t, c.all, nil, "append", "logs/app")
	if _, err := io.WriteString(waits.in, "after\n"); err != nil {
		t.Fatal(err)
	}
	has(t, waits.says("has no quorum; waiting for: "), "broker-2/", "broker-3/")
	refuses(t, c.all, "broker-3/", "shard", "abandon", "logs/app", "--broker", "broker-2", "--yes")
	refuses(t, c.all, "no shard waits for broker-1", "shard", "abandon", "--broker", "broker-1")
	lost := []string{"shard", "abandon", "--broker", "broker-2", "--broker", "broker-3"}
	has(t, good(t, c.all, "", lost...), "shard logs/app 0 would continue from the most complete", "kept: offsets below 1 ", "lost: any records at offset 1 or later", "with --yes")
	has(t, c.until("is offline", "cluster", "status"), "logs/app 0")
	out := good(t, c.all, "", append(lost, "--yes", "--json")...)
	var did struct {
		Stream, NextOffset string
		Done               bool
		GivenUp            []struct{ Broker string }
	}
	if err := json.Unmarshal([]byte(out), &did); err != nil || did.Stream != "logs/app" || did.NextOffset != "1" || !did.Done || len(did.GivenUp) != 2 {
		t.Errorf("%s: %+v, %v", out, did, err)
	}
	if err := waits.in.Close(); err != nil || waits.end() != 0 {
		t.Errorf("what waited for a quorum: %v, %s", err, waits.err.String())
	}
	if got := good(t, c.all, "", "read", "logs/app", "--from", "start"); got != "kept\nafter\n" {
		t.Errorf("%q", got)
	}
	c.until("0 offline", "cluster", "status")
}

// Rows: D13. All machines lose power at once in periodic mode: every copy is a stranger, and
// nothing short is promoted before an operator says so.
func TestD13_AfterAPowerCutAllWait(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "--fsync", "periodic", "--test-boot-id", "before")
	good(t, c.all, "a\nb\n", "append", "logs/app")
	c.copied("logs/app", 2)
	for i := range c.servers {
		c.kill(i)
		c.servers[i].AddFlags("--test-boot-id", "after")
	}
	c.start()
	has(t, c.until("logs/app 0 is offline", "cluster", "status"), "broker-1 (storage", "broker-2 (storage", "broker-3 (storage", "another data directory")
	refuses(t, c.all, "bring it back", "shard", "abandon", "logs/app", "--yes")
	has(t, good(t, c.all, "", "shard", "abandon", "logs/app", "--broker", "broker-1", "--broker", "broker-2", "--broker", "broker-3", "--yes"), "continues from the most complete", "kept: offsets below 2 ")
	if got := good(t, c.all, "", "read", "logs/app", "--from", "start"); got != "a\nb\n" {
		t.Errorf("%q", got)
	}
}

// Two of three machines are gone for good, and with them the catalog's quorum: what the
// third has goes on.
func TestOneOfThreeIsLeft(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	good(t, c.all, "a\nb\n", "append", "logs/app")
	c.copied("logs/app", 2)
	for range 2 { // its member has heard of the stream, and then written that down
		good(t, c.servers[0].address, "", "shard", "describe", "logs/app")
	}
	for i := range c.servers {
		c.kill(2 - i)
	}
	if r := varve(t, "", "", "cluster", "member", "alone", c.Data(0)); r.code != 2 || !strings.Contains(r.err, "--yes") {
		t.Errorf("%+v", r)
	}
	has(t, good(t, "", "", "cluster", "member", "alone", c.Data(0), "--yes"), "now the only catalog member")
	c.restart(0)
	here := c.servers[0].address
	c.all = here
	c.until("broker-2 is down: its lease", "cluster", "status") // the shard is offline before the leases end
	has(t, c.until("broker-3 is down: its lease", "cluster", "status"), "logs/app 0 is offline", "1 member, on broker-1", "replica on broker-2", "replica on broker-3")
	has(t, good(t, here, "", "shard", "abandon", "--broker", "broker-2", "--broker", "broker-3", "--yes"), "kept: offsets below 2 ")
	good(t, here, "c\n", "append", "logs/app")
	if got := good(t, here, "", "read", "logs/app", "--from", "start"); got != "a\nb\nc\n" {
		t.Errorf("%q", got)
	}
	has(t, c.servers[1].refused(), "was removed from the catalog")
}

// Rows: D13. The only copy of a shard has rotted: status says so, though its broker is
// there, and the shard goes on once that copy is abandoned.
func TestD13_ARottenCopyIsSeen(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	s := dev(t, "--data", data)
	good(t, s.address, "a rotten record\n", "append", "logs/app")
	good(t, s.address, "well\n", "append", "logs/other")
	s.Kill() // A clean stop would archive the record.
	files, err := filepath.Glob(filepath.Join(data, "wal", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, bytes.ReplaceAll(b, []byte("rotten"), []byte("rOtten")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s = dev(t, "--data", data)
	has(t, good(t, s.address, "", "cluster", "status"), "logs/app 0 is offline", "it may have lost entries")
	good(t, s.address, "", "shard", "abandon", "--broker", "broker-1", "--yes")
	has(t, good(t, s.address, "", "cluster", "status"), "0 offline")
	good(t, s.address, "new\n", "append", "logs/app")
	if got := good(t, s.address, "", "read", "logs/other"); got != "well\n" {
		t.Errorf("%q", got)
	}
}
