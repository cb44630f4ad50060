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
// new flags that confirm or widen an irreversible action belong here. Flags that a release took
// from the environment do not.
var commandLineOnly = map[string][]string{
	"":                         {"yes", "force", "accept-loss", "all", "all-shards", "filter"},
	"varve stream create":      {"compact", "ttl", "expires-at", "feed", "feed-values"},
	"varve stream update":      {"shards", "feed", "retention-unlimited", "compaction-lag", "max-compaction-lag", "delete-retention"},
	"varve stream delete":      {"prefix", "dry-run"},
	"varve rm":                 {"prefix", "dry-run"},
	"varve queue job":          {"source"},
	"varve queue cancel":       {"source"},
	"varve queue retry":        {"source"},
	"varve stream undelete":    {"snapshot"},
	"varve namespace create":   namespaceSettingFlags,
	"varve namespace update":   namespaceSettingFlags,
	"varve migrate promote":    {"still", "visible-groups-only"},
	"varve group reset":        {"to"},
	"varve queue push":         slices.Concat(pushSettingFlags, pushSecretFlags, []string{"remove"}),
	"varve kv put":             {"ttl"},
	"varve kv add":             {"ttl"},
	"varve shard abandon":      {"dry-run"},
	"varve cluster member add": {"broker"},
	"varve transaction abort":  {"delete"},
}

var namespaceSettingFlags = []string{
	"create-on-append", "create-on-read", "default-shards", "default-ttl", "max-record-bytes", "segment-bytes", "segment-age", "producers-max",
	"retention-age", "retention-bytes", "retention-records", "require-group-scopes",
}

// ignoresVariable reports whether a variable belongs to a flag in commandLineOnly.
func ignoresVariable(cmd *cobra.Command, variable string) bool {
	flags := slices.Concat(commandLineOnly[""], commandLineOnly[cmd.CommandPath()])
	return slices.ContainsFunc(flags, func(flag string) bool { return run.EnvName(flag) == variable })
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

// warnIfEnabledByVariable returns a PreRun that warns if the environment turns on a destructive
// boolean flag. Effect says what the command does because of it.
func warnIfEnabledByVariable(flag, effect string) func(*cobra.Command, []string) {
	return func(cmd *cobra.Command, _ []string) {
		variable := run.EnvName(flag)
		if on, _ := run.ParseBool(os.Getenv(variable)); on && !cmd.Flags().Changed(flag) {
			warnf(cmd.ErrOrStderr(), "%s is set and acts as --%s: %s", variable, flag, effect)
		}
	}
}

// warnOfBrokerVariable is the PreRun of "shard abandon". The variable may be meant for a server.
func warnOfBrokerVariable(cmd *cobra.Command, args []string) {
	variable := run.EnvName("broker")
	if name := os.Getenv(variable); name != "" && len(args) == 1 && !cmd.Flags().Changed("broker") {
		warnf(cmd.ErrOrStderr(), "%s is set and acts as --broker: a missing replica on broker %s counts as permanently lost", variable, name)
	}
}
