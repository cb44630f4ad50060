package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli/shell"
)

// consumeFlags are those of read that select and print records, and those of a member.
type consumeFlags struct {
	readFlags
	exec             string
	session, release time.Duration

	idle *time.Timer // Ends the command after --wait. It is nil without that flag.
}

// errConsumed ends a consumer that has reached its --limit or its --wait.
var errConsumed = errors.New("the time of --wait has passed")

func consumeCommand() *cobra.Command {
	f := &consumeFlags{}
	cmd := &cobra.Command{
		Use:   "consume [NAMESPACE/]STREAM... --group GROUP",
		Short: "Process records as one member of a consumer group",
		Long: `Join a consumer group and process the records of the shards that the group gives to this
member. Run the command several times to share the work: each shard has one owner at a
time, so a stream needs at least as many shards as there are members. The command runs
until SIGINT or SIGTERM. It then finishes its record, commits, leaves the group and exits 0.

Without --exec, records are printed as by "varve read", and committed as by its --group.

With --exec, a record is committed when the command exits 0. If the command fails, the
record is not committed and varve exits 1, so the shard's next owner gets the same record.
` + execHelp,
		Example: `  varve consume jobs --group workers --exec ./handle-job
  varve consume shop/orders shop/refunds --group billing --format ndjson
  varve consume jobs --group workers --exec 'gzip > "$VARVE_RECORD_SHARD-$VARVE_RECORD_OFFSET.gz"' --wait 5s`,
		Args: cobra.MinimumNArgs(1),
		RunE: f.run,
	}
	f.bind(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "name of the consumer group, which is created by its first member")
	flags.StringVar(&f.exec, "exec", "", "shell command to run for each record, with the value on its standard input")
	flags.StringVar(&f.from, "from", "start", "where to begin in a shard in which the group has no position: earliest (or start), latest (or end), -N for the last N records, or a time")
	flags.Int64VarP(&f.limit, "limit", "n", -1, "stop after this many records")
	flags.DurationVar(&f.waitForRecords, "wait", 0, "stop when no record arrives for this long (a member that never gets a shard waits one session timeout longer); 0 waits without limit")
	flags.DurationVar(&f.session, "session-timeout", 15*time.Second, "how long the group waits for this member after a crash, before it gives the member's shards to others")
	flags.DurationVar(&f.release, "release-timeout", 5*time.Minute, "how long the group waits for this member's current record when a shard has to move; set it above the longest run of --exec")
	flags.BoolVar(&f.skipTrimmed, "skip-trimmed", false, skipTrimmedHelp)
	flags.BoolVar(&f.waitForStream, "wait-for-stream", false, "if a stream does not exist, wait until it is created")
	bindFormat(cmd, &f.format, "format of the output: lines, ndjson, json (keys and values in base64) or raw")
	flags.StringVar(&f.template, "template", "", "print each record with this Go template, such as '{{.Shard}} {{.Offset}} {{.Value}}'")
	flags.StringVar(&f.keySeparator, "key-separator", "", "print the key and this text before each value; "+escapesHelp)
	flags.StringVar(&f.delimiter, "delimiter", "", "print these bytes after each record instead of a line feed; "+escapesHelp)
	return cmd
}

func (f *consumeFlags) check(cmd *cobra.Command) error {
	flags := cmd.Flags()
	for _, name := range []string{"format", "template", "key-separator", "delimiter"} {
		if flags.Changed(name) && flags.Changed("exec") {
			return usage("--%s cannot be used with --exec, whose command gets the value as it is", name)
		}
	}
	if flags.Changed("format") && !flags.Changed("json") {
		flags.Lookup("json").Changed = true // The command line takes precedence over VARVE_JSON.
	}
	if err := loadExclusive(cmd, [2]string{"template", "format"}, [2]string{"template", "json"}, [2]string{"template", "key-separator"}); err != nil {
		return err
	}
	switch changed := flags.Changed; {
	case f.group == "":
		return usage("--group is missing: name the consumer group, or use \"varve read\" to read without one")
	case changed("exec") && strings.TrimSpace(f.exec) == "":
		return usage("--exec is empty: it would commit every record without processing it")
	case changed("limit") && f.limit < 0, f.waitForRecords < 0:
		return usage("--limit and --wait must not be negative")
	case f.session < time.Second || f.release < time.Second:
		return usage("--session-timeout and --release-timeout must be at least 1s")
	}
	return nil
}

func (f *consumeFlags) run(cmd *cobra.Command, streams []string) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	start, err := parseFrom("from", f.from)
	if err != nil {
		return err
	}
	encoder, err := f.encoder(cmd, len(streams) > 1)
	if err != nil {
		return err
	}
	var warning sync.Mutex
	warn := func(err error) {
		warning.Lock()
		defer warning.Unlock()
		printLine(cmd.ErrOrStderr(), "varve: %s", err.Error())
	}
	return f.calls(cmd, func(c *sdk.Client) error {
		taken := &takenCommitter{out: watchOutput(cmd.OutOrStdout(), f.limit)}
		piped := f.exec == "" && taken.out.pipe != nil
		group := c.Group(streams[0], f.group, sdk.GroupOptions{
			MoreStreams: streams[1:], Start: start, ManualCommit: f.exec != "" || piped, SessionTimeout: f.session, ReleaseTimeout: f.release, OnError: warn,
			WaitForStream: f.waitForStream, OnAssigned: func(context.Context, []sdk.Shard) { f.awaitRecord() },
			SkipTrimmed: f.skipTrimmed,
			OnRevoked:   func(ctx context.Context, _ []sdk.Shard) { taken.commitNow(ctx, warn) },
			OnLost:      func(context.Context, []sdk.Shard) {},
		})
		if f.exec != "" {
			script, err := shell.New(f.exec, cmd.OutOrStdout(), cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			defer script.Close()
			return f.each(cmd.Context(), group, func(r *sdk.GroupRecord) error { return f.execute(cmd.Context(), script, group, r, warn) })
		}
		taken.group = group
		ctx, stop := context.WithCancelCause(cmd.Context())
		var commits sync.WaitGroup
		defer commits.Wait()
		defer stop(nil)
		if piped {
			commits.Go(func() { stop(taken.run(ctx, warn)) })
		}
		out := newRecordOutput(cmd.Context(), taken.out, encoder, -1, false)
		defer func() { _ = out.close() }() // Every record is flushed, and has reported its error.
		return f.each(ctx, group, func(r *sdk.GroupRecord) error {
			if err := out.print(r.Stream, "", &r.Record); err != nil {
				return err
			}
			if err := out.flush(); err != nil { // The record counts as processed when this function returns.
				return err
			}
			if piped {
				taken.note(r)
			}
			return nil
		})
	})
}

// each calls process for the group's records, until a signal, --limit or --wait ends that.
func (f *consumeFlags) each(ctx context.Context, group *sdk.Group, process func(*sdk.GroupRecord) error) error {
	if f.limit == 0 {
		return nil
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if f.waitForRecords > 0 {
		// The first shards may have to wait for the session of a crashed member to end.
		f.idle = time.AfterFunc(f.session+f.waitForRecords, func() { stop(errConsumed) })
		defer f.idle.Stop()
	}
	var count int64
	for r, err := range group.Records(ctx) {
		if f.idle != nil {
			f.idle.Stop()
		}
		if err == nil {
			err = process(&r)
		}
		if _, signaled := errors.AsType[*run.SignalError](err); signaled || errors.Is(err, errConsumed) && !errors.Is(err, sdk.ErrUnavailable) {
			return nil
		} else if errors.Is(err, sdk.ErrNotFound) && count == 0 && !f.waitForStream {
			return fmt.Errorf("%w; --wait-for-stream waits until it exists", err)
		} else if err != nil {
			return err
		}
		if count++; count == f.limit {
			stop(errConsumed)
		}
		f.awaitRecord()
	}
	return nil
}

// awaitRecord starts the time of --wait again.
func (f *consumeFlags) awaitRecord() {
	if f.idle != nil {
		f.idle.Reset(f.waitForRecords)
	}
}

// execute runs the command for a record and commits the record. A signal interrupts neither.
func (f *consumeFlags) execute(ctx context.Context, script *shell.Script, group *sdk.Group, r *sdk.GroupRecord, warn func(error)) error {
	if err := script.Run(context.WithoutCancel(ctx), r.Value, recordEnv(r.Stream, &r.Record)); err != nil {
		select { // A service manager may signal the command too, which may exit before varve has seen the signal.
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(signalDelay):
		}
		return fmt.Errorf("the command failed for offset %d in shard %d of %s: %w; the record is not committed, and the group delivers it again", r.Offset, r.Shard, r.Stream, err)
	}
	committing, cancel := withGrace(ctx, commitGrace)
	defer cancel(nil)
	err := group.Commit(committing, *r)
	if errors.Is(err, sdk.ErrNotAssigned) || errors.Is(err, sdk.ErrRewound) {
		warn(err)
		return nil
	}
	if err != nil && ctx.Err() != nil {
		// The signal is left out of the chain, because it would make this error a normal end.
		return fmt.Errorf("offset %d in shard %d of %s was processed, but may not be committed: %s", r.Offset, r.Shard, r.Stream, err.Error())
	}
	return err
}
