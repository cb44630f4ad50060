package cli

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/clientconfig"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// migration holds the flags that all commands of a move from Kafka share.
type migration struct {
	remote
	from         []string
	clientConfig string
	options      migrate.Options
}

func migrateCommand() *cobra.Command {
	m := &migration{}
	cmd := &cobra.Command{
		Use:   "migrate",
		Short: "Move topics from Kafka, with their offsets and the positions of their groups",
		Long: `Move topics from a Kafka cluster into streams. Every record keeps its partition, offset,
timestamp, key, value and headers, so consumers go on where they were.

The commands only read the source. Their state is in Varve, so they can be stopped at any time.
Clients use a stream after its promotion. Until then, they stay with Kafka.`,
		Example: `  varve migrate check --from kafka:9092 --client-config client.properties
  varve migrate copy --from kafka:9092 --topics 'orders*'
  varve migrate status --from kafka:9092
  varve migrate promote --from kafka:9092 orders`,
		RunE: needVerb,
	}
	m.bind(cmd)
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&m.from, "from", nil, "HOST:PORT of a Kafka broker, or several separated by commas (default: bootstrap.servers of --client-config)")
	flags.StringVar(&m.clientConfig, "client-config", "", "file of a Java client or of librdkafka, with the settings for TLS and SASL")
	flags.StringVar(&m.options.Namespace, "namespace", "default", "namespace of the streams")
	flags.StringSliceVar(&m.options.Topics.Exclude, "exclude", nil, "topics to leave out, as in --topics")
	flags.IntVar(&m.options.Parallel, "parallel", migrate.DefaultParallel, "how many partitions are read at once; each takes about 30MiB")
	run.MarkPaths(flags, "client-config")
	cmd.AddCommand(m.checkCommand(), m.copyCommand(), m.statusCommand(), m.promoteCommand())
	return cmd
}

func (m *migration) bindTopics(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&m.options.Topics.Include, "topics", nil, `names of topics, separated by commas; a "*" matches any characters (default: all)`)
}

func (m *migration) validate() error {
	const maxParallel = 256
	if err := meta.ValidateNamespace(m.options.Namespace); err != nil {
		return usage("--namespace: %w", err)
	}
	if err := m.options.Topics.Validate(); err != nil {
		return usage("%w", err)
	}
	if m.options.Parallel < 1 || m.options.Parallel > maxParallel {
		return usage("--parallel is %d: use 1 to %d", m.options.Parallel, maxParallel)
	}
	return nil
}

// run calls f with a mover that is connected to both clusters.
func (m *migration) run(cmd *cobra.Command, f func(context.Context, *migrate.Mover) error) error {
	if err := load(cmd, ""); err != nil {
		return err
	}
	if err := m.validate(); err != nil {
		return err
	}
	config, err := m.loadClientConfig(cmd)
	if err != nil {
		return err
	}
	return m.calls(cmd, func(c *sdk.Client) error {
		ctx := cmd.Context()
		cluster, err := source.Dial(ctx, config.Brokers, config.Options()...)
		if err != nil && m.clientConfig == "" {
			return fmt.Errorf("connecting to Kafka at %s without TLS or a login, which need --client-config: %w", config.Brokers[0], config.Explain(err))
		}
		if err != nil {
			return fmt.Errorf("connecting to Kafka at %s: %w", config.Brokers[0], config.Explain(err))
		}
		defer cluster.Close()
		var printing sync.Mutex
		o := m.options
		o.Source, o.Target = cluster, c
		o.Warn = func(text string) {
			printing.Lock()
			defer printing.Unlock()
			warnf(cmd.ErrOrStderr(), "%s", text)
		}
		return f(ctx, migrate.New(o))
	})
}

// loadClientConfig returns a configuration that has at least one broker.
func (m *migration) loadClientConfig(cmd *cobra.Command) (config clientconfig.Config, err error) {
	if m.clientConfig != "" {
		if config, err = clientconfig.Load(m.clientConfig); err != nil {
			return config, usage("%w", err)
		}
	}
	for _, key := range config.Ignored {
		warnf(cmd.ErrOrStderr(), "%s in %s has no effect", key, m.clientConfig)
	}
	for _, address := range m.from {
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return config, usage("--from: %q is not an address: use HOST:PORT, as in kafka:9092", address)
		}
	}
	if len(m.from) > 0 {
		config.Brokers = m.from
	}
	if len(config.Brokers) == 0 {
		return config, usage("--from is missing: name a broker of the Kafka cluster, as in --from kafka:9092")
	}
	return config, nil
}
