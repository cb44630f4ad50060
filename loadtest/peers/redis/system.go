package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// System is a [driver.System] of Redis servers.
type System struct {
	peers.Servers
	primary string
}

// Start returns when the primary answers and its replicas follow it.
func Start(ctx context.Context, o peers.Options) (*System, error) {
	if o.Fsync && o.Nodes > 1 {
		return nil, fmt.Errorf("an fsync on a quorum of Redis servers: %w", errors.ErrUnsupported)
	}
	s := &System{Servers: peers.Servers{Options: o}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *System) start(ctx context.Context) error {
	binary, missing := apt.Find("redis-server")
	addresses, err := peers.Addresses(s.Nodes)
	if err := errors.Join(missing, err); err != nil {
		return err
	}
	s.primary = addresses[0]
	settings := map[string]string{
		"appendonly": "yes", "appendfsync": "everysec",
		// Snapshots and rewrites gain nothing where data is only appended, and cost a fork.
		"save": `""`, "auto-aof-rewrite-percentage": "0",
	}
	if s.Fsync {
		settings["appendfsync"] = "always"
	}
	if s.Nodes > 1 { // replicas start at once, and are not dropped for being behind
		settings["repl-diskless-sync-delay"], settings["client-output-buffer-limit"] = "0", "replica 0 0 0"
	}
	for i, address := range addresses {
		name := fmt.Sprint("redis-", i+1)
		config := []string{"bind 127.0.0.1", "port " + peers.Port(address), fmt.Sprintf("dir %q", s.Path(name, "data"))}
		for key, value := range settings {
			config = append(config, key+" "+value)
		}
		if i > 0 {
			config = append(config, "replicaof 127.0.0.1 "+peers.Port(s.primary))
		}
		o := server.Options{Binary: binary, Args: []string{s.Path(name, "redis.conf")}, Address: address, Serves: serves}
		if err := s.Add(name, o, map[string]string{"redis.conf": strings.Join(config, "\n")}); err != nil {
			return err
		}
	}
	if err := s.Start(ctx); err != nil {
		return err
	}
	settings["nodes"], settings["client"] = fmt.Sprint(s.Nodes), "go-redis "+redis.Version()
	settings["publishing"] = fmt.Sprintf("pipelines of up to %d XADD", batchSize)
	if s.Nodes > 1 {
		settings["publishing"] += fmt.Sprint(" and WAIT ", s.Nodes/2)
	}
	s.Description = driver.Description{Name: "Redis Streams", Version: info(ctx, s.primary).Item("Server", "redis_version"), Settings: settings}
	return nil
}

func serves(ctx context.Context, address string) bool {
	if !peers.Listens(ctx, address) { // the library would log the refusal, and wait
		return false
	}
	i := info(ctx, address)
	return i.Item("Persistence", "loading") == "0" && i.Item("Replication", "master_link_status") != "down" &&
		i.Item("Persistence", "aof_rewrite_in_progress") == "0"
}

func info(ctx context.Context, address string) *redis.InfoCmd {
	c := dial(address)
	defer c.Close()
	return c.InfoMap(ctx)
}
