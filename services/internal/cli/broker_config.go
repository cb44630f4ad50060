package cli

import (
	"cmp"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/security/certs"
)

// besideAnnotation marks a --config that names a broker's file, of which the command needs only a part.
// VARVE_CONFIG does not set it, because that would redirect commands that have always ignored the variable.
const besideAnnotation = "varve-beside-broker"

func bindBrokerConfig(flags *pflag.FlagSet, takes string) {
	if flags.Lookup("config") == nil {
		flags.String("config", "", "configuration file of a broker on this machine, from which to take "+takes)
		_ = flags.SetAnnotation("config", besideAnnotation, []string{}) // The flag exists.
	}
}

func besideBroker(cmd *cobra.Command) bool {
	f := cmd.Flags().Lookup("config")
	return f != nil && f.Annotations[besideAnnotation] != nil
}

// brokerConfig reads the settings as the broker of --config would. It returns nil without that flag.
func brokerConfig(cmd *cobra.Command) (*run.Config, error) {
	if !besideBroker(cmd) || flagValue(cmd, "config") == "" {
		return nil, nil
	}
	path, err := pathArgument(cmd, flagValue(cmd, "config"))
	if err != nil {
		return nil, err
	}
	cfg, flags := &run.Config{}, pflag.NewFlagSet("server", pflag.ContinueOnError)
	cfg.Bind(flags)
	if err := run.Load(flags, os.LookupEnv, path); err != nil {
		return nil, err
	}
	_, err = run.ExpandPaths(flags)
	return cfg, err
}

// applyBrokerConfig fills the flags that the command line did not set from --config. The broker's
// credentials apply only together with its address.
func applyBrokerConfig(cmd *cobra.Command) error {
	cfg, err := brokerConfig(cmd)
	if cfg == nil || err != nil {
		return err
	}
	bucket, err := cfg.ObjectsOrDefault()
	if err != nil {
		return err
	}
	values := map[string]string{"data": cfg.Data, "admin-listen": cmp.Or(cfg.Admin, cfg.Listen), "objects": bucket}
	if cmd.Parent().Name() == "backup" || cmd.Name() == "fsck" {
		values["from"] = bucket
	}
	if server := cmd.Flags().Lookup("server"); server != nil && !server.Changed && server.DefValue != "" {
		if values["server"], err = brokerAddress(cfg); err != nil {
			return err
		}
		if cfg.TLS.Dir != "" && cfg.TLS.Cert == "" {
			values["ca"] = filepath.Join(cfg.TLS.Dir, certs.CAFile)
		}
		if !cmd.Flags().Changed("token") {
			values["token"], values["token-file"] = "", newestFile(filepath.Join(cfg.Data, access.RootTokenFile), cfg.Auth.RootTokenFile)
		}
	}
	for name, value := range values {
		if f := cmd.Flags().Lookup(name); f != nil && !f.Changed {
			err = errors.Join(err, cmd.Flags().Set(name, value))
		}
	}
	return err
}

// brokerAddress returns the advertised address, because that is the one in the broker's certificate.
func brokerAddress(cfg *run.Config) (string, error) {
	address, err := cfg.Advertised(cfg.Listen)
	if host, port, bad := net.SplitHostPort(address); bad == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		address = net.JoinHostPort("localhost", port)
	}
	if cfg.TLS.Cert != "" {
		address = "https://" + address
	}
	return address, err
}

// newestFile returns the path that was written last, or "" if none exists.
func newestFile(paths ...string) (newest string) {
	var written time.Time
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(written) {
			newest, written = path, info.ModTime()
		}
	}
	return newest
}

// directoryFromConfig lets --config stand for the data directory that is a command's only argument.
func directoryFromConfig(cmd *cobra.Command) {
	bindBrokerConfig(cmd.Flags(), "the DIRECTORY")
	action := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if flagValue(cmd, "config") != "" {
			return cobra.MaximumNArgs(1)(cmd, args)
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return action(cmd, args)
		}
		cfg, err := brokerConfig(cmd)
		if err != nil {
			return err
		}
		if !filepath.IsAbs(cfg.Data) {
			return usage("the broker's data directory %s is relative to where it runs: give the DIRECTORY instead", cfg.Data)
		}
		return action(cmd, []string{cfg.Data})
	}
}

// addConfigFlag gives --config to the commands that can run beside a broker.
func addConfigFlag(cmd *cobra.Command) {
	switch cmd.CommandPath() {
	case "varve wal inspect", "varve wal salvage", "varve cluster member alone":
		directoryFromConfig(cmd)
	case "varve fsck", "varve segment inspect", "varve backup verify":
		bindBrokerConfig(cmd.Flags(), "the bucket")
	case "varve probe":
		bindBrokerConfig(cmd.Flags(), "the address")
	default:
		if cmd.PersistentFlags().Lookup("server") != nil {
			bindBrokerConfig(cmd.PersistentFlags(), "the address, the CA and the root token")
		}
	}
}
