package kafkasim

import (
	"encoding/binary"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// Cluster is a simulated Kafka cluster. It is safe for concurrent use. Methods panic for a topic or a partition that it lacks.
type Cluster struct {
	// BeforeFetch, unless it is nil, runs before each fetch, which fails with its error. It may use the cluster.
	BeforeFetch func(topic string, partition int32) error

	mu      sync.Mutex
	topics  map[string]*topic
	groups  map[string]*source.Group
	created uint64
}

type topic struct {
	id      [16]byte
	configs map[string]string
	logs    []*log
}

// New returns a cluster without topics.
func New() *Cluster {
	return &Cluster{topics: map[string]*topic{}, groups: map[string]*source.Group{}}
}

func (c *Cluster) lock() (unlock func()) {
	c.mu.Lock()
	return c.mu.Unlock
}

// CreateTopic replaces any topic of that name, and the positions in it. Configs are pairs of a name and a value.
func (c *Cluster) CreateTopic(name string, partitions int, configs ...string) {
	c.mu.Lock()
	c.created++
	t := &topic{configs: map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1", "delete.retention.ms": "86400000"}}
	binary.BigEndian.PutUint64(t.id[:], c.created)
	c.topics[name] = t
	for _, g := range c.groups {
		delete(g.Positions, name)
	}
	c.mu.Unlock()
	c.Configure(name, configs...)
	c.AddPartitions(name, partitions)
}

// Configure changes configs, which are pairs of a name and a value.
func (c *Cluster) Configure(name string, configs ...string) {
	defer c.lock()()
	for pair := range slices.Chunk(configs, 2) {
		c.topics[name].configs[pair[0]] = pair[1]
	}
}

// AddPartitions adds n partitions.
func (c *Cluster) AddPartitions(name string, n int) {
	defer c.lock()()
	for range n {
		c.topics[name].logs = append(c.topics[name].logs, &log{open: map[int64]int64{}})
	}
}

// Partitions returns the number of partitions.
func (c *Cluster) Partitions(name string) int {
	defer c.lock()()
	return len(c.topics[name].logs)
}

// Produce appends a batch.
func (c *Cluster) Produce(name string, partition int, b Batch) {
	defer c.lock()()
	c.topics[name].logs[partition].append(b)
}

// EndTransaction writes a marker into each partition of a topic in which a producer has an open transaction.
func (c *Cluster) EndTransaction(name string, producer int64, commit bool) {
	defer c.lock()()
	for _, l := range c.topics[name].logs {
		l.endTransaction(producer, commit)
	}
}

// Trim raises the start of a partition, at most to its stable offset.
func (c *Cluster) Trim(name string, partition int, start int64) {
	defer c.lock()()
	l := c.topics[name].logs[partition]
	l.start = max(l.start, min(start, l.stable()))
}

// Compact runs the cleaner once on all partitions of a topic.
func (c *Cluster) Compact(name string) {
	defer c.lock()()
	t := c.topics[name]
	retention, _ := strconv.ParseInt(t.configs["delete.retention.ms"], 10, 64) // Tests set numbers.
	for _, l := range t.logs {
		l.compact(time.Now().UnixMilli(), retention)
	}
}

// Elect gives a partition a new leader, which has only the batches below an offset.
func (c *Cluster) Elect(name string, partition int, keep int64) {
	defer c.lock()()
	c.topics[name].logs[partition].elect(keep)
}

// Offsets returns the start and the end of a partition.
func (c *Cluster) Offsets(name string, partition int) (start, end int64) {
	defer c.lock()()
	l := c.topics[name].logs[partition]
	return l.start, l.end
}

// Records returns what a consumer of committed records gets from a partition.
func (c *Cluster) Records(name string, partition int) []batch.Record {
	defer c.lock()()
	return c.topics[name].logs[partition].committed()
}

func (c *Cluster) group(id string) *source.Group {
	if c.groups[id] == nil {
		c.groups[id] = &source.Group{ID: id, Positions: map[string][]source.Position{}}
	}
	return c.groups[id]
}

// Commit sets a position of a group.
func (c *Cluster) Commit(group, name string, at source.Position) {
	defer c.lock()()
	g := c.group(group)
	others := slices.DeleteFunc(slices.Clone(g.Positions[name]), func(p source.Position) bool { return p.Partition == at.Partition })
	g.Positions[name] = append(others, at)
	slices.SortFunc(g.Positions[name], func(a, b source.Position) int { return int(a.Partition - b.Partition) })
}

// Hold sets the topics that the members of a group read.
func (c *Cluster) Hold(group string, topics ...string) {
	defer c.lock()()
	c.group(group).Holds = topics
}

// Positions returns the positions in a topic, by group.
func (c *Cluster) Positions(name string) map[string][]source.Position {
	defer c.lock()()
	all := map[string][]source.Position{}
	for id, g := range c.groups {
		all[id] = g.Positions[name]
	}
	maps.DeleteFunc(all, func(_ string, list []source.Position) bool { return len(list) == 0 })
	return all
}
