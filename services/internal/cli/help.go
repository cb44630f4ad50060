package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// groupCommands sorts the top-level commands by task for the help.
func groupCommands(root *cobra.Command) {
	const other = "Other"
	for _, group := range []struct{ task, commands string }{
		{"Server", "dev server doctor probe cert token"},
		{"Record", "append read tail consume trim fence kv"},
		{"Stream", "stream ls rm namespace quota group queue transaction migrate"},
		{"Cluster", "top cluster shard feature clock bench"},
		{"Backup and Recovery", "snapshot backup restore left-out fsck wal segment"},
		{other, "context login logout version"},
	} {
		root.AddGroup(&cobra.Group{ID: group.task, Title: group.task + " Commands:"})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(group.commands), cmd.Name()) {
				cmd.GroupID = group.task
			}
		}
	}
	const groups = "{{range $group := .Groups}}"
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), groups, "\n\nAvailable Commands, by task:"+groups, 1))
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
}

// addAliases lets ls stand for every list command, and rm for every delete or remove command.
func addAliases(cmd *cobra.Command) {
	alias := map[string]string{"list": "ls", "delete": "rm", "remove": "rm"}[cmd.Name()]
	if alias != "" && !cmd.HasAlias(alias) {
		cmd.Aliases = append(cmd.Aliases, alias)
	}
}

// groupFlags makes the help of a command that takes the server's flags list them by topic.
func groupFlags(cmd *cobra.Command) {
	if listen := cmd.Flags().Lookup("listen"); listen == nil || run.Topic(listen) == "" {
		return
	}
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		text := "Usage:\n  " + cmd.UseLine() + "\n"
		if cmd.HasExample() {
			text += "\nExamples:\n" + cmd.Example + "\n"
		}
		for _, topic := range append([]string{""}, run.Topics()...) {
			flags := pflag.NewFlagSet(topic, pflag.ContinueOnError)
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				if helpTopic(cmd, f) == topic {
					flags.AddFlag(f)
				}
			})
			if flags.HasAvailableFlags() {
				text += "\n" + strings.TrimSpace(topic+" Flags:") + "\n" + flags.FlagUsages()
			}
		}
		_, err := fmt.Fprint(cmd.OutOrStderr(), text)
		return err
	})
}

// helpTopic returns the heading of a flag in a command's help. "varve dev" lists a newcomer's flags first, under none.
func helpTopic(cmd *cobra.Command, f *pflag.Flag) string {
	if cmd.Name() == "dev" && slices.Contains([]string{"data", "listen", "objects"}, f.Name) {
		return ""
	}
	return run.Topic(f)
}
