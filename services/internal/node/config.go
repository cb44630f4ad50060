package node

import (
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// DefaultConfig returns the configuration of a server that was given no flags.
func DefaultConfig() *run.Config {
	var cfg run.Config
	cfg.Bind(pflag.NewFlagSet("defaults", pflag.ContinueOnError))
	return &cfg
}
