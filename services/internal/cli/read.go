package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/record"
	"github.com/varve-io/varve/services/internal/base/unit"
)

type readFlags struct {
	remote
	backwards                bool
	from, until              string
	format, template         string
	delimiter, keySeparator  string
	group                    string
	limit, last              int64
	follow, clamp, quiet     bool
	noCommit, waitForStream  bool
	skipTrimmed              bool
	waitForRecords, patience time.Duration
	shard                    int
}

const readHelp = `A name that ends in * reads every stream with that prefix; quote it for the shell. While
the command follows, it also reads new streams, from their first record.

--format says how a record is printed:

  lines   The value and a line feed. On a terminal, control characters are escaped.
  ndjson  A JSON object with shard, offset, key, value, headers, createTime and
          appendTime. A value is text or inline JSON; only binary data is printed as
          valueBase64. "varve append --format ndjson" reads this format.
  json    The API's Record message, with all keys and values in base64.
  raw     The value, unchanged and with nothing after it.

--template takes a Go template with .Stream, .Shard, .Offset, .Key, .Value, .Headers,
.CreateTime, .AppendTime, .Header "NAME" and .Field "PATH" (a field of a JSON value),
and the functions json, base64 and hex.

` + timesHelp

func readCommand() *cobra.Command {
	f := &readFlags{last: -1}
	cmd := &cobra.Command{
		Use:   "read [NAMESPACE/]STREAM",
		Short: "Print the records of a stream",
		Long: `Print the records of a stream, and stop at its end unless --follow is set. The records
of each shard are printed in order. Without --follow, SIGINT or SIGTERM gives the exit
code 130 or 143, and the command says how many records it printed.

--group commits the records that it has printed. In a pipe, it commits them once the next
program has read them and goes on reading. Use -n to take a number of records.

` + readHelp,
		Example: `  varve read logs/app --from '1h ago' -n 100
  varve read logs/app -f | grep panic
  varve read 'logs/*' --format ndjson
  varve read shop/orders --template '{{.Offset}} {{.Key}} {{.Field "total"}}'
  varve read shop/orders --group billing --no-commit | head -3`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, withNamespace(args[0])) },
	}
	f.flags(cmd, "start", "n", 30*time.Second)
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "start at this group's position (at --from if it has none), and commit the records that are printed")
	flags.BoolVar(&f.skipTrimmed, "skip-trimmed", false, skipTrimmedHelp)
	flags.BoolVar(&f.backwards, "backwards", false, "print the last --limit records of one shard, newest first; for the next page, pass the last printed offset as --until")
	flags.BoolVar(&f.noCommit, "no-commit", false, "start at the position of --group, but do not change it")
	flags.BoolVarP(&f.follow, "follow", "f", false, "keep printing new records until interrupted, or until the stream is closed")
	flags.DurationVar(&f.waitForRecords, "wait", 0, "at the end of a stream, wait for new records, and stop reading it when none arrives for this long")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "show no progress and no summary on a terminal")
	return cmd
}

func tailCommand() *cobra.Command {
	f := &readFlags{}
	cmd := &cobra.Command{
		Use:   "tail [NAMESPACE/]STREAM",
		Short: "Print records as they are appended",
		Long: `Print records as they are appended. The command runs until SIGINT or SIGTERM, or until it has
printed the last record of a closed stream, and then exits 0.

` + readHelp,
		Example: `  varve tail logs/app -n 10
  varve tail 'logs/*'
  varve tail jobs/build-42 --wait-for-stream`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, withNamespace(args[0])) },
	}
	f.flags(cmd, "end", "", 0)
	cmd.Flags().Int64VarP(&f.last, "last", "n", 0, "first print this many of the latest records of each shard")
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", true, "keep printing new records; --follow=false stops at the end of the stream")
	return cmd
}

// flags binds the flags that read and tail share.
func (f *readFlags) flags(cmd *cobra.Command, from, limitShorthand string, timeout time.Duration) {
	f.bind(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", from, "start at earliest (or start), latest (or end), an offset, -N for the last N records of each shard, or a time, which is local if it has no zone")
	flags.StringVar(&f.until, "until", "", "stop before this offset, or before the first record appended at or after this time, which is local if it has no zone")
	flags.Int64VarP(&f.limit, "limit", limitShorthand, -1, "stop after this many records")
	bindFormat(cmd, &f.format, "format of the output: lines, ndjson, json (keys and values in base64) or raw")
	flags.StringVar(&f.template, "template", "", "print each record with this Go template, such as '{{.Offset}} {{.Key}} {{.Value}}'")
	flags.StringVar(&f.keySeparator, "key-separator", "", "print the key and this text before each value; "+escapesHelp)
	flags.StringVar(&f.delimiter, "delimiter", "", "print these bytes after each record instead of a line feed; "+escapesHelp)
	flags.BoolVar(&f.clamp, "clamp", false, "if --from is outside the stream, start at the nearest end instead of failing")
	flags.BoolVar(&f.waitForStream, "wait-for-stream", false, "if the stream does not exist, wait until it is created and print it from its first record")
	flags.DurationVar(&f.patience, "timeout", timeout, "fail if the server does not answer for this long; ignored while following; 0 waits without limit")
	flags.IntVar(&f.shard, "shard", -1, "read only this shard instead of all shards")
}

func (f *readFlags) run(cmd *cobra.Command, name string) error {
	flags := cmd.Flags()
	if flags.Changed("format") && !flags.Changed("json") {
		flags.Lookup("json").Changed = true // The command line takes precedence over VARVE_JSON.
	}
	if err := loadExclusive(cmd, [2]string{"last", "from"}, [2]string{"template", "format"}, [2]string{"template", "json"}, [2]string{"template", "key-separator"}); err != nil {
		return err
	}
	r, err := f.plan(cmd, name)
	if err != nil {
		return err
	}
	if f.backwards && (f.limit < 0 || f.follow || f.group != "" || r.isPrefix || flags.Changed("from") || flags.Changed("wait")) {
		return usage("--backwards needs --limit and one stream, and cannot be used with --from, --follow, --wait or --group")
	}
	stdout := cmd.OutOrStdout()
	encoder, err := f.encoder(cmd, r.isPrefix)
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	r.meter = newMeter(cmd.ErrOrStderr(), "read", f.quiet)
	r.watched = watchOutput(stdout, f.limit)
	r.out = newRecordOutput(ctx, r.watched, encoder, f.limit, f.follow || f.waitForRecords > 0)
	if r.isPrefix && encoder.Terminal && encoder.Format == record.Lines && encoder.Template == nil {
		r.out.labels = new(colors(stdout))
	}
	// The program behind a pipe may print on the same terminal, so a read that follows leaves it alone.
	if !encoder.Terminal && (!f.follow || !isPipe(stdout)) {
		r.meter.show(func() transferred { return r.out.state().transferred })
	}
	err = f.calls(cmd, func(c *sdk.Client) error { return r.run(cmd.Context(), c) })
	writeErr := r.out.close()
	r.meter.stop()
	if err == nil {
		err = writeErr
	}
	if signal := signalOf(ctx); signal != nil && err != nil {
		if f.follow {
			return r.commitErr
		}
		return interruptedBy(signal, r.progress(writeErr == nil))
	}
	if err == nil && (r.meter.isLong() || !encoder.Terminal && !isPipe(stdout)) {
		r.meter.summarize(r.out.state().transferred, "from "+name)
	}
	return r.advise(err)
}

// plan checks the flags that select records.
func (f *readFlags) plan(cmd *cobra.Command, name string) (*recordReader, error) {
	r, now := &recordReader{flags: f}, time.Now()
	r.name, r.isPrefix = strings.CutSuffix(name, "*")
	var err error
	if r.from, err = unit.ParsePosition(f.from, now); err != nil {
		return nil, usage("--from: %w", err)
	}
	if f.last > 0 {
		r.from = unit.Position{Kind: unit.FromEnd, N: uint64(f.last)}
	}
	if f.until != "" {
		until, err := unit.ParsePosition(f.until, now)
		if err != nil {
			return nil, usage("--until: %w", err)
		}
		switch until.Kind {
		case unit.Earliest:
			f.limit = 0
		case unit.Latest:
			f.follow, f.waitForRecords = false, 0
		default:
			r.until = &until
		}
	}
	switch changed := cmd.Flags().Changed; {
	case changed("limit") && f.limit < 0:
		return nil, usage("--limit is %d: it must not be negative; for the last N records, use --from -N", f.limit)
	case changed("last") && f.last < 0:
		return nil, usage("--last is %d: it must not be negative", f.last)
	case f.waitForRecords < 0 || f.patience < 0:
		return nil, usage("--wait and --timeout must not be negative")
	case strings.ContainsAny(r.name, "*?"):
		return nil, usage("%q is not a stream name or a prefix: the only wildcard is one * at the end, as in 'logs/app-*'", name)
	case r.isPrefix && f.group != "":
		return nil, usage("--group needs one stream, and %q is a prefix", name)
	case r.isPrefix && f.shard >= 0:
		return nil, usage("--shard needs one stream, and %q is a prefix", name)
	case r.isPrefix && r.until != nil && r.until.Kind != unit.AtTime:
		return nil, usage("--until %s needs one stream, and %q is a prefix: give a time", f.until, name)
	}
	return r, checkShardFlag(cmd.Flags().Changed("shard"), f.shard)
}

// encoder checks the flags that shape the output.
func (f *readFlags) encoder(cmd *cobra.Command, withStream bool) (record.Encoder, error) {
	e := record.Encoder{
		Format: record.Format(f.format), Delimiter: record.Unescape(f.delimiter), KeySeparator: record.Unescape(f.keySeparator),
		WithStream: withStream, Terminal: isTerminal(cmd.OutOrStdout()),
	}
	if f.json && e.Format != record.NDJSON {
		e.Format = record.JSON
	}
	switch {
	case f.keySeparator != "" && e.Format != record.Lines:
		return e, usage("--key-separator needs --format lines, not %s", e.Format)
	case f.delimiter == "" && cmd.Flags().Changed("delimiter"):
		return e, usage(`--delimiter is empty: for a NUL byte write '\0', and to print nothing between records use --format raw`)
	case f.delimiter != "" && e.Format == record.Raw:
		return e, usage("--delimiter cannot be used with --format raw, which prints nothing between records")
	case f.template != "":
		var err error
		if e.Template, err = record.ParseTemplate(f.template); err != nil {
			return e, usage("--template: %w", err)
		}
	}
	return e, nil
}

// recordReader is one run of read or tail.
type recordReader struct {
	flags    *readFlags
	name     string // of the stream, or the prefix without its *
	isPrefix bool
	from     unit.Position
	until    *unit.Position // an offset, a number of records before the end, or a time

	client    *sdk.Client
	out       *recordOutput
	watched   *watchedOutput // what out writes to
	meter     *meter
	commitErr error // of the last commit of a group
}

func (r *recordReader) run(ctx context.Context, c *sdk.Client) (err error) {
	r.client = c
	if r.isPrefix {
		err = r.readPrefix(ctx)
	} else {
		err = r.readStream(ctx)
	}
	if errors.Is(err, errLimitReached) {
		return nil
	}
	return err
}

func (r *recordReader) readStream(ctx context.Context) error {
	if r.flags.waitForStream {
		if err := r.awaitStream(ctx); err != nil {
			return err
		}
	}
	if r.until != nil && r.until.Kind == unit.FromEnd {
		asking, cancel := r.bounded(ctx)
		defer cancel()
		shard := sdk.Shard{Stream: r.name, Number: uint32(max(r.flags.shard, 0))}
		tail, err := r.client.CheckTail(asking, shard)
		if err != nil {
			return err
		}
		end, err := trimOffset(asking, r.client, shard, tail, unit.Position{Kind: unit.FromEnd, N: r.until.N})
		if err != nil {
			return err
		}
		r.until = &unit.Position{Kind: unit.AtOffset, N: end}
	}
	if r.flags.backwards {
		return r.readBackwards(ctx)
	}
	if r.flags.group != "" {
		return r.consume(ctx)
	}
	return r.out.copy(r.name, r.client.Read(ctx, r.name, append(r.options(), startOption(r.from))...))
}

// bounded returns the context of a single call.
func (r *recordReader) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	return r.timeouts().bounded(ctx)
}

// timeouts returns the time limit of the reader's calls. A follower has none.
func (r *recordReader) timeouts() *remote {
	if r.flags.follow {
		return &remote{}
	}
	return &remote{wait: r.flags.patience}
}

// options returns the options of a read, except for its start.
func (r *recordReader) options() []sdk.ReadOption {
	f := r.flags
	list := []sdk.ReadOption{sdk.Reuse()} // Each record is copied before the next is requested.
	if r.until != nil && r.until.Kind == unit.AtTime {
		list = append(list, sdk.Until(r.until.Time))
	} else if r.until != nil {
		list = append(list, sdk.UntilOffset(r.until.N))
	}
	if f.limit >= 0 {
		list = append(list, sdk.Limit(uint64(f.limit)))
	}
	if f.follow {
		list = append(list, sdk.Follow())
	} else if f.patience > 0 {
		list = append(list, sdk.GiveUpAfter(f.patience))
	}
	if f.waitForRecords > 0 {
		list = append(list, sdk.Wait(f.waitForRecords))
	}
	if f.clamp {
		list = append(list, sdk.Clamp())
	}
	if f.shard >= 0 {
		list = append(list, sdk.InShard(uint32(f.shard)))
	}
	return list
}

func startOption(p unit.Position) sdk.ReadOption {
	switch p.Kind {
	case unit.Earliest:
		return sdk.FromStart()
	case unit.Latest:
		return sdk.FromTail()
	case unit.FromEnd:
		return sdk.FromLast(p.N)
	case unit.AtOffset:
		return sdk.FromOffset(p.N)
	default:
		return sdk.FromTime(p.Time)
	}
}

// progress says how far an interrupted read got. Unless the output is complete, its last write
// may have delivered more records.
func (r *recordReader) progress(complete bool) string {
	state := r.out.state()
	text := recordsWere(state.records) + " printed"
	if !complete {
		text += " before the output was closed or blocked, and more may have been"
	}
	if !r.isPrefix {
		text += state.positions()
	}
	if r.commitErr != nil {
		text += "; " + r.commitErr.Error()
	}
	return text
}

// advise adds the flag that helps to the error of a read.
func (r *recordReader) advise(err error) error {
	switch {
	case errors.Is(err, sdk.ErrOffsetOutOfRange) && !r.flags.clamp:
		return fmt.Errorf("%w; --clamp starts at the nearest end instead", err)
	case errors.Is(err, sdk.ErrNotFound) && r.flags.follow && !r.flags.waitForStream:
		return fmt.Errorf("%w; --wait-for-stream waits until it exists", err)
	case detailOf(err).GetCause() == varvev1.Cause_CAUSE_SHARD_REQUIRED && !r.isPrefix:
		return fmt.Errorf("%w with --shard", err)
	}
	return err
}
