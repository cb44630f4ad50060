package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// warnOfUnusedFlags names the flags on the command line of a recovery command that have no effect. It runs before
// the environment and the configuration file are loaded, because those also serve other commands.
func warnOfUnusedFlags(cmd *cobra.Command, args []string) {
	value := func(name string) string {
		if cmd.Flags().Changed(name) {
			return flagValue(cmd, name)
		}
		text, _ := environment(cmd)(run.EnvName(name))
		return text
	}
	on := func(name string) bool {
		is, _ := run.ParseBool(value(name))
		return is
	}
	unused := func(applies bool, why string, names ...string) {
		given := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !applies || !cmd.Flags().Changed(name) })
		if len(given) == 1 {
			warnf(cmd.ErrOrStderr(), "--%s has no effect %s", given[0], why)
		} else if len(given) > 1 {
			warnf(cmd.ErrOrStderr(), "each of --%s has no effect %s", strings.Join(given, ", --"), why)
		}
	}
	connection := []string{"server", "context", "timeout", "token", "token-file", "ca"}
	switch cmd.CommandPath() {
	case "varve restore":
		unused(value("logs") == "", "without --logs", "logs-replicas")
		unused(on("dry-run"), "with --dry-run, which only reads the old bucket", "into", "yes")
		unused(true, `on a restore, which does not store it: give it to "varve server"`, serverOnlyFlags(cmd.Flags())...)
	case "varve backup copy":
		unused(cmp.Or(value("from"), value("config")) != "" && value("snapshot") != "", "with --from and --snapshot, which need no server", connection...)
		unused(strings.HasPrefix(value("to"), "dir:"), "on a directory", "to-profile")
		unused(os.Getenv("TO_AWS_ACCESS_KEY_ID") != "", "on the credentials while TO_AWS_ACCESS_KEY_ID is set", "to-profile")
	case "varve backup verify":
		unused(cmd.Flags().Changed("from"), "with --from", "config")
	case "varve fsck":
		unused(cmp.Or(value("server"), value("context")) == "", "without --server", connection...)
	case "varve cluster take-back", "varve cluster member alone":
		unused(true, "on this command, which needs no server", connection...)
	case "varve cluster member add":
		unused(strings.Contains(args[0], "="), "with BROKER=URL", "broker")
	case "varve cluster drain":
		unused(on("undo"), "with --undo", "no-wait")
	case "varve shard abandon":
		unused(on("dry-run"), "with --dry-run", "yes")
	case "varve stream undelete":
		unused(!on("replace"), "without --replace", "yes")
	}
}

// serverOnlyFlags returns the flags of a server that a restore accepts and does not use.
func serverOnlyFlags(flags *pflag.FlagSet) (names []string) {
	usedTopics := []string{"", "TLS", "Catalog", "Logging"}
	used := []string{"data", "objects", "broker", "insecure", "auth", "memory-limit", "cache-memory", "cache-disk"}
	flags.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(usedTopics, run.Topic(f)) && !slices.Contains(used, f.Name) {
			names = append(names, f.Name)
		}
	})
	return names
}
