package nodetest

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/memnet"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// Patience bounds each wait. Only a failing test reaches it.
const Patience = 2 * time.Minute

// Options describe a cluster. The zero value is one broker with the product's defaults.
type Options struct {
	Brokers int      // They are named "a", "b", "c" and so on.
	Flags   []string // Flags of "varve server" for every broker, such as "--auto-create".
	Zones   bool     // Each broker is in a zone that has its name.
	Tokens  bool     // Clients need a token; see [Cluster.RootToken].

	// Bucket holds the objects. The default is an empty one in memory.
	Bucket bucket.Bucket
	// KV holds the catalog. The default is an empty store. The leases of a store that the test
	// supplies also expire during a [Cluster.CatalogOutage].
	KV *memkv.Store
	// Latency is that of the bucket. By default, a read takes 40 ms and a write 80 ms of simulated
	// time, as on S3. In real time the default is none.
	Latency *Latency
	// Logger gets the brokers' messages. By default they are dropped, unless the environment
	// variable VARVE_TEST_LOG names a level, such as "info".
	Logger *slog.Logger
	// SocketBuffer is how many unread bytes a connection holds. The default is 256 KiB.
	SocketBuffer int
	// Tune may change what no flag sets, before each start of a broker. See also [Options.With].
	Tune Tune
}

// Cluster is a set of brokers with their catalog, bucket and network.
type Cluster struct {
	T         testing.TB
	Nodes     Nodes
	KV        *KV
	Bucket    bucket.Bucket // Without latency and faults; see [Node.Faults].
	RootToken string        // Empty without [Options.Tokens].

	opts      Options
	dir       string
	network   *memnet.Network
	cuts      cutLinks
	paused    map[job.Name]bool
	traffic   trafficMeter
	requests  atomic.Int64 // Those to the bucket that are in flight.
	producers atomic.Int64 // Counts those of [Nodes.Append].
	syncDelay atomic.Int64 // In nanoseconds.
	synthetic bool         // The cluster runs in a synctest bubble.

	catalogLeader atomic.Pointer[Node]
	preemption    *preemption
}

// Run calls test with a running cluster in a synctest bubble.
func Run(t *testing.T, o Options, test func(*testing.T, *Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, Start(t, o)) })
}

// Start runs a cluster until the test ends. Outside a synctest bubble, as in a benchmark, it runs
// in real time.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := New(t, o)
	c.Start()
	return c
}

// StartNode is Start for a test of one broker, which it returns.
func StartNode(t testing.TB, o Options) *Node {
	t.Helper()
	return Start(t, o).Nodes[0]
}

// New returns a cluster whose brokers have not started.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Bucket == nil {
		o.Bucket = mem.New("test")
	}
	if o.Logger == nil {
		o.Logger = defaultLogger(t)
	}
	now := time.Now()
	c := &Cluster{
		T: t, KV: newKV(o.KV), Bucket: o.Bucket, opts: o, dir: t.TempDir(), preemption: newPreemption(),
		network:   memnet.New(cmp.Or(o.SocketBuffer, 256<<10)),
		synthetic: now.String() == now.Round(0).String(), // A bubble's clock has no monotonic reading.
	}
	if o.Tokens {
		c.RootToken = access.NewSecret()
		file := filepath.Join(c.dir, "root-token")
		if err := os.WriteFile(file, []byte(c.RootToken), 0o600); err != nil {
			t.Fatal(err)
		}
		c.opts.Flags = slices.Concat([]string{"--auth", "--root-token-file=" + file}, o.Flags)
	}
	for range max(o.Brokers, 1) {
		c.NewNode()
	}
	t.Cleanup(func() {
		c.Kill()
		c.network.Reset(clientHost())
		_ = c.KV.Close()
		if c.synthetic {
			time.Sleep(Patience) // Goroutines of net/http end on timers, and a bubble must end empty.
		}
	})
	return c
}

func defaultLogger(t testing.TB) *slog.Logger {
	var level slog.Level
	if level.UnmarshalText([]byte(os.Getenv("VARVE_TEST_LOG"))) != nil {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))
}

// Start starts the brokers that are not running, and lets them find each other.
func (c *Cluster) Start() {
	c.T.Helper()
	for _, n := range c.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	if c.synthetic || len(c.Nodes) > 1 {
		c.Settle()
		c.awaitJournal()
	}
}

// Kill ends all brokers at the same moment.
func (c *Cluster) Kill() {
	running := c.Running()
	for _, n := range running {
		n.disconnect()
	}
	for _, n := range running {
		n.Disk = n.Disk.KillClone() // No sync that is in progress ends while the others are killed.
	}
	for _, n := range running {
		n.Kill()
	}
}

// Restore does what "varve restore" does for a cluster that has not started. It reads
// o.SourceBucket, or the cluster's own bucket if that is nil.
func (c *Cluster) Restore(o restore.Options) (_ *restore.Result, err error) {
	if o.Config, err = c.Nodes[0].config(); err != nil {
		return nil, err
	}
	if o.SourceBucket == nil {
		o.SourceBucket = c.Bucket
	}
	o.From, o.Copy = o.SourceBucket.Location(), o.SourceBucket != c.Bucket
	o.Logger, o.KV, o.Bucket, o.SourceBucket = c.opts.Logger, c.KV, c.slow(c.Bucket), c.slow(o.SourceBucket)
	return restore.Run(c.Context(), o)
}

// Running returns the brokers that run.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
}

// Any returns the first broker that runs and is not paused.
func (c *Cluster) Any() *Node {
	c.T.Helper()
	for _, n := range c.Running() {
		if !n.paused.isClosed() {
			return n
		}
	}
	c.T.Fatal("no broker is running")
	return nil
}

// Node returns the broker with an id, or nil.
func (c *Cluster) Node(id meta.BrokerID) *Node {
	for _, n := range c.Nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

// Context returns a context that ends after [Patience].
func (c *Cluster) Context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	c.T.Cleanup(cancel)
	return ctx
}

// Dial connects a client to an address of the cluster.
func (c *Cluster) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return c.network.Dial(ctx, clientHost(), address)
}

// Listen adds a server of the test, such as a proxy, to the network. The address is "IP:PORT".
func (c *Cluster) Listen(address string) (net.Listener, error) {
	return c.network.Listen("tcp", address)
}

// clientHost returns the address from which all clients connect.
func clientHost() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 2, 1}) }
