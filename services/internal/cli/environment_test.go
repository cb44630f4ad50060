package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/run"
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

func TestReleasedDestructiveFlagsComeFromTheEnvironmentWithAWarning(t *testing.T) {
	for _, c := range []struct{ command, flag, value, want string }{
		{"shard abandon", "broker", "b2", "[b2]"},
		{"stream delete", "purge", "yes", "true"},
		{"stream undelete", "replace", "on", "true"},
	} {
		t.Run(c.command, func(t *testing.T) {
			variable := run.EnvName(c.flag)
			t.Setenv("VARVE_SERVER", defaultServer) // No saved context is read, and no command is run.
			t.Setenv(variable, c.value)
			var stderr strings.Builder
			cmd, _, err := Root(strings.NewReader(""), io.Discard, &stderr).Find(strings.Fields(c.command))
			if err != nil {
				t.Fatal(err)
			}
			cmd.PreRun(cmd, []string{"logs/app"})
			if !strings.Contains(stderr.String(), variable+" is set") {
				t.Errorf("standard error = %q, want a warning that names %s", stderr.String(), variable)
			}
			if err := load(cmd, ""); err != nil {
				t.Fatal(err)
			}
			if got := cmd.Flags().Lookup(c.flag).Value.String(); got != c.want {
				t.Errorf("--%s = %s, want %s", c.flag, got, c.want)
			}
		})
	}
}
