package ursula

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/cache"
	"github.com/varve-io/varve/loadtest/peers/internal/durable"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const (
	bucket = "ursula"
	// raftGroups has no default in a cluster.
	raftGroups = 32
	// probeTimeout is longer than the default, with which nodes that share busy cores take each other for cut off.
	probeTimeout = "2s"
)

// System is a running cluster.
type System struct {
	peers.Servers
	Endpoint durable.Endpoint

	store *minio.Server
}

// Start starts nodes that sync each append on a quorum before they answer. dir is as [peers.Options.Dir].
// Some Raft groups may still lack a leader when it returns. The first start on a machine builds the server.
func Start(ctx context.Context, dir string, nodes int) (*System, error) {
	s := &System{Servers: peers.Servers{Options: peers.Options{Dir: dir, Nodes: nodes, Fsync: true}}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *System) start(ctx context.Context) error {
	binary, version, err := cache.Crate{Name: "ursula", Version: "0.11.5", Program: "ursula"}.Find(ctx)
	if err != nil {
		return err
	}
	if s.store, err = minio.Start(ctx, minio.Options{Dir: filepath.Join(s.Dir, "objects")}); err != nil {
		return err
	}
	if err := s.store.MakeBucket(ctx, bucket); err != nil {
		return err
	}
	addresses, err := peers.Addresses(2 * s.Nodes)
	if err != nil {
		return err
	}
	clients, admins := addresses[:s.Nodes], addresses[s.Nodes:]
	s.Endpoint = durable.Endpoint{Nodes: clients, Root: "/bench"}
	s.Description = driver.Description{Name: "Ursula", Version: version, Settings: map[string]string{
		"raft.wal.fsync": "always", "raft.group_count": fmt.Sprint(raftGroups),
		"governance.cluster_probe.timeout": probeTimeout, "object store": "MinIO",
	}}
	for node, address := range clients {
		name := nodeName(node)
		options := server.Options{
			Binary: binary, Address: address, Serves: peers.Listens,
			Args: []string{"server", "--config", s.Path(name, "ursula.toml")},
			Env:  []string{"AWS_EC2_METADATA_DISABLED=true"},
		}
		if err := s.Add(name, options, map[string]string{"ursula.toml": s.config(node, admins[node])}); err != nil {
			return err
		}
	}
	if err := s.Start(ctx); err != nil {
		return err
	}
	return s.Endpoint.CreateRoot(ctx)
}

func nodeName(node int) string { return fmt.Sprint("ursula-", node+1) }

// config returns the configuration file of a node, which is counted from 0.
func (s *System) config(node int, admin string) string {
	lines := []string{
		"[server]",
		fmt.Sprintf("listen = %q", s.Endpoint.Nodes[node]),
		fmt.Sprintf("admin_listen = %q", admin),
		`cluster_id = "race"`,

		"[governance.cluster_probe]",
		fmt.Sprintf("timeout = %q", probeTimeout),

		"[storage.cold]",
		`backend = "s3"`,
		`root = "archive"`,

		"[storage.cold.s3]",
		fmt.Sprintf("bucket = %q", bucket),
		fmt.Sprintf("region = %q", minio.Region),
		fmt.Sprintf("endpoint = %q", s.store.Endpoint()),
		fmt.Sprintf("access_key_id = %q", s.store.AccessKey()),
		fmt.Sprintf("secret_access_key = %q", s.store.SecretKey()),
		`server_side_encryption = "none"`,

		"[raft]",
		fmt.Sprintf("node_id = %d", node+1),
		fmt.Sprintf("group_count = %d", raftGroups),

		"[raft.wal]",
		fmt.Sprintf("path = %q", s.Path(nodeName(node), "data")),
		`fsync = "always"`,
	}
	for peer, address := range s.Endpoint.Nodes {
		lines = append(lines, "[[raft.peers]]", fmt.Sprintf("node_id = %d", peer+1), fmt.Sprintf(`url = "http://%s"`, address))
	}
	return strings.Join(lines, "\n") + "\n"
}

// Close ends the nodes and MinIO, and removes their data.
func (s *System) Close() error {
	if s.store != nil {
		s.store.Kill()
	}
	return s.Servers.Close()
}
