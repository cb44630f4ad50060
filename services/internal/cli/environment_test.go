package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

func TestCommandLineOnlyFlagsIgnoreTheEnvironment(t *testing.T) {
	t.Setenv("VARVE_SERVER", defaultServer) // No saved context is read, and no command is run.
	unseen := map[[2]string]bool{}
	for path, flags := range commandLineOnly {
		for _, flag := range flags {
			unseen[[2]string{path, flag}] = true
		}
	}
	walk(Root(strings.NewReader(""), io.Discard, io.Discard), func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			variable := run.EnvName(f.Name)
			if !ignoresVariable(cmd, variable) {
				return
			}
			delete(unseen, [2]string{"", f.Name})
			delete(unseen, [2]string{cmd.CommandPath(), f.Name})
			t.Run(cmd.CommandPath()+" --"+f.Name, func(t *testing.T) {
				if cmd.Name() == "server" {
					t.Fatal("every setting of the server must have a variable")
				}
				t.Setenv(variable, "1")
				if err := load(cmd, ""); err != nil || f.Changed {
					t.Errorf("with %s set: flag changed = %t, error = %v; want neither", variable, f.Changed, err)
				}
			})
		})
	})
	if len(unseen) > 0 {
		t.Errorf("commandLineOnly names flags that do not exist: %v", unseen)
	}
}

func TestNoVariableChangesSettingsOrWidensADelete(t *testing.T) {
	for _, c := range []struct{ command, flag, value string }{
		{"shard abandon", "broker", "b2"},
		{"shard abandon", "lost", "1a"},
		{"stream delete", "purge", "yes"},
		{"rm", "purge", "yes"},
		{"stream undelete", "replace", "on"},
		{"stream create", "retention-age", "1h"},
		{"kv create", "retention-records", "1"},
		{"stream update", "retention-age", "1h"},
		{"stream update", "segment-age", "1h"},
		{"namespace update", "retention-bytes", "1GiB"},
		{"queue configure", "max-attempts", "1"},
		{"queue push", "lease", "1s"},
		{"quota set", "streams", "1"},
		{"fence", "clear", "true"},
		{"fsck", "repair", "true"},
		{"cluster member remove", "running", "true"},
	} {
		t.Run(c.command+" --"+c.flag, func(t *testing.T) {
			t.Setenv("VARVE_SERVER", defaultServer) // No saved context is read, and no command is run.
			t.Setenv(run.EnvName(c.flag), c.value)
			cmd, _, err := Root(strings.NewReader(""), io.Discard, io.Discard).Find(strings.Fields(c.command))
			if err != nil {
				t.Fatal(err)
			}
			if err := load(cmd, ""); err != nil {
				t.Fatal(err)
			}
			if f := cmd.Flags().Lookup(c.flag); f.Changed {
				t.Errorf("--%s = %s, want the variable to be ignored", c.flag, f.Value)
			}
		})
	}
}
