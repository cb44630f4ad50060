package cli_test

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli"
)

var updateReference = flag.Bool("update", false, "rewrite the reference pages in services/docs")

const (
	regenerate = "go test ./services/internal/cli -run TestReference -update"
	generated  = "<!-- Generated from the commands. Do not edit; run: " + regenerate + " -->\n\n"
)

// TestReference checks that the reference pages are those that the commands generate.
func TestReference(t *testing.T) {
	root := cli.Root(nil, io.Discard, io.Discard)
	for name, want := range map[string]string{"cli.md": commandReference(root), "configuration.md": configurationReference(t, root)} {
		path := filepath.Join("..", "..", "docs", name)
		if *updateReference {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		got, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(got), want); diff != "" {
			t.Errorf("%s is out of date; run %q (-page +commands):\n%s", name, regenerate, diff)
		}
	}
}

// TestEveryCommandIsDocumented checks what the help and the reference are made of.
func TestEveryCommandIsDocumented(t *testing.T) {
	root := cli.Root(nil, io.Discard, io.Discard)
	for _, cmd := range commandsBelow(root) {
		if cmd.Parent() == root && cmd.GroupID == "" {
			t.Errorf("%s is in no group of the help: add it to groupCommands", cmd.CommandPath())
		}
		if cmd.Short == "" {
			t.Errorf("%s has no description", cmd.CommandPath())
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Usage == "" {
				t.Errorf("%s --%s has no description", cmd.CommandPath(), f.Name)
			}
		})
	}
}

// commandsBelow returns the visible commands below a command, each before its own subcommands.
func commandsBelow(parent *cobra.Command) (all []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			all = append(append(all, cmd), commandsBelow(cmd)...)
		}
	}
	return all
}

func commandReference(root *cobra.Command) string {
	page := "# Command reference\n\n" + generated +
		"This page lists every command and flag. [The command line](streams.md#the-command-line) explains contexts, completion and\n" +
		"units, and [Troubleshooting](../../infra/docs/runbook.md#exit-codes) the exit codes. `varve completion SHELL` prints a completion script, and `varve help COMMAND` prints a command's help.\n\n" +
		"| Task | Command | Purpose |\n| --- | --- | --- |\n"
	common := commonFlags(root)
	sections := "\n## Common flags\n\nThe commands that talk to a server share these flags.\n" + flagHeading + strings.Join(common, "")
	for _, group := range root.Groups() {
		for _, cmd := range root.Commands() {
			if cmd.GroupID != group.ID || !cmd.IsAvailableCommand() {
				continue
			}
			page += fmt.Sprintf("| %s | [`%s`](#varve-%s) | %s |\n", group.ID, cmd.CommandPath(), cmd.Name(), tableCell(cmd.Short))
			sections += commandSection("##", cmd, common)
			for _, sub := range commandsBelow(cmd) {
				sections += commandSection("###", sub, common)
			}
		}
	}
	return page + sections
}

const flagHeading = "\n| Flag | Default | Meaning |\n| --- | --- | --- |\n"

func flagRow(f *pflag.Flag) string {
	return fmt.Sprintf("| %s | %s | %s |\n", flagCell(f), defaultCell(f), tableCell(f.Usage))
}

// commonFlags returns the rows of the flags that all commands on the cluster have.
func commonFlags(root *cobra.Command) (rows []string) {
	cluster, _, _ := root.Find([]string{"cluster"})
	cluster.PersistentFlags().VisitAll(func(f *pflag.Flag) { rows = append(rows, flagRow(f)) })
	return rows
}

func commandSection(level string, cmd *cobra.Command, common []string) string {
	text := fmt.Sprintf("\n%s %s\n\n%s.\n", level, cmd.CommandPath(), markdown(cmd.Short))
	if len(cmd.Aliases) > 0 {
		text += "\nAliases: `" + strings.Join(cmd.Aliases, "`, `") + "`.\n"
	}
	var help []string // The help is laid out for a terminal, so it is shown as preformatted text.
	if !cmd.HasSubCommands() {
		help = append(help, strings.TrimSuffix(cmd.UseLine(), " [flags]")+" [flags]")
	}
	if long := strings.TrimSpace(strings.TrimPrefix(cmd.Long, cmd.Short+".")); long != "" {
		help = append(help, long)
	}
	if cmd.HasExample() {
		help = append(help, "Examples:\n"+cmd.Example)
	}
	if len(help) > 0 {
		text += "\n```text\n" + strings.Join(help, "\n\n") + "\n```\n"
	}
	if cmd.HasSubCommands() {
		return text
	}
	var rows string
	var settings bool
	var shared []string
	for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if run.Topic(f) != "" {
				settings = true
			} else if slices.Contains(common, flagRow(f)) {
				shared = append(shared, "`--"+f.Name+"`")
			} else if !f.Hidden {
				rows += flagRow(f)
			}
		})
	}
	if rows != "" {
		text += flagHeading + rows
	}
	if len(shared) == len(common) {
		text += "\nIt takes the [common flags](#common-flags).\n"
	} else if len(shared) > 0 {
		text += "\nIt takes the [common flags](#common-flags) " + strings.Join(shared, ", ") + ".\n"
	}
	if settings {
		text += "\nIt also takes the [settings of a server](configuration.md).\n"
	}
	return text
}

func configurationReference(t *testing.T, root *cobra.Command) string {
	server, _, err := root.Find([]string{"server"})
	if err != nil {
		t.Fatal(err)
	}
	page := "# Configuration reference\n\n" + generated + strings.ReplaceAll(`These settings apply to 'varve server', 'varve dev' and 'varve doctor'. Each is taken from the first of these that sets it: a
flag, an environment variable, or the YAML file that '--config' or 'VARVE_CONFIG' names. 'varve dev' turns 'auto-create' on by default.

'''yaml
data: /var/lib/varve
objects: s3://my-bucket/varve
wal-budget: 8GiB
snapshot-every: 12h
'''

An unknown key is an error. Keys may be in any letter case, with '_' for '-'. A setting with several values may be a YAML list,
and one with 'NAME=VALUE' pairs a YAML mapping. A leading '~' in a path is the home directory.
[The command line](streams.md#the-command-line) describes durations, sizes and booleans.
`, "'", "`")
	for _, topic := range run.Topics() {
		page += "\n## " + topic + "\n\n| Flag | File key | Environment variable | Default | Meaning |\n| --- | --- | --- | --- | --- |\n"
		server.Flags().VisitAll(func(f *pflag.Flag) {
			if run.Topic(f) == topic && !f.Hidden {
				page += fmt.Sprintf("| %s | `%s` | `%s` | %s | %s |\n", flagCell(f), f.Name, run.EnvName(f.Name), defaultCell(f), tableCell(f.Usage))
			}
		})
	}
	return page
}

func flagCell(f *pflag.Flag) string {
	kind, _ := pflag.UnquoteUsage(f)
	cell := "`" + strings.TrimSpace("--"+f.Name+" "+strings.Replace(kind, "stringToString", "pairs", 1)) + "`"
	if f.Shorthand != "" {
		cell = "`-" + f.Shorthand + "`, " + cell
	}
	return cell
}

// defaultCell is empty if there is no default, or if the meaning describes it.
func defaultCell(f *pflag.Flag) string {
	if slices.Contains([]string{"", "[]"}, f.DefValue) || strings.Contains(f.Usage, "(default") {
		return ""
	}
	return "`" + f.DefValue + "`"
}

func markdown(text string) string {
	return strings.NewReplacer("*", `\*`, "<", `\<`, "$", `\$`, "~", `\~`, `\`, `\\`).Replace(text)
}

func tableCell(text string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ").Replace(markdown(text))
}
