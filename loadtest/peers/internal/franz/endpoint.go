package franz

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Endpoint says how clients reach a cluster.
type Endpoint struct {
	Brokers Brokers
	TLS     *tls.Config // It is nil for plaintext.
}

// NewClient returns a client with the given options, and otherwise with franz-go's defaults.
func (e Endpoint) NewClient(options ...kgo.Opt) (*kgo.Client, error) {
	own := []kgo.Opt{kgo.SeedBrokers(e.Brokers...)}
	if e.TLS != nil {
		own = append(own, kgo.DialTLSConfig(e.TLS))
	}
	return kgo.NewClient(slices.Concat(options, own)...)
}

func (e Endpoint) open() (*kgo.Client, error) {
	return e.NewClient(kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// ConnectWith returns a client that creates topics with the given settings.
func (e Endpoint) ConnectWith(configs map[string]*string) (driver.Client, error) {
	cl, err := e.open()
	if err != nil {
		return nil, err
	}
	return &client{endpoint: e, kgo: cl, admin: kadm.NewClient(cl), configs: configs}, nil
}

// DeleteTopics deletes all topics of the cluster.
func (e Endpoint) DeleteTopics(ctx context.Context) error {
	cl, err := e.open()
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

// Ends returns the next offset of each partition of a topic.
func (e Endpoint) Ends(ctx context.Context, s driver.Stream) ([]int64, error) {
	cl, err := e.open()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return ends(ctx, cl, s)
}

// Serves reports whether the broker at an address answers clients.
func (e Endpoint) Serves(ctx context.Context, address string) bool {
	if !peers.Listens(ctx, address) {
		return false
	}
	cl, err := Endpoint{Brokers: Brokers{address}, TLS: e.TLS}.open()
	if err != nil {
		return false
	}
	defer cl.Close()
	return cl.Ping(ctx) == nil
}
