package cli

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/run"
)

func serverCommand() *cobra.Command {
	var cfg run.Config
	var file string
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a server",
		Long:  "Run a server. Every flag is also a key of the file named by --config and an environment variable: --wal-budget is wal-budget and VARVE_WAL_BUDGET.",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, file); err != nil {
				return err
			}
			return start(cmd, &cfg, func(address string) {})
		},
	}
	cfg.Bind(cmd.Flags())
	cmd.Flags().StringVar(&file, "config", "", "YAML file with settings")
	return cmd
}

func devCommand() *cobra.Command {
	var cfg run.Config
	var brokers int
	var file string
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run everything in one process, on this machine only",
		Long: `Run everything in one process: the catalog, one broker, objects in a local
directory. Nothing to install or configure; state is kept in ./varve-data.
A stream comes into being with its first append, a namespace with its first stream.

With --brokers 3 there are three, each a process of its own, that keep three copies of
every stream: kill one and see what happens. It comes back after a moment.`,
		Args: cobra.NoArgs,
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
			ready := func(address string) {
				server := ""
				if address != defaultServer {
					server = " --server " + address
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "varve is ready at %s; try:\n  echo hello | varve append demo/first%s\n  varve read demo/first%s\n", address, server, server)
			}
			if brokers == 1 {
				return start(cmd, &cfg, ready)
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
	cmd.Flags().StringVar(&file, "config", "", "YAML file with settings")
	cmd.Flags().IntVar(&brokers, "brokers", 1, "how many brokers, each a process of its own")
	cmd.Flags().BoolVar(&cfg.Ephemeral, "ephemeral", false, "keep nothing after the end")
	_ = cmd.Flags().Set("auto-create", "true")
	cmd.Flags().Lookup("auto-create").Changed = false
	cmd.Flags().Lookup("auto-create").DefValue = "true"
	return cmd
}

func start(cmd *cobra.Command, cfg *run.Config, ready func(string)) error {
	if err := cfg.Validate(); err != nil {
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
	unix.Umask(0o077) // whatever a part makes below the data directory is private to the user
	return node.Serve(cmd.Context(), node.Options{Config: cfg, Logger: logger, Version: thisBuild().String()}, ready)
}
