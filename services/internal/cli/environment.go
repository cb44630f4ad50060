package cli

import (
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// commandLineOnly lists, by command, the flags that are never read from the environment. The key
// "" applies to every command. An exported variable outlives the command that it was meant for, so
// flags that confirm or widen an irreversible action, or that make a stream lose records, belong here.
var commandLineOnly = map[string][]string{
	"":                            {"yes", "force", "accept-loss", "all", "all-shards", "filter", "expire-jobs"},
	"varve stream create":         slices.Concat(retentionFlags, []string{"compact", "ttl", "expires-at", "feed", "feed-values"}),
	"varve kv create":             retentionFlags,
	"varve stream delete":         {"prefix", "dry-run", "purge"},
	"varve rm":                    {"prefix", "dry-run", "purge"},
	"varve fence":                 {"clear"},
	"varve queue job":             {"source"},
	"varve queue cancel":          {"source"},
	"varve queue retry":           {"source"},
	"varve stream undelete":       {"snapshot", "replace"},
	"varve migrate promote":       {"still", "visible-groups-only"},
	"varve group reset":           {"to"},
	"varve kv put":                {"ttl"},
	"varve kv add":                {"ttl"},
	"varve shard abandon":         {"dry-run", "broker", "lost", "shard"},
	"varve cluster member add":    {"broker"},
	"varve cluster member remove": {"running"},
	"varve transaction abort":     {"delete"},
	"varve fsck":                  {"repair"},
}

var retentionFlags = []string{"retention-age", "retention-bytes", "retention-records", "compaction-lag", "max-compaction-lag", "delete-retention"}

// settingCommands change the settings of a stream, a queue or a namespace. They take only addressFlags from the
// environment, so a new setting needs no entry.
var settingCommands = []string{
	"varve stream update", "varve namespace create", "varve namespace update", "varve quota set", "varve queue configure", "varve queue push",
}

// addressFlags say where a command goes and how it prints, and not what it changes.
var addressFlags = []string{"server", "context", "config", "ca", "token", "token-file", "timeout", "json", "group"}

// ignoresVariable reports whether a variable belongs to a flag that the command takes only from the command line.
func ignoresVariable(cmd *cobra.Command, variable string) bool {
	among := func(flags []string) bool {
		return slices.ContainsFunc(flags, func(flag string) bool { return run.EnvName(flag) == variable })
	}
	if slices.Contains(settingCommands, cmd.CommandPath()) {
		return !among(addressFlags)
	}
	return among(commandLineOnly[""]) || among(commandLineOnly[cmd.CommandPath()])
}

// environment returns os.LookupEnv without the variables that the command ignores.
func environment(cmd *cobra.Command) func(string) (string, bool) {
	return func(variable string) (string, bool) {
		if ignoresVariable(cmd, variable) || variable == run.EnvName("config") && besideBroker(cmd) {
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
