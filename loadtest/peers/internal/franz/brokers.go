package franz

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Brokers are the addresses of a cluster's Kafka ports, in the order of its nodes. Its methods
// use plaintext; an [Endpoint] can use TLS.
type Brokers []string

// Connect implements [driver.Target].
func (b Brokers) Connect(context.Context) (driver.Client, error) {
	return Endpoint{Brokers: b}.ConnectWith(nil)
}

// Leader returns the node that leads a partition of the cluster's only topic.
func (b Brokers) Leader(ctx context.Context, partition int) (int, error) {
	cl, err := Endpoint{Brokers: b}.open()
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
	return Endpoint{Brokers: b}.Ends(ctx, s)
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
