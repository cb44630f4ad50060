package nats

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const serverVersion = "v2.15.3"

// Publishing is one of JetStream's ways to publish, by the name that `nats bench` has for it.
type Publishing string

const (
	Async  Publishing = "async"  // each message has an acknowledgement of its own
	Atomic Publishing = "atomic" // batches that are stored whole or not at all
	Fast   Publishing = "fast"   // batches under the server's flow control
)

// System is a [driver.System] of NATS servers.
type System struct {
	peers.Servers
	publishing Publishing
	addresses  map[string]string // for clients, by the server's name
}

// Start returns when JetStream is ready on every node. The first start on a machine builds
// the server, which takes about a minute.
func Start(ctx context.Context, o peers.Options, p Publishing) (*System, error) {
	s := &System{Servers: peers.Servers{Options: o}, publishing: p, addresses: map[string]string{}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func nodeName(i int) string { return fmt.Sprint("nats-", i+1) }

func (s *System) start(ctx context.Context) error {
	binary, err := store.Install(ctx, store.Program{Name: "nats-server", Package: "github.com/nats-io/nats-server/v2", Version: serverVersion})
	if err != nil {
		return err
	}
	free, err := peers.Addresses(3 * s.Nodes)
	if err != nil {
		return err
	}
	clients, monitors, routes := free[:s.Nodes], free[s.Nodes:2*s.Nodes], free[2*s.Nodes:]
	sync := "2m" // its default
	if s.Fsync {
		sync = "always"
	}
	s.Description = driver.Description{Name: "NATS JetStream", Version: serverVersion, Settings: map[string]string{
		"sync_interval": sync, "storage": "file", "replicas": fmt.Sprint(s.Nodes), "publishing": string(s.publishing),
		"reading": fmt.Sprintf("ordered consumer, %d bytes ahead", readAhead), "client": "nats.go " + nats.Version,
	}}
	for i, address := range clients {
		name := nodeName(i)
		s.addresses[name] = address
		config := fmt.Sprintf("server_name: %s\nlisten: %q\nhttp: %q\njetstream { store_dir: %q, sync_interval: %q }\n",
			name, address, monitors[i], s.Path(name, "data"), sync)
		if s.Nodes > 1 {
			config += fmt.Sprintf("cluster { name: race, listen: %q, routes: [\"nats://%s\"] }\n", routes[i], strings.Join(routes, `", "nats://`))
		}
		o := server.Options{Binary: binary, Args: []string{"--config", s.Path(name, "nats.conf")}, Address: monitors[i], Serves: healthy}
		if err := s.Add(name, o, map[string]string{"nats.conf": config}); err != nil {
			return err
		}
	}
	return s.Start(ctx)
}

func healthy(ctx context.Context, monitor string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+monitor+"/healthz", nil)
	if err != nil {
		return false
	}
	response, err := http.DefaultClient.Do(request)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}
