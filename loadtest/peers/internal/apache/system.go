package apache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/server"
	"github.com/varve-io/varve/loadtest/driver"
	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/peers/internal/franz"
)

const configFile = "server.properties"

// System is a [driver.System] of Kafka nodes.
type System struct {
	peers.Servers
	franz.Brokers
	// Launched is when the nodes were started, after their storage had been formatted.
	Launched time.Time
}

// Start returns when every node answers clients. With o.Fsync, each replica syncs every batch.
func Start(ctx context.Context, o peers.Options) (*System, error) {
	s := &System{Servers: peers.Servers{Options: o}}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *System) start(ctx context.Context) error {
	free, err := peers.Addresses(2 * s.Nodes)
	if err != nil {
		return err
	}
	s.Brokers = free[:s.Nodes]
	controllers := free[s.Nodes:]
	var voters, settings []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	s.Description = driver.Description{Name: "Apache Kafka", Version: version(), Settings: map[string]string{
		"jvm": strings.Join(slices.Concat(brokerOptions, commonOptions), " "), "client": franz.Version(),
	}}
	if s.Fsync {
		settings = append(settings, "log.flush.interval.messages=1") // The default of the topic setting flush.messages.
		s.Description.Settings["flush.messages"] = "1"
	}
	var formats errgroup.Group
	for i, address := range s.Brokers {
		name := fmt.Sprint("kafka-", i+1)
		line, err := java(ctx, brokerOptions, "kafka.Kafka", s.Path(name, configFile))
		if err == nil {
			err = s.Add(name, server.Options{Binary: line[0], Args: line[1:], Address: address, Serves: franz.Serves}, map[string]string{
				configFile: strings.Join(append(settings,
					"process.roles=broker,controller", fmt.Sprint("node.id=", i+1), "log.dirs="+s.Path(name, "data"),
					"listeners=PLAINTEXT://"+address+",CONTROLLER://"+controllers[i], "controller.listener.names=CONTROLLER",
					"controller.quorum.voters="+strings.Join(voters, ",")), "\n"),
			})
		}
		if err != nil {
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
