package electric

import (
	"context"
	"errors"
	"net"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
	"github.com/varve-io/varve/loadtest/peers/internal/durable"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const nodeName = "electric"

// System is a running server.
type System struct {
	peers.Servers
	Endpoint durable.Endpoint
}

// Start starts a server that syncs each append before it answers. dir is as [peers.Options.Dir].
// The first start on a machine builds the server.
func Start(ctx context.Context, dir string) (*System, error) {
	s := &System{Servers: peers.Servers{Options: peers.Options{Dir: dir, Nodes: 1, Fsync: true}}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *System) start(ctx context.Context) error {
	binary, version, err := cache.Crate{Name: "durable-streams", Version: "0.1.5", Program: "durable-streams-server"}.Find(ctx)
	if err != nil {
		return err
	}
	addresses, err := peers.Addresses(1)
	if err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return err
	}
	s.Endpoint = durable.Endpoint{Nodes: addresses, Root: "/bench"}
	s.Description = driver.Description{Name: "Electric's durable-streams", Version: version, Settings: map[string]string{"durability": "wal"}}
	options := server.Options{
		Binary: binary, Address: addresses[0], Serves: peers.Listens,
		Args: []string{"--host", host, "--port", port, "--data-dir", s.Path(nodeName, "data"), "--durability", "wal"},
	}
	if err := s.Add(nodeName, options, nil); err != nil {
		return err
	}
	return s.Start(ctx)
}
