package rabbitmq

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

// debianScript starts the server as the calling user; the one in PATH changes to another.
const debianScript = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// System is a [driver.System] of RabbitMQ nodes, and Erlang's port mapper.
type System struct {
	peers.Servers
	addresses []string // of the stream protocol
}

// Start returns when all nodes have joined and take connections: some seconds for each.
func Start(ctx context.Context, o peers.Options) (*System, error) {
	if o.Fsync {
		return nil, fmt.Errorf("an fsync before a RabbitMQ stream confirms: %w", errors.ErrUnsupported)
	}
	s := &System{Servers: peers.Servers{Options: o}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func nodeName(i int) string { return fmt.Sprint("rabbitmq-", i+1) }

func (s *System) start(ctx context.Context) error {
	script, missing := apt.Find(cmp.Or(os.Getenv("RABBITMQ_SERVER"), debianScript))
	free, err := peers.Addresses(2*s.Nodes + 1)
	if err := errors.Join(missing, err); err != nil {
		return err
	}
	s.addresses = free[:s.Nodes]
	distribution, mapper, cookie := free[s.Nodes:], free[2*s.Nodes], rand.Text()
	mapperEnv := []string{"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + peers.Port(mapper)}
	for i, address := range s.addresses {
		o := server.Options{Binary: script, Env: append(s.environment(i, distribution[i]), mapperEnv...), Address: address, Serves: peers.Listens}
		files := map[string]string{"rabbitmq.conf": s.config(i), "plugins": "[rabbitmq_stream].", "env": "", ".erlang.cookie": cookie}
		if err := s.Add(nodeName(i), o, files); err != nil {
			return err
		}
	}
	if err := s.Add("epmd", server.Options{Binary: "epmd", Env: mapperEnv, Address: mapper, Serves: peers.Listens}, nil); err != nil {
		return err
	}
	// The port mapper first, or a node would start one that outlives it. Then the node that
	// the others join.
	for _, i := range []int{s.Nodes, 0} {
		if err := s.Restart(ctx, i); err != nil {
			return err
		}
	}
	if err := s.Start(ctx); err != nil {
		return err
	}
	return s.describe()
}

func (s *System) environment(node int, distribution string) []string {
	name := nodeName(node)
	return []string{
		"HOME=" + s.Path(name, ""),
		"RUNNING_UNDER_SYSTEMD=true", // the script becomes the server, in place of starting it as a child
		"ERL_CRASH_DUMP_SECONDS=0",
		"RABBITMQ_NODENAME=" + name + "@localhost",
		"RABBITMQ_DIST_PORT=" + peers.Port(distribution),
		"RABBITMQ_CONF_ENV_FILE=" + s.Path(name, "env"),
		"RABBITMQ_CONFIG_FILE=" + s.Path(name, "rabbitmq.conf"),
		"RABBITMQ_CONFIG_FILES=" + s.Path(name, "conf.d"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + s.Path(name, "advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + s.Path(name, "plugins"),
		"RABBITMQ_PLUGINS_EXPAND_DIR=" + s.Path(name, "expanded"),
		"RABBITMQ_MNESIA_BASE=" + s.Path(name, "data"),
		"RABBITMQ_LOG_BASE=" + s.Path(name, ""),
		"RABBITMQ_LOGS=-",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
	}
}

func (s *System) config(node int) string {
	lines := []string{"listeners.tcp = none", "stream.listeners.tcp.1 = " + s.addresses[node], "stream.advertised_host = 127.0.0.1"}
	lines = append(lines, "vm_memory_high_watermark.relative = "+s.watermark())
	if node > 0 {
		lines = append(lines, "cluster_formation.peer_discovery_backend = classic_config")
		for i := range s.Nodes {
			lines = append(lines, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s@localhost", i+1, nodeName(i)))
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// watermark shares out among the nodes the part of the machine's memory that one takes by default.
func (s *System) watermark() string { return fmt.Sprintf("%.2f", 0.4/float64(s.Nodes)) }

var versionLine = regexp.MustCompile(`Starting RabbitMQ (\S+) on Erlang (\S+)`)

func (s *System) describe() error {
	log, err := os.ReadFile(s.Path(nodeName(0), "log"))
	if err != nil {
		return err
	}
	versions := versionLine.FindStringSubmatch(string(log))
	if versions == nil {
		return fmt.Errorf("the log of RabbitMQ names no version:\n%s", log)
	}
	s.Description = driver.Description{Name: "RabbitMQ Streams", Version: versions[1], Settings: map[string]string{
		"erlang": versions[2], "replicas": fmt.Sprint(s.Nodes), "fsync": "never", "client": "rabbitmq-stream-go-client",
		"vm_memory_high_watermark": s.watermark(),
		"publishing":               fmt.Sprintf("dynamic batches of up to %d without sub-entries", batchSize),
	}}
	return nil
}
