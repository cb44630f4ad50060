package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

// Version is the program's; the linker may set it.
var Version = "dev"

// Main runs the command line and returns the exit code.
func Main(args []string, in io.Reader, out, errs io.Writer) int {
	ctx, stop := run.Signals(context.Background(), nil)
	defer stop()
	root := Root(in, out, errs)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	var signal *run.SignalError
	var interrupted *run.InterruptedError
	if err != nil && (errors.As(err, &interrupted) || !errors.As(err, &signal)) {
		_, _ = fmt.Fprintln(errs, "varve:", escapeLines(err.Error()))
	}
	return run.ExitCode(err)
}

// Root is the whole command tree.
func Root(in io.Reader, out, errs io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "varve",
		Short: "Durable streams, replicated on disk and archived in object storage",
		Long: `Varve stores streams of records. It replicates new records on disk and archives them in
object storage.`,
		Example: `  varve dev                        # run a server on this machine
  echo hello | varve append demo   # in another terminal
  varve read demo`,
		Version:       thisBuild().String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			like := ""
			cmd.SuggestionsMinimumDistance = 2
			if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
				like = fmt.Sprintf(" (did you mean %q?)", near[0])
			}
			return usage("there is no command %q%s; see varve --help", args[0], like)
		},
	}
	root.PersistentPreRun = func(cmd *cobra.Command, args []string) {
		warnOfIgnoredVariables(cmd, args)
		warnOfUnusedFlags(cmd, args)
	}
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && strings.ContainsAny(unknown.GetSpecifiedShortnames(), "0123456789") {
			return usage("%w; write -- before a negative number, or see %s --help", err, cmd.CommandPath())
		}
		return usage("%w; see %s --help", run.ExplainFlagError(err), cmd.CommandPath())
	})
	root.AddCommand(
		benchCommand(), probeCommand(),
		quotaCommand(), queueCommand(),
		streamCommand(), appendCommand(), readCommand(), tailCommand(), consumeCommand(), trimCommand(), fenceCommand(),
		groupCommand(), namespaceCommand(), shardCommand(), clusterCommand(), clockCommand(), featureCommand(), snapshotCommand(), transactionCommand(),
		certCommand(), tokenCommand(), contextCommand(), loginCommand(), logoutCommand(), versionCommand(),
		kvCommand(), leftOutCommand(), migrateCommand(),
		lsCommand(), rmCommand(), topCommand(),
	)
	root.AddCommand(serverCommands()...)
	groupCommands(root)
	walk(root, addContextFlag, addConfigFlag, strict, addAliases, addCompletion, groupFlags)
	return root
}

// walk applies the steps to a command and to all commands below it.
func walk(cmd *cobra.Command, steps ...func(*cobra.Command)) {
	for _, step := range steps {
		step(cmd)
	}
	for _, c := range cmd.Commands() {
		walk(c, steps...)
	}
}

// strict makes a wrong number of arguments a mistake in usage, like a wrong flag.
func strict(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				return usage("%s; usage: %s", countArguments(err), cmd.UseLine())
			}
			return nil
		}
	}
	run.ExtendValues(cmd.Flags())
	run.ExtendValues(cmd.PersistentFlags())
}

// countArguments corrects the plural in cobra's "accepts 1 arg(s), received 2".
func countArguments(err error) string {
	return strings.NewReplacer(" 1 arg(s)", " 1 argument", "arg(s)", "arguments").Replace(err.Error())
}

// load fills the flags that the command line did not set from the environment, the configuration
// file and the saved contexts. Path is the value of --config.
func load(cmd *cobra.Command, path string) error {
	if config := cmd.Flags().Lookup("config"); config != nil && !config.Changed && !besideBroker(cmd) {
		path = os.Getenv(run.EnvName(config.Name))
	}
	if err := applyContext(cmd, false); err != nil {
		return err
	}
	if err := applyBrokerConfig(cmd); err != nil {
		return err
	}
	path, warning, err := run.ExpandPath(path)
	if err != nil {
		return usage("--config: %w", err)
	}
	if warning != "" {
		warnf(cmd.ErrOrStderr(), "--config: %s", warning)
	}
	if err := run.Load(cmd.Flags(), environment(cmd), path); err != nil {
		return err
	}
	if err := applyContext(cmd, true); err != nil {
		return err
	}
	warnings, err := run.ExpandPaths(cmd.Flags())
	for _, warning := range warnings {
		warnf(cmd.ErrOrStderr(), "%s", warning)
	}
	return err
}
