package cli

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
)

const (
	// completionTimeout bounds how long a shell waits for names from a server.
	completionTimeout = 3 * time.Second
	// maxCompletions bounds the number of names that are fetched.
	maxCompletions = 1000
	// maxExpandedNamespaces is the number of matching namespaces up to which their streams are offered too.
	maxExpandedNamespaces = 8
)

// addCompletion derives the completion of a command's arguments from the placeholders in its Use
// line, and that of its flags from their names and types.
func addCompletion(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && cmd.ValidArgs == nil && !cmd.HasSubCommands() {
		cmd.ValidArgsFunction = completeArgument
	}
	register := func(f *pflag.Flag) {
		if complete := flagCompletion(f); complete != nil {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // It fails if the command has its own.
		}
	}
	cmd.Flags().VisitAll(register)
	cmd.PersistentFlags().VisitAll(register)
}

func flagCompletion(f *pflag.Flag) cobra.CompletionFunc {
	if choices := run.Choices(f.Value); choices != nil {
		return cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp)
	}
	switch f.Name {
	case "context":
		return completeContext
	case "group":
		return fromServer(groupNames)
	case "namespace":
		return fromServer(namespaceNames)
	case "snapshot":
		return fromServer(snapshotIDs)
	}
	return nil
}

// placeholder returns the word of a Use line that stands for the argument at an index, or "".
func placeholder(use string, index int) string {
	words := strings.Fields(use)[1:]
	if end := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(strings.TrimLeft(word, "[("), "-") }); end >= 0 {
		words = words[:end]
	}
	if last := len(words) - 1; last >= 0 && index > last && strings.Contains(words[last], "...") {
		index = last
	}
	if index >= len(words) {
		return ""
	}
	return words[index]
}

func completeArgument(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	var names nameSource
	switch word := placeholder(cmd.Use, len(args)); {
	case strings.Contains(word, "CONTEXT"):
		return completeContext(cmd, args, typed)
	case strings.Contains(word, "DIRECTORY"):
		return nil, cobra.ShellCompDirectiveFilterDirs
	case strings.Contains(word, "FILE"), strings.Contains(word, "WORKLOAD"):
		return nil, cobra.ShellCompDirectiveDefault
	case (strings.Contains(word, "STREAM") || strings.Contains(word, "TABLE")) && cmd.Name() == "create":
		names = namespacePrefixes
	case strings.Contains(word, "STREAM"), strings.Contains(word, "TABLE"):
		names = streamNames
	case strings.Contains(word, "NAMESPACE") && cmd.Name() != "create":
		names = namespaceNames
	case strings.Contains(word, "GROUP"):
		names = groupNames
	case word == "BROKER":
		names = brokerNames
	case word == "ID" && cmd.Parent().Name() == "snapshot":
		names = snapshotIDs
	default:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return fromServer(names)(cmd, args, typed)
}

func completeContext(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	f, err := loadContexts()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return matching(f.Names(), typed)
}

// A nameSource lists candidates for a word of which the start was typed. After an error it returns
// the names that it has, because a message would garble the line that the user is typing.
type nameSource func(ctx context.Context, c *sdk.Client, args []string, typed string) []string

// fromServer makes a completion that asks the server which the command would use.
func fromServer(names nameSource) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		server := cmd.Flags().Lookup("server")
		if server == nil || load(cmd, "") != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		// The client gives up once every address has failed, so that a shell does not hang without a server.
		var failures atomic.Int64
		addresses := int64(strings.Count(server.Value.String(), ",") + 1)
		c, err := dial(cmd, server.Value.String(), sdk.Events{Retry: func(error, time.Duration) {
			if failures.Add(1) > addresses {
				cancel()
			}
		}})
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer func() { _ = c.Close() }() // It has appended nothing.
		return matching(names(ctx, c, args, typed), typed)
	}
}

func matching(names []string, typed string) ([]string, cobra.ShellCompDirective) {
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, typed) || name != escape(name) })
	slices.Sort(names)
	directive := cobra.ShellCompDirectiveNoFileComp
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, "/") }) {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return slices.Compact(names), directive
}

func namespaceNames(ctx context.Context, c *sdk.Client, _ []string, typed string) (names []string) {
	for namespace, err := range c.Namespaces(ctx, typed) {
		if err != nil || len(names) == maxCompletions {
			break
		}
		names = append(names, namespace.GetName())
	}
	return names
}

func namespacePrefixes(ctx context.Context, c *sdk.Client, _ []string, typed string) []string {
	names := namespaceNames(ctx, c, nil, typed)
	for i := range names {
		names[i] += "/"
	}
	return names
}

// streamNames lists full names, and the short names of the streams in the default namespace.
func streamNames(ctx context.Context, c *sdk.Client, _ []string, typed string) (names []string) {
	if namespace, prefix, ok := strings.Cut(typed, "/"); ok {
		return streamsIn(ctx, c, namespace, prefix)
	}
	for _, name := range streamsIn(ctx, c, string(meta.DefaultNamespace), typed) {
		_, short, _ := strings.Cut(name, "/")
		names = append(names, short)
	}
	prefixes := namespacePrefixes(ctx, c, nil, typed)
	if len(prefixes) > maxExpandedNamespaces {
		return append(names, prefixes...)
	}
	for _, prefix := range prefixes {
		streams := streamsIn(ctx, c, strings.TrimSuffix(prefix, "/"), "")
		if len(streams) == 0 || len(streams) == maxCompletions {
			streams = []string{prefix}
		}
		names = append(names, streams...)
	}
	return names
}

func streamsIn(ctx context.Context, c *sdk.Client, namespace, prefix string) (names []string) {
	for stream, err := range c.Streams(ctx, namespace, prefix) {
		if err != nil || len(names) == maxCompletions {
			break
		}
		names = append(names, stream.GetName())
	}
	return names
}

// groupNames lists the groups of the stream that the first argument names.
func groupNames(ctx context.Context, c *sdk.Client, args []string, _ string) (names []string) {
	if len(args) == 0 {
		return nil
	}
	stream, err := c.GetStream(ctx, args[0])
	for shard := uint32(0); err == nil && shard < stream.GetShards(); shard++ {
		var positions []sdk.GroupPosition
		positions, err = c.Positions(ctx, sdk.Shard{Stream: args[0], Number: shard}, "")
		for _, position := range positions {
			names = append(names, position.Group)
		}
	}
	return names
}

func brokerNames(ctx context.Context, c *sdk.Client, _ []string, _ string) (names []string) {
	brokers, _ := c.Brokers(ctx)
	for _, broker := range brokers {
		names = append(names, broker.GetId())
	}
	return names
}

func snapshotIDs(ctx context.Context, c *sdk.Client, _ []string, _ string) (ids []string) {
	snapshots, _ := c.Snapshots(ctx, "")
	for _, snapshot := range snapshots {
		ids = append(ids, snapshot.GetId())
	}
	return ids
}
