package cli

import (
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/run"
)

// commandLineOnly lists, by command, the flags that are never read from the environment. The key
// "" applies to every command. An exported variable outlives the command that it was meant for, so
// it must not confirm or widen an action that cannot be undone. The flags --broker and
// --segment-age are here because their variables configure a server.
var commandLineOnly = map[string][]string{
	"":                         {"yes", "purge", "force", "replace", "repair", "accept-loss", "running", "lost", "all", "all-shards"},
	"varve stream create":      {"compact", "ttl", "expires-at"},
	"varve stream update":      {"shards", "retention-age", "retention-bytes", "retention-records", "retention-unlimited", "compaction-lag", "delete-retention"},
	"varve namespace create":   {"segment-age"},
	"varve namespace update":   {"segment-age", "retention-age", "retention-bytes", "retention-records"},
	"varve kv put":             {"ttl"},
	"varve kv add":             {"ttl"},
	"varve shard abandon":      {"broker"},
	"varve cluster member add": {"broker"},
}

// ignoresVariable reports whether a variable belongs to a flag in commandLineOnly.
func ignoresVariable(cmd *cobra.Command, variable string) bool {
	flags := slices.Concat(commandLineOnly[""], commandLineOnly[cmd.CommandPath()])
	return slices.ContainsFunc(flags, func(flag string) bool { return run.EnvName(flag) == variable })
}

// environment returns os.LookupEnv without the variables that the command ignores.
func environment(cmd *cobra.Command) func(string) (string, bool) {
	return func(variable string) (string, bool) {
		if ignoresVariable(cmd, variable) {
			return "", false
		}
		return os.LookupEnv(variable)
	}
}

// warnOfIgnoredVariables names the variables that would otherwise have set a flag of the command.
func warnOfIgnoredVariables(cmd *cobra.Command, _ []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if variable := run.EnvName(f.Name); !f.Changed && os.Getenv(variable) != "" && ignoresVariable(cmd, variable) {
			warnf(cmd.ErrOrStderr(), "%s is ignored: this command takes --%s only from the command line", variable, f.Name)
		}
	})
}

// loadFirst is the PreRunE of a command that reads its flags before remote.call has loaded them.
func loadFirst(cmd *cobra.Command, _ []string) error { return load(cmd, "") }
