package apache

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const configFile = "server.properties"

// System is a [driver.System] of Kafka nodes.
type System struct {
	peers.Servers
	franz.Endpoint
	// Launched is when the nodes were started, after their storage had been formatted.
	Launched time.Time

	certificates *Certificates // It is nil for plaintext.
}

// Start returns when every node answers clients.
func Start(ctx context.Context, o peers.Options) (*System, error) {
	return launch(ctx, &System{Servers: peers.Servers{Options: o}})
}

func launch(ctx context.Context, s *System) (*System, error) {
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Describe implements [driver.Target].
func (s *System) Describe() driver.Description {
	settings := map[string]string{"jvm": strings.Join(slices.Concat(brokerOptions, commonOptions), " "), "client": franz.Version()}
	if s.Fsync {
		settings["flush.messages"] = "1"
	}
	if s.certificates != nil {
		settings["TLS"] = "for clients and between brokers"
		settings["min.insync.replicas"] = fmt.Sprint(s.minInSync())
	}
	return driver.Description{Name: "Apache Kafka", Version: version(), Settings: settings}
}

// Connect implements [driver.Target]. While s.Fsync is set, the client creates topics whose replicas
// sync every batch.
func (s *System) Connect(context.Context) (driver.Client, error) {
	if s.Fsync {
		return s.ConnectWith(map[string]*string{"flush.messages": new("1")})
	}
	return s.ConnectWith(nil)
}

// Clear deletes all topics, and waits until their files are gone.
func (s *System) Clear(ctx context.Context) error {
	if err := s.DeleteTopics(ctx); err != nil {
		return err
	}
	_, err := backoff.Retry(ctx, func() (any, error) {
		for _, node := range s.Processes() {
			entries, err := os.ReadDir(node.Dir)
			if err != nil {
				return nil, err
			}
			if i := slices.IndexFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && !strings.HasPrefix(e.Name(), "__") }); i >= 0 {
				return nil, fmt.Errorf("%s still has the partition %s", node.Name, entries[i].Name())
			}
		}
		return nil, nil
	}, backoff.WithBackOff(backoff.NewConstantBackOff(500*time.Millisecond)), backoff.WithMaxElapsedTime(10*time.Minute))
	return err
}

func (s *System) start(ctx context.Context) error {
	free, err := peers.Addresses(2 * s.Nodes)
	if err != nil {
		return err
	}
	s.Brokers = free[:s.Nodes]
	controllers := free[s.Nodes:]
	var formats errgroup.Group
	for i := range s.Brokers {
		name := fmt.Sprint("kafka-", i+1)
		if err := s.addNode(ctx, i, name, controllers); err != nil {
			return errors.Join(err, formats.Wait())
		}
		formats.Go(func() error {
			_, err := runTool(ctx, "kafka.tools.StorageTool", "format", "--cluster-id", "dmFydmUtdGVzdC1rYWZrYQ", "--config", s.Path(name, configFile))
			return err
		})
	}
	if err := formats.Wait(); err != nil {
		return err
	}
	s.Launched = time.Now()
	return s.Start(ctx)
}

// addNode writes the configuration of a node, which is counted from 0.
func (s *System) addNode(ctx context.Context, node int, name string, controllers []string) error {
	line, err := java(ctx, brokerOptions, "kafka.Kafka", s.Path(name, configFile))
	if err != nil {
		return err
	}
	var voters []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	properties := []string{
		"process.roles=broker,controller", fmt.Sprint("node.id=", node+1), "log.dirs=" + s.Path(name, "data"),
		"controller.listener.names=CONTROLLER", "controller.quorum.voters=" + strings.Join(voters, ","),
		"log.segment.delete.delay.ms=1000", // Clear would wait a minute for the default.
	}
	protocol, files := "PLAINTEXT", map[string]string{}
	if s.certificates != nil {
		protocol = "SSL"
		properties = append(properties, s.secureProperties(name)...)
		if files, err = s.certificates.stores(node); err != nil {
			return err
		}
	}
	properties = append(properties, fmt.Sprintf("listeners=%s://%s,CONTROLLER://%s", protocol, s.Brokers[node], controllers[node]))
	files[configFile] = strings.Join(properties, "\n")
	return s.Add(name, server.Options{Binary: line[0], Args: line[1:], Address: s.Brokers[node], Serves: s.Serves}, files)
}
