//go:build cost

package cost_test

import (
	"bytes"
	"net/http"
	"net/netip"
	"runtime"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs"
)

// meter counts what the brokers of one cluster do.
type meter struct {
	logBytes, zeroBytes, logReads, syncs atomic.Int64
	messages                             atomic.Int64 // Those of replication, and HTTP requests from one broker to another.
}

// attach is a [nodetest.Options.Tune] that only observes.
func (m *meter) attach(n *nodetest.Node, o *node.Options) {
	o.FS = meteredDisk{o.FS, m}
	o.TuneBroker = func(o *broker.Options) {
		connect := o.Cluster.Connect
		o.Cluster.Connect = func(self peer.Identity, h peer.Handler) broker.Network {
			return meteredNetwork{connect(self, h).(*peer.Node), m}
		}
	}
	brokers := map[netip.Addr]bool{}
	for _, other := range n.Others() {
		brokers[hostOf(other.Address)] = true
	}
	o.WrapHandler = func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if brokers[hostOf(r.RemoteAddr)] {
				m.messages.Add(1)
			}
			next.ServeHTTP(w, r)
		})
	}
}

func hostOf(address string) netip.Addr { return netip.MustParseAddrPort(address).Addr() }

// count returns what happens while run runs.
func (m *meter) count(c *nodetest.Cluster, run func()) counts {
	before := m.read(c)
	traffic := c.Measure(run)
	total := m.read(c)
	for k := range total {
		total[k] -= before[k]
	}
	total[bucketRequests] = float64(traffic.Requests)
	return total
}

func (m *meter) read(c *nodetest.Cluster) counts {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return counts{
		allocations: float64(memory.Mallocs),
		logBytes:    float64(m.logBytes.Load()),
		zeroBytes:   float64(m.zeroBytes.Load()),
		logReads:    float64(m.logReads.Load()),
		syncs:       float64(m.syncs.Load()),
		messages:    float64(m.messages.Load()),
		proposals:   float64(c.KV.Proposals()),
	}
}

// meteredNetwork embeds the concrete type, because the broker looks for its optional methods.
type meteredNetwork struct {
	*peer.Node
	meter *meter
}

func (n meteredNetwork) Send(to meta.BrokerID, message peer.Message) {
	n.meter.messages.Add(1)
	n.Node.Send(to, message)
}

// meteredDisk counts the reads, writes and syncs of a broker's log, including its checkpoints.
type meteredDisk struct {
	vfs.FS
	meter *meter
}

func (d meteredDisk) Create(name string) (vfs.File, error) { return d.wrap(d.FS.Create(name)) }
func (d meteredDisk) Open(name string) (vfs.File, error)   { return d.wrap(d.FS.Open(name)) }

func (d meteredDisk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return meteredFile{f, d.meter}, nil
}

func (d meteredDisk) SyncDir(name string) error {
	d.meter.syncs.Add(1)
	return d.FS.SyncDir(name)
}

type meteredFile struct {
	vfs.File
	meter *meter
}

func (f meteredFile) ReadAt(p []byte, offset int64) (int, error) {
	f.meter.logReads.Add(1)
	return f.File.ReadAt(p, offset)
}

// WriteAt counts zeroes separately, because one prepared log file would hide thousands of appends.
func (f meteredFile) WriteAt(p []byte, offset int64) (int, error) {
	if bytes.Count(p, []byte{0}) == len(p) {
		f.meter.zeroBytes.Add(int64(len(p)))
	} else {
		f.meter.logBytes.Add(int64(len(p)))
	}
	return f.File.WriteAt(p, offset)
}

func (f meteredFile) WriteZeroes(from, to int64) error {
	f.meter.zeroBytes.Add(to - from)
	return vfs.WriteZeroes(f.File, from, to)
}

func (f meteredFile) WriteAll(buffers [][]byte, offset int64) error {
	for _, b := range buffers {
		f.meter.logBytes.Add(int64(len(b)))
	}
	return f.File.WriteAll(buffers, offset)
}

func (f meteredFile) Sync() error {
	f.meter.syncs.Add(1)
	return f.File.Sync()
}
