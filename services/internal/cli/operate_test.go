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
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/varve-io/varve/sdk"
)

// kill ends a broker as a power cut of its process would.
func (c *cluster) kill(i int) {
	c.t.Helper()
	c.servers[i].signal(syscall.SIGKILL)
	c.servers[i].end()
}

// until repeats a command until it prints a text.
func (c *cluster) until(text string, args ...string) string {
	c.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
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
	for end := time.Now().Add(patience); len(members) != 3; time.Sleep(50 * time.Millisecond) {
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
		if slices.Contains(members, fmt.Sprint("b", i)) {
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
	c := startCluster(t, 3, "--test-drain-after", "1ms")
	want := ""
	add := func(line string) {
		t.Helper()
		good(t, c.all, line+"\n", "append", "logs/app")
		want += line + "\n"
	}
	add("three members")
	c.copied("logs/app", 1)
	refuses(t, c.all, "start another broker", "cluster", "drain", "b0")
	good(t, c.all, "", "cluster", "drain", "b0", "--undo")

	fourth := "b3=http://" + hold(t)
	has(t, good(t, c.all, "", "cluster", "member", "add", fourth), "--catalog-join", "--catalog-peers "+fourth+","+strings.Join(c.peers, ","), "an odd number is better")
	c.peers = append(c.peers, fourth)
	c.begin(append(c.member(), "--catalog-join")...)
	c.await(3)
	has(t, good(t, c.all, "", "cluster", "status"), "4 members, tolerates 1 failure", "b3 at "+c.servers[3].address, "0 offline")
	add("four members")

	has(t, good(t, c.all, "", "cluster", "drain", "b0"), "b0 is empty")
	refuses(t, c.all, "b0 is running", "cluster", "member", "remove", "b0")
	c.servers[0].stop()
	has(t, good(t, c.all, "", "cluster", "member", "remove", "b0"), "removed b0; the catalog has 3 members")
	add("without the first")

	c.kill(1)
	if err := os.RemoveAll(filepath.Join(c.data(1), "catalog")); err != nil {
		t.Fatal(err)
	}
	again := begin(t, "", nil, c.args[1]...)
	if code := again.end(); code != 1 {
		t.Errorf("a member without its files: exit code %d", code)
	}
	has(t, again.err.String(), "varve cluster member remove b1", "varve cluster member add")
	refuses(t, c.all, "start b1", "cluster", "member", "remove", "b2", "--running")
	good(t, c.all, "", "cluster", "member", "remove", "b1")
	good(t, c.all, "", "cluster", "member", "add", c.peers[1])
	c.restart(1)
	add("replaced")
	has(t, c.until("3 members, tolerates 1 failure", "cluster", "status"), "0 offline")

	good(t, c.all, "", "cluster", "member", "remove", "b3", "--running")
	if code := c.servers[3].end(); code != 1 {
		t.Errorf("a broker whose member was removed: exit code %d", code)
	}
	has(t, c.servers[3].err.String(), "--catalog-endpoints")
	add("removed while it ran")
	if got := good(t, c.all, "", "read", "logs/app", "--from", "start"); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

// Rows: U1, U2. A feature is finalized once all brokers have it; one of an older release is
// refused from then on, and says why.
func TestU1_AnOlderBrokerIsRefusedAfterAFinalize(t *testing.T) {
	c := startCluster(t, 1, "--test-features", "merge=1,pack=3")
	endpoint := c.args[0][len(c.args[0])-3]
	c.begin("--catalog-endpoints", endpoint)
	c.await(1)
	has(t, good(t, c.all, "", "feature", "list"), "not finalized: not supported by b1")
	refuses(t, c.all, "merge is missing on b1", "feature", "finalize", "merge")
	refuses(t, c.all, "no broker implements a feature \"mrege\"", "feature", "finalize", "mrege")
	c.servers[1].stop()
	has(t, good(t, c.all, "", "feature", "finalize", "merge"), "finalized merge")
	good(t, c.all, "", "feature", "finalize", "merge") // nothing more happens
	has(t, good(t, c.all, "", "feature", "list", "--json"), `{"name":"merge","finalized":true}`)
	refused := func(says string) {
		t.Helper()
		old := begin(t, "", nil, c.args[1]...)
		if code := old.end(); code != 1 {
			t.Errorf("exit code %d", code)
		}
		has(t, old.err.String(), says)
	}
	refused("broker b1 does not implement feature merge, which this cluster has finalized")
	good(t, c.servers[0].address, "a line\n", "append", "logs/app")

	good(t, c.all, "", "feature", "finalize", "pack")
	refused("the catalog is written by format level 3, this program knows levels up to 2")
}

// Rows: D13. Two of three copies are lost, and with them a record that only they had: the
// shard waits and says for whom, an abandon says what is given up, and then it goes on.
func TestD13_ALostQuorumIsAbandoned(t *testing.T) {
	c := startCluster(t, 1)
	endpoint := c.args[0][len(c.args[0])-1]
	for i := 1; i < 4; i++ {
		c.begin("--catalog-endpoints", endpoint)
		c.await(i)
	}
	good(t, c.all, "kept\n", "append", "logs/app")
	c.copied("logs/app", 1)
	members := func() string { return good(t, c.all, "", "shard", "describe", "logs/app") }
	for i := 1; i < 4; i++ { // the first broker holds the catalog alone
		if d := members(); !strings.Contains(d, fmt.Sprintf("member   b%d ", i)) {
			good(t, c.all, "", "shard", "move", "logs/app", "--from", "b0", "--to", fmt.Sprint("b", i))
		}
	}
	c.copied("logs/app", 1)
	refuses(t, c.all, "enough to elect a leader", "shard", "abandon", "logs/app")
	c.kill(3)
	good(t, c.all, "lost\n", "append", "logs/app")
	c.kill(1)
	c.kill(2)
	c.restart(3)

	c.until("b1 is down: its lease", "cluster", "status") // the shard is offline before the leases end
	status := c.until("b2 is down: its lease", "cluster", "status")
	has(t, status, "logs/app 0 is offline", "replica on b1 (storage ", "replica on b2 (storage ", "b1 is down: its lease has expired")
	has(t, members(), "missing: b1", "varve shard abandon --help")
	waits := begin(t, c.all, nil, "append", "logs/app")
	if _, err := io.WriteString(waits.in, "after\n"); err != nil {
		t.Fatal(err)
	}
	has(t, waits.says("has no quorum; waiting for: "), "b1/", "b2/")
	refuses(t, c.all, "b2/", "shard", "abandon", "logs/app", "--broker", "b1", "--yes")
	refuses(t, c.all, "no shard waits for b0", "shard", "abandon", "--broker", "b0")
	lost := []string{"shard", "abandon", "--broker", "b1", "--broker", "b2"}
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
	c := startCluster(t, 3, "--fsync", "periodic", "--test-boot-id", "before")
	good(t, c.all, "a\nb\n", "append", "logs/app")
	c.copied("logs/app", 2)
	for i := range c.servers {
		c.kill(i)
		c.args[i][len(c.args[i])-1] = "after"
	}
	for i := range c.servers { // together, as the catalog needs two
		c.servers[i].process = begin(t, "", nil, c.args[i]...)
	}
	for i := range c.servers {
		c.await(i)
	}
	has(t, c.until("logs/app 0 is offline", "cluster", "status"), "b0 (storage", "b1 (storage", "b2 (storage", "another data directory")
	refuses(t, c.all, "bring it back", "shard", "abandon", "logs/app", "--yes")
	has(t, good(t, c.all, "", "shard", "abandon", "logs/app", "--broker", "b0", "--broker", "b1", "--broker", "b2", "--yes"), "continues from the most complete", "kept: offsets below 2 ")
	if got := good(t, c.all, "", "read", "logs/app", "--from", "start"); got != "a\nb\n" {
		t.Errorf("%q", got)
	}
}

// Two of three machines are gone for good, and with them the catalog's quorum: what the
// third has goes on.
func TestOneOfThreeIsLeft(t *testing.T) {
	c := startCluster(t, 3)
	good(t, c.all, "a\nb\n", "append", "logs/app")
	c.copied("logs/app", 2)
	for range 2 { // its member has heard of the stream, and then written that down
		good(t, c.servers[0].address, "", "shard", "describe", "logs/app")
	}
	for i := range c.servers {
		c.kill(2 - i)
	}
	if r := varve(t, "", "", "cluster", "member", "alone", c.data(0)); r.code != 2 || !strings.Contains(r.err, "--yes") {
		t.Errorf("%+v", r)
	}
	has(t, good(t, "", "", "cluster", "member", "alone", c.data(0), "--yes"), "now the only catalog member")
	c.restart(0)
	here := c.servers[0].address
	c.all = here
	c.until("b1 is down: its lease", "cluster", "status") // the shard is offline before the leases end
	has(t, c.until("b2 is down: its lease", "cluster", "status"), "logs/app 0 is offline", "1 member, on b0", "replica on b1", "replica on b2")
	has(t, good(t, here, "", "shard", "abandon", "--broker", "b1", "--broker", "b2", "--yes"), "kept: offsets below 2 ")
	good(t, here, "c\n", "append", "logs/app")
	if got := good(t, here, "", "read", "logs/app", "--from", "start"); got != "a\nb\nc\n" {
		t.Errorf("%q", got)
	}
	again := begin(t, "", nil, c.args[1]...)
	if code := again.end(); code != 1 {
		t.Errorf("a member that was left behind: exit code %d", code)
	}
	has(t, again.err.String(), "was removed from the catalog")
}

// Rows: D13. The only copy of a shard has rotted: status says so, though its broker is
// there, and the shard goes on once that copy is abandoned.
func TestD13_ARottenCopyIsSeen(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	s := dev(t, "--data", data)
	good(t, s.address, "a rotten record\n", "append", "logs/app")
	good(t, s.address, "well\n", "append", "logs/other")
	s.stop()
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
