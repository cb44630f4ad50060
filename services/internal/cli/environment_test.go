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
