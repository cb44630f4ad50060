package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// signalDelay is how long after the end of a pipe the signal that caused it may still arrive.
const signalDelay = 100 * time.Millisecond

// escapesHelp describes what record.Unescape replaces.
const escapesHelp = `\n, \r, \t, \0 and \xHH stand for those bytes`

// timesHelp describes the times that the record commands accept.
const timesHelp = "A time is written as\n  " + unit.TimeForms + ".\nA time without a zone is local."

// bindFormat binds the flag --format of append, read and tail.
func bindFormat(cmd *cobra.Command, format *string, usage string) {
	run.ChoiceVar(cmd.Flags(), format, "format", "lines", []string{"lines", "ndjson", "json", "raw", "jsonl=ndjson", "text=lines"}, usage)
}

// loadExclusive fills a command's flags from the environment, and fails if both flags of a pair
// are set. A flag on the command line keeps the other flag of its pair from being filled.
func loadExclusive(cmd *cobra.Command, pairs ...[2]string) error {
	flags, ignored := cmd.Flags(), map[string]bool{}
	isSet := func(name string) bool {
		f := flags.Lookup(name)
		return f != nil && f.Changed && !ignored[name] && (f.Value.Type() != "bool" || f.Value.String() == "true")
	}
	for _, pair := range pairs {
		for i, name := range pair {
			if other := flags.Lookup(pair[1-i]); isSet(name) && other != nil && !other.Changed {
				other.Changed, ignored[other.Name] = true, true
			}
		}
	}
	if err := load(cmd, ""); err != nil {
		return err
	}
	for _, pair := range pairs {
		if isSet(pair[0]) && isSet(pair[1]) {
			return usage("--%s and --%s cannot be used together: choose one", pair[0], pair[1])
		}
	}
	return nil
}

// checkShardFlag checks a flag --shard whose default, -1, means that no shard is chosen.
func checkShardFlag(given bool, shard int) error {
	if given && (shard < 0 || shard >= 1<<16) {
		return usage("--shard %d is not a shard number: shards are numbered from 0", shard)
	}
	return nil
}

// withNamespace returns a stream name or prefix with its namespace.
func withNamespace(stream string) string {
	if stream == "" || strings.Contains(stream, "/") {
		return stream
	}
	return string(meta.DefaultNamespace) + "/" + stream
}

// signalOf returns the signal that ended ctx, or nil.
func signalOf(ctx context.Context) *run.SignalError {
	signal, _ := errors.AsType[*run.SignalError](context.Cause(ctx))
	return signal
}

// interruptedBy returns the error of a command that a signal stopped before it was complete.
func interruptedBy(signal *run.SignalError, progress string) error {
	what := "interrupted"
	if signal.Signal == syscall.SIGTERM {
		what = "terminated"
	}
	return &run.InterruptedError{Signal: signal.Signal, Err: fmt.Errorf("%s: %s", what, progress)}
}

// recordsWere returns "1 record was" or "2 records were".
func recordsWere(n uint64) string {
	if n == 1 {
		return "1 record was"
	}
	return unit.Count(n, "record") + " were"
}

// isPipe reports whether a command's input or output is connected to another program.
func isPipe(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}
