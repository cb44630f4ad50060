package cli_test

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
	launcher "github.com/varve-io/varve/loadtest/cluster"
)

// cluster is several servers that share a catalog and a bucket.
type cluster struct {
	*launcher.Cluster
	t       *testing.T
	dir     string
	servers []*server
	all     string // addresses
}

func hold(t testing.TB) string {
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// newCluster prepares brokers that are all members of the catalog. more are further arguments
// of each, but not of brokers that are added later.
func newCluster(t *testing.T, size int, more ...string) *cluster {
	s := launcher.Plain(binary, t.TempDir(), size, "--auto-create", "--wal-budget", "64MiB")
	s.Growable = true
	c := &cluster{Cluster: launcher.ForTest(t, s), t: t, dir: s.Dir}
	for _, b := range c.Brokers {
		c.added(b, nil).AddFlags(more...)
	}
	return c
}

// startCluster runs the brokers of newCluster.
func startCluster(t *testing.T, size int, more ...string) *cluster {
	c := newCluster(t, size, more...)
	c.start()
	return c
}

func (c *cluster) start() {
	noErrors(c.t, c.Start(c.t.Context()))
	for _, s := range c.servers {
		s.await()
	}
}

// added takes the result of AddBroker or AddMember, and returns the server, which does not run yet.
func (c *cluster) added(b *launcher.Broker, err error) *server {
	noErrors(c.t, err)
	s := newServer(c.t, b)
	c.servers, c.all = append(c.servers, s), c.Servers
	return s
}

func (c *cluster) restart(i int) { c.servers[i].up() }

// Rows: C1, C7. Whoever is asked, records go to the three brokers of a stream; each may be
// killed, and stopped in order, while the others go on.
func TestThreeBrokersAreOne(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	want := ""
	add := func(line, server string) {
		t.Helper()
		good(t, server, line+"\n", "append", "logs/app")
		want += line + "\n"
	}
	for i, s := range c.servers {
		add(fmt.Sprint("through ", i), s.address)
	}
	for i, s := range c.servers {
		s.Kill()
		add(fmt.Sprint("without ", i), c.all)
		c.restart(i)
	}
	for i := range c.servers {
		c.servers[i].stop()
		add(fmt.Sprint("while it rests ", i), c.all)
		c.restart(i)
	}
	for _, s := range c.servers {
		if got := good(t, s.address, "", "read", "logs/app", "--from", "start"); got != want {
			t.Errorf("through %s:\n%swant\n%s", s.address, got, want)
		}
	}
}
