package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
)

// whenInterrupted is the key of a command's annotation that says what state an interruption leaves.
const whenInterrupted = "varve-when-interrupted"

// ifInterrupted returns the annotations that give [reportInterruption] a message for a command.
func ifInterrupted(message string) map[string]string {
	return map[string]string{whenInterrupted: message}
}

// reportInterruption makes cmd and its subcommands exit with code 130 or 143 when a signal stops
// them before they have finished. It returns cmd.
func reportInterruption(cmd *cobra.Command) *cobra.Command {
	for _, sub := range cmd.Commands() {
		reportInterruption(sub)
	}
	action := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx := cmd.Context() // The action may replace the command's context.
		err := action(cmd, args)
		var signal *run.SignalError
		var reported *run.InterruptedError
		if err == nil || errors.As(err, &reported) || !errors.As(context.Cause(ctx), &signal) {
			return err
		}
		message, ok := cmd.Annotations[whenInterrupted]
		if !ok {
			message = "the command did not finish"
		}
		if !errors.Is(err, context.Canceled) && !errors.Is(err, signal) {
			message += "\n" + err.Error() // This error may have a cause other than the signal.
		}
		return &run.InterruptedError{Signal: signal.Signal, Err: fmt.Errorf("interrupted: %s", message)}
	}
	return cmd
}

// qualifyStream returns a stream's name in its full form, NAMESPACE/STREAM.
func qualifyStream(name string) string {
	if name == "" || strings.Contains(name, "/") {
		return name
	}
	return meta.DefaultNamespace + "/" + name
}

// pathArgument expands the home directory in an argument, as [load] does for flags.
func pathArgument(cmd *cobra.Command, arg string) (string, error) {
	path, warning, err := run.ExpandPath(arg)
	if err != nil {
		return "", usage("%w", err)
	}
	if warning != "" {
		warnf(cmd.ErrOrStderr(), "%s", warning)
	}
	return path, nil
}

// selectedShard returns the shard that a stream argument and --shard name. It warns if the flag is
// missing and the stream has several shards.
func selectedShard(cmd *cobra.Command, c *sdk.Client, stream string, number uint32) (sdk.Shard, error) {
	shard := sdk.Shard{Stream: qualifyStream(stream), Number: number}
	if cmd.Flags().Changed("shard") || number != 0 {
		return shard, nil
	}
	s, err := operatedStream(cmd.Context(), c, shard.Stream)
	if err == nil && s.GetShards() > 1 {
		warnf(cmd.ErrOrStderr(), "%s has %d shards, and this command acts only on shard 0; choose a shard with --shard", shard.Stream, s.GetShards())
	}
	return shard, err
}

// changedShard is selectedShard for a command that changes the shard. It does not guess which one is meant.
func changedShard(cmd *cobra.Command, c *sdk.Client, stream string, number uint32) (sdk.Shard, error) {
	shard := sdk.Shard{Stream: qualifyStream(stream), Number: number}
	if cmd.Flags().Changed("shard") {
		return shard, nil
	}
	s, err := operatedStream(cmd.Context(), c, shard.Stream)
	if err != nil {
		return shard, err
	}
	if s.GetShards() > 1 {
		return shard, usage("%s has %d shards: choose one with --shard", shard.Stream, s.GetShards())
	}
	return shard, nil
}

// operatedStream is GetStream for the commands that also work on internal streams. The server describes only the
// shards of those, so the result has nothing but their number.
func operatedStream(ctx context.Context, c *sdk.Client, name string) (*sdk.Stream, error) {
	if !strings.HasPrefix(name, meta.InternalNamespace+"/") {
		return c.GetStream(ctx, name)
	}
	for n := uint32(0); ; n++ {
		_, err := c.DescribeShard(ctx, sdk.Shard{Stream: name, Number: n})
		if n > 0 && (errors.Is(err, sdk.ErrInvalid) || errors.Is(err, sdk.ErrNotFound)) {
			return &sdk.Stream{Shards: n}, nil
		}
		if err != nil {
			return nil, err
		}
	}
}
