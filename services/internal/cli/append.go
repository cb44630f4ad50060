package cli

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/record"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

type appendFlags struct {
	remote
	format, delimiter           string
	key, keySeparator, keyField string
	compression, ack, token     string
	headers                     []string
	shard                       int
	positions                   bool
	keepShards, asExported      bool
	skipInvalid, quiet          bool
	expected                    int64
	timeout, delay              time.Duration
	deliverAt                   string
}

func appendCommand() *cobra.Command {
	f := &appendFlags{}
	cmd := &cobra.Command{
		Use:   "append [NAMESPACE/]STREAM",
		Short: "Append records from standard input",
		Long: `Append records from standard input. --format says what the input holds:

  lines   Each line is the value of one record. The line end (LF or CRLF) and a byte
          order mark at the start are dropped. An empty line is an empty record. Use
          this format for log files, and for JSON Lines files of events.
  ndjson  Each line is a JSON object with the fields key, value, headers and
          createTime, as "varve read --format ndjson" prints it. A value is text or
          inline JSON. Binary data goes in keyBase64 and valueBase64.
  json    Each line is a record as "varve read --format json" prints it. Keys and
          values are base64, so {"value":"paid"} stores three bytes of binary data.
          For text, use ndjson.
  raw     The whole input is the value of one record.

Records with the same key go to the same shard and stay in order. The command retries
while the server restarts, and exits 0 when every record is acknowledged. After an
invalid line or a failed append it exits 1, and after SIGINT or SIGTERM it exits 130
or 143. It then says how many records were stored, and which lines failed.

With --as-exported, give no stream. Each record then goes to the stream and the shard
that its line names, as in the files that a restore exports. If the stream now has fewer
shards, the key selects one in place of a missing shard. A line is invalid if its stream
does not exist or has another incarnation. Lines of internal streams are skipped.`,
		Example: `  tail -F app.log | varve append logs/app
  varve append shop/orders --key-field customer.id < orders.jsonl
  echo 'alice=paid' | varve append payments --key-separator =
  varve read shop/orders --format ndjson | varve append shop/copy --format ndjson
  varve append --format ndjson --as-exported < unrestored.ndjson`,
		Args: func(cmd *cobra.Command, args []string) error {
			if f.asExported && len(args) == 0 {
				return nil
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, withNamespace(cmd.Flags().Arg(0))) },
	}
	f.bind(cmd)
	flags := cmd.Flags()
	bindFormat(cmd, &f.format, "format of the input: lines, ndjson, json (keys and values in base64) or raw")
	flags.StringVar(&f.delimiter, "delimiter", "", "split the input at exactly these bytes, and keep CR and a byte order mark; "+escapesHelp)
	flags.StringVar(&f.key, "key", "", "key of every record that has no key of its own")
	flags.StringVar(&f.keySeparator, "key-separator", "", "split each line into key and value at the first occurrence of this text; "+escapesHelp)
	flags.StringVar(&f.keyField, "key-field", "", "take the key from this field of each value, which is a JSON object; dots lead into nested objects")
	flags.StringArrayVar(&f.headers, "header", nil, "add the header NAME=VALUE to every record; may be repeated")
	flags.DurationVar(&f.delay, "delay", 0, "queues deliver the records only after this time, up to a year; other readers see them at once")
	flags.StringVar(&f.deliverAt, "deliver-at", "", `queues deliver the records only from this time on, such as "2030-01-31 09:00"`)
	flags.IntVar(&f.shard, "shard", -1, "append every record to this shard, instead of the shard that its key selects")
	flags.BoolVar(&f.keepShards, "keep-shards", false, `append each record of --format ndjson to the shard in its field "shard"`)
	flags.BoolVar(&f.asExported, "as-exported", false, "append each record of --format ndjson to the stream and the shard that its line names")
	flags.BoolVar(&f.skipInvalid, "skip-invalid", false, "warn about a line that is invalid or too long, and continue with the next line")
	run.ChoiceVar(flags, &f.compression, "compression", "none", []string{"none", "zstd"}, "compression of the batches: none or zstd")
	run.ChoiceVar(flags, &f.ack, "ack", "quorum", []string{"none", "leader", "quorum", "archive"},
		"where a record must be stored before it is acknowledged: none, leader, quorum (most replicas) or archive (the bucket)")
	flags.StringVar(&f.token, "fence-token", "", `append only while the shard has this fence token; see "varve fence"`)
	flags.Int64Var(&f.expected, "expected-offset", -1, "append the whole input as one batch, and only if this is the shard's next offset")
	flags.DurationVar(&f.timeout, "timeout", 0, "fail if a record is not acknowledged within this time; 0 waits without limit")
	flags.BoolVar(&f.positions, "positions", false, `at the end, print the position of each stored record in the order of the input, for "varve queue job" and "varve queue cancel"`)
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "show no progress and no summary on a terminal")
	return cmd
}

func (f *appendFlags) run(cmd *cobra.Command, stream string) error {
	if err := loadExclusive(cmd, [2]string{"key-separator", "key-field"}, [2]string{"keep-shards", "shard"}, [2]string{"keep-shards", "expected-offset"},
		[2]string{"delay", "deliver-at"}, [2]string{"as-exported", "shard"}, [2]string{"as-exported", "keep-shards"},
		[2]string{"as-exported", "expected-offset"}, [2]string{"as-exported", "positions"}); err != nil {
		return err
	}
	if f.asExported && stream != "" {
		return usage("--as-exported takes the streams from the input: leave out the argument %s", stream)
	}
	producing, err := f.producerOptions(cmd)
	if err != nil {
		return err
	}
	decoding, err := f.decodeOptions(cmd)
	if err != nil {
		return err
	}
	ctx, m := cmd.Context(), newMeter(cmd.ErrOrStderr(), "appended", f.quiet)
	a := &appender{stream: stream, options: producing, keepPositions: f.positions, input: newAppendInput(ctx, cmd.InOrStdin(), decoding, m, f.skipInvalid)}
	if !isTerminal(cmd.InOrStdin()) {
		m.show(a.progress)
	} else if m.enabled {
		cmd.PrintErrln(colors(m.w).dim("Reading records from the terminal. Press Ctrl-D to finish."))
	}
	err = f.calls(cmd, func(c *sdk.Client) error {
		if f.asExported {
			return a.appendExported(cmd.Context(), c)
		}
		if f.expected >= 0 {
			return a.appendBatch(cmd.Context(), c, uint64(f.expected))
		}
		return a.appendAll(cmd.Context(), c)
	})
	m.stop()
	if f.positions && !f.json {
		err = cmp.Or(err, a.printPositions(cmd.OutOrStdout()))
	}
	if err := a.outcome(ctx, err); err != nil {
		return err
	}
	if n := a.input.skipped; n > 0 {
		m.warnf("skipped %s; %s stored", unit.Count(n, "invalid line"), recordsWere(a.stored))
	}
	if f.json {
		return printJSON(cmd.OutOrStdout(), a.report())
	}
	m.summarize(a.progress(), "to "+cmp.Or(stream, "their streams"))
	return nil
}

func (f *appendFlags) producerOptions(cmd *cobra.Command) (sdk.ProducerOptions, error) {
	acks := map[string]sdk.Ack{"none": sdk.AckNone, "leader": sdk.AckLeader, "quorum": sdk.AckQuorum, "archive": sdk.AckArchive}
	o := sdk.ProducerOptions{Ack: acks[f.ack], DeliveryTimeout: f.timeout}
	switch {
	case f.timeout < 0:
		return o, usage("--timeout is %s: it must not be negative", unit.Duration(f.timeout))
	case f.expected < -1:
		return o, usage("--expected-offset is %d: it must not be negative", f.expected)
	case f.keepShards, f.asExported:
		o.Partitioner = sdk.ByRecordShard
	case cmd.Flags().Changed("shard"):
		if err := checkShardFlag(true, f.shard); err != nil {
			return o, err
		}
		o.Shard = new(uint32(f.shard))
	}
	if f.compression == "zstd" {
		o.Compression = sdk.Zstd
	}
	if cmd.Flags().Changed("fence-token") {
		o.FenceToken = &f.token
	}
	return o, nil
}

func (f *appendFlags) decodeOptions(cmd *cobra.Command) (record.DecodeOptions, error) {
	o := record.DecodeOptions{
		Format: record.Format(f.format), Delimiter: record.Unescape(f.delimiter),
		KeySeparator: record.Unescape(f.keySeparator), KeyField: f.keyField, NeedShard: f.keepShards, Exported: f.asExported,
	}
	switch {
	case f.delimiter == "" && cmd.Flags().Changed("delimiter"):
		return o, usage(`--delimiter is empty: for a NUL byte write '\0', and to store the whole input as one record use --format raw`)
	case f.delimiter != "" && o.Format == record.Raw:
		return o, usage("--delimiter cannot be used with --format raw, which stores the whole input as one record")
	case f.keySeparator != "" && o.Format != record.Lines:
		return o, usage("--key-separator needs --format lines, not %s", f.format)
	case f.asExported && o.Format != record.NDJSON:
		return o, usage("--as-exported needs --format ndjson, not %s", f.format)
	case f.keepShards && o.Format != record.NDJSON:
		return o, usage("--keep-shards needs --format ndjson, not %s", f.format)
	}
	if cmd.Flags().Changed("key") {
		o.Key = []byte(f.key)
	}
	for _, h := range f.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok {
			return o, usage("--header %q has no value: write NAME=VALUE", h)
		}
		o.Headers = append(o.Headers, sdk.Header{Key: name, Value: []byte(value)})
	}
	switch {
	case f.delay < 0:
		return o, usage("--delay is %s: it must not be negative", unit.Duration(f.delay))
	case f.delay > 0:
		o.Headers = append(o.Headers, sdk.Delay(f.delay))
	case cmd.Flags().Changed("deliver-at"):
		if _, err := unit.ParseDuration(f.deliverAt); err == nil {
			return o, usage("--deliver-at %q is a duration, not a time: use --delay", f.deliverAt)
		}
		at, err := unit.ParseTime(f.deliverAt, time.Now())
		if err != nil {
			return o, usage("--deliver-at: %v", err)
		}
		o.Headers = append(o.Headers, sdk.DeliverAt(at))
	}
	return o, nil
}
