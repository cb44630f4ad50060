//go:build unix

package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node"
)

// configHelp is the help of --config.
const configHelp = "YAML file whose keys are the names of flags; flags and environment variables take precedence over it"

func serverCommand() *cobra.Command {
	var cfg run.Config
	var file string
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a server",
		Long: `Run a server, alone or as one broker of a cluster.

Every flag is also an environment variable and a key of the file named by --config:
--wal-budget is VARVE_WAL_BUDGET and wal-budget. "varve doctor" checks the same settings
without starting a server.`,
		Example: "  varve server --data /var/lib/varve --objects s3://my-bucket/varve\n  varve server --config /etc/varve.yaml",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			return start(cmd, &cfg, func(string) {}, nil)
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", configHelp)
	return cmd
}

func devCommand() *cobra.Command {
	var cfg run.Config
	var brokers int
	var file string
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a server for development, with nothing to configure",
		Long: `Run a server for development. One process holds the catalog and one broker, and keeps all
data, including the archive, in ./varve-data. The first append creates a stream and its namespace.
On its default address it also serves Kafka clients on 127.0.0.1:9092, if that port is free.

With --brokers 3, three broker processes keep three replicas of every shard. Kill one to watch
a failover; it is restarted after a few seconds.`,
		Example: "  varve dev\n  varve dev --ephemeral --brokers 3",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			if cfg.Ephemeral {
				dir, err := os.MkdirTemp("", "varve-dev-")
				if err != nil {
					return err
				}
				defer os.RemoveAll(dir)
				cfg.Data = filepath.Join(dir, "data")
			}
			_ = cmd.Flags().Set("development", "true") // As a flag, it also reaches the processes of --brokers.
			cfg.AllowLocalPushes(cmd.Flags())
			run.AllowLocalPages(cmd.Flags())
			busy := offerKafka(cmd.Flags(), &cfg, devKafkaAddress, brokers)
			kafka := cmp.Or(cfg.Kafka.Advertise, cfg.Kafka.Listen)
			ready := func(address string) {
				server := ""
				if cfg.TLS.Required() {
					server = " --server https://" + address + " --ca FILE --token-file FILE"
				} else if !isDefaultServer(address) {
					server = " --server " + address
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "varve is ready at %s; try:\n  echo hello | varve append demo/first%s\n  varve read demo/first%s\n", address, server, server)
				printLine(cmd.ErrOrStderr(), "The web console is at %s", consoleURL(address, cfg.TLS.Required()))
				if kafka != "" {
					printLine(cmd.ErrOrStderr(), "Kafka clients can connect to %s", kafka)
				} else if busy != "" {
					printLine(cmd.ErrOrStderr(), "Kafka clients are not served, because %s is in use; choose another port with --kafka-listen", busy)
				}
			}
			if brokers == 1 {
				return start(cmd, &cfg, ready, func(address string) { kafka = address })
			}
			several, err := newLocal(cmd, &cfg, brokers)
			if err == nil {
				err = cfg.Validate()
			}
			if err != nil {
				return err
			}
			return several.run(cmd.Context(), func() { ready(cfg.Listen) })
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", configHelp)
	cmd.Flags().IntVar(&brokers, "brokers", 1, "number of brokers, 1 to 9; several run as separate processes on consecutive ports")
	cmd.Flags().BoolVar(&cfg.Ephemeral, "ephemeral", false, "use a temporary data directory, and delete it when the server stops")
	_ = cmd.Flags().Set("auto-create", "true")
	cmd.Flags().Lookup("auto-create").Changed = false
	cmd.Flags().Lookup("auto-create").DefValue = "true"
	return cmd
}

func start(cmd *cobra.Command, cfg *run.Config, ready, kafkaReady func(string)) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	if err := cfg.BypassProxy(); err != nil {
		return err
	}
	logger, err := run.Logger(cmd.ErrOrStderr(), cfg.LogLevel, cfg.LogFormat)
	if err != nil {
		return err
	}
	if len(cfg.Catalog.Members)+len(cfg.Catalog.Endpoints) > 0 {
		logger = logger.With("broker", cfg.Broker)
	}
	run.PaceCollector()
	cfg.ApplyLimits(cmd.Flags(), logger)
	unix.Umask(0o077) // whatever a part makes below the data directory is private to the user
	return node.Serve(cmd.Context(), node.Options{Config: cfg, Logger: logger, Version: thisBuild().String(), KafkaReady: kafkaReady}, ready)
}
