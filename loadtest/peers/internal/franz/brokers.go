package franz

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/driver"
	"github.com/varve-io/varve/loadtest/peers"
)

// Brokers are the addresses of a cluster's Kafka ports, in the order of its nodes.
type Brokers []string

func (b Brokers) open(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(b...), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
}

// Connect implements [driver.Target].
func (b Brokers) Connect(context.Context) (driver.Client, error) { return b.ConnectWith(nil) }

// ConnectWith returns a client that creates topics with the given settings.
func (b Brokers) ConnectWith(configs map[string]*string) (driver.Client, error) {
	cl, err := b.open()
	if err != nil {
		return nil, err
	}
	return &client{brokers: b, kgo: cl, admin: kadm.NewClient(cl), configs: configs}, nil
}

// DeleteTopics deletes all topics of the cluster.
func (b Brokers) DeleteTopics(ctx context.Context) error {
	cl, err := b.open()
	if err != nil {
		return err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	topics, err := admin.ListTopics(ctx)
	if err != nil {
		return err
	}
	deleted, err := admin.DeleteTopics(ctx, topics.Names()...)
	return errors.Join(err, deleted.Error())
}

// Leader returns the node that leads a partition of the cluster's only topic.
func (b Brokers) Leader(ctx context.Context, partition int) (int, error) {
	cl, err := b.open()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	m, err := kadm.NewClient(cl).Metadata(ctx)
	if err != nil {
		return 0, err
	}
	m.Topics.FilterInternal()
	if len(m.Topics) != 1 {
		return 0, fmt.Errorf("the cluster has the topics %v, want one", m.Topics.Names())
	}
	leader := m.Topics.Sorted()[0].Partitions[int32(partition)].Leader
	for _, broker := range m.Brokers {
		if node := slices.Index(b, net.JoinHostPort(broker.Host, fmt.Sprint(broker.Port))); broker.NodeID == leader && node >= 0 {
			return node, nil
		}
	}
	return 0, errors.New("the partition has no leader")
}

// Ends returns the next offset of each partition of a topic.
func (b Brokers) Ends(ctx context.Context, s driver.Stream) ([]int64, error) {
	cl, err := b.open()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return ends(ctx, cl, s)
}

// Serves reports whether a broker answers clients.
func Serves(ctx context.Context, address string) bool {
	if !peers.Listens(ctx, address) {
		return false
	}
	cl, err := Brokers{address}.open()
	if err != nil {
		return false
	}
	defer cl.Close()
	return cl.Ping(ctx) == nil
}

// Version names the client library.
func Version() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == "github.com/twmb/franz-go" {
				return "franz-go " + module.Version
			}
		}
	}
	return "franz-go"
}
