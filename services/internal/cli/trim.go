package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// clockTolerance is how far in the future the time of a trim may be.
const clockTolerance = time.Minute

func trimCommand() *cobra.Command {
	f := &shardSelection{}
	cmd := &cobra.Command{
		Use:   "trim [NAMESPACE/]STREAM OFFSET|TIME",
		Short: "Delete the records before an offset or a time",
		Long: `Delete the records that lie before an offset, or that were appended before a
time. "latest" deletes all records, and -N (after --) keeps the last N. The offsets of
the remaining records do not change. A trim cannot be undone.

A time and "latest" apply to all shards, unless --shard is set. If the stream has several
shards, an offset and -N need --shard or --all-shards. With --all-shards, an offset
applies to each shard, and empties the shards that end before it.

The command asks first for "latest" and "now", and if it would delete unfinished jobs or
records that a feed has not copied.

` + timesHelp,
		Example: `  varve trim logs/app 1200
  varve trim logs/app '7d ago'
  varve trim logs/app --shard 2 -- -1000`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			now := time.Now()
			before, err := unit.ParsePosition(args[1], now)
			switch {
			case err != nil:
				return usage("%w", err)
			case before.N > math.MaxInt64:
				return usage("%q is too large for an offset", args[1])
			case before.Kind == unit.AtTime && time.Until(before.Time) > clockTolerance:
				return usage("%q is in the future: to delete all records, write latest", args[1])
			}
			if err := f.load(cmd); err != nil {
				return err
			}
			everything := meansAllRecords(before, now)
			return f.apply(cmd, withNamespace(args[0]), func(ctx context.Context, c *sdk.Client, shards []sdk.Shard) (shardAction, error) {
				perShard := before.Kind == unit.AtOffset || before.Kind == unit.FromEnd && !everything
				if perShard && len(shards) > 1 && !f.all {
					return nil, usage("%s has %d shards, each with its own offsets: choose one with --shard, or add --all-shards", shards[0].Stream, len(shards))
				}
				action, err := planTrim(ctx, c, shards, before, everything)
				if err != nil {
					return nil, err
				}
				if everything {
					err = f.confirmEmptying(cmd, c, shards)
				}
				return action, err
			})
		},
	}
	f.flags(cmd, "trim")
	return asksFirst(cmd)
}

// meansAllRecords reports whether a position is the end of a shard, whatever the shard holds. An offset or a past time
// is not, although it may leave no record: a script that trims what it has processed must not fail when it has caught up.
func meansAllRecords(p unit.Position, now time.Time) bool {
	switch p.Kind {
	case unit.Latest:
		return true
	case unit.FromEnd:
		return p.N == 0
	case unit.AtTime:
		return !p.Time.Before(now)
	default:
		return false
	}
}

// confirmEmptying asks before a trim that leaves no record in the selected shards.
func (f *shardSelection) confirmEmptying(cmd *cobra.Command, c *sdk.Client, shards []sdk.Shard) error {
	if flagValue(cmd, "yes") == "true" {
		return nil
	}
	jobs := lostJobs(cmd.Context(), func(ctx context.Context, l *queueLoss) error { return l.addShards(ctx, c, shards) })
	return confirm(cmd, "this deletes all records of %s%s", f.describe(cmd, shards[0].Stream), jobs)
}

// planTrim finds the offset of every shard before any shard is trimmed.
func planTrim(ctx context.Context, c *sdk.Client, shards []sdk.Shard, before unit.Position, everything bool) (shardAction, error) {
	offsets := make([]uint64, len(shards))
	err := forEachShard(shards, func(i int, s sdk.Shard) error {
		if before.Kind == unit.AtOffset && len(shards) == 1 {
			offsets[i] = before.N
			return nil
		}
		tail, err := c.CheckTail(ctx, s)
		if err != nil {
			return err
		}
		shards[i].Incarnation = tail.Incarnation // The offset means nothing in a recreated stream.
		offsets[i], err = trimOffset(ctx, c, shards[i], tail, before)
		return err
	})
	if err != nil {
		return nil, err
	}
	if end := slices.Max(offsets); before.Kind == unit.AtOffset && end < before.N {
		return nil, fmt.Errorf("offset %d is out of range: the longest shard of %s ends at offset %d; to delete all records, write latest", before.N, shards[0].Stream, end)
	}
	return func(ctx context.Context, i int, s sdk.Shard) (shardResult, error) {
		t, err := c.Trim(ctx, s, offsets[i])
		if err == nil && everything { // Only a confirmed trim waits for the bucket, and only the first one can name losses.
			t, err = c.Trim(sdk.Confirmed(ctx), s, offsets[i])
		}
		return shardResult{
			text:   fmt.Sprintf("%s, first offset %d, next offset %d", unit.Count(t.Next-t.Start, "record"), t.Start, t.Next),
			fields: map[string]uint64{"start": t.Start, "tail": t.Next},
		}, err
	}, nil
}

// trimOffset returns the offset of a position in a shard, which is at most the given tail.
func trimOffset(ctx context.Context, c *sdk.Client, s sdk.Shard, tail sdk.Tail, p unit.Position) (uint64, error) {
	switch p.Kind {
	case unit.Earliest:
		return tail.Start, nil
	case unit.AtOffset:
		return min(p.N, tail.Next), nil
	case unit.FromEnd: // Only the server can count records across gaps.
		at, err := c.Seek(ctx, s, sdk.FromLast(p.N))
		return min(at.Offset, tail.Next-min(p.N, tail.Next)), err
	case unit.AtTime:
		at, err := c.Seek(ctx, s, sdk.FromTime(p.Time))
		return min(at.Offset, tail.Next), err
	}
	return tail.Next, nil
}

func fenceCommand() *cobra.Command {
	f := &shardSelection{includeAdded: true}
	var strict, remove bool
	cmd := &cobra.Command{
		Use:   "fence [NAMESPACE/]STREAM [TOKEN]",
		Short: "Set or remove the fence token of a stream",
		Long: `Set the fence token of a stream. From then on, the stream refuses appends that carry a
different token ("varve append --fence-token"), which shuts out a previous writer.
Appends without a token are still accepted, unless --strict is set.

The command acts on all shards unless --shard is set. Shards that are added later get the
fence of shard 0. Each shard is fenced separately, so repeat the command after a failure.`,
		Example: `  varve fence shop/orders writer-2 --strict
  varve fence shop/orders --clear`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			token := ""
			if len(args) == 2 {
				token = args[1]
			}
			if err := f.load(cmd, [2]string{"clear", "strict"}); err != nil {
				return err
			}
			if remove == (token != "") {
				return usage("give either a token to set the fence, or --clear to remove it")
			}
			return f.apply(cmd, withNamespace(args[0]), func(_ context.Context, c *sdk.Client, _ []sdk.Shard) (shardAction, error) {
				return func(ctx context.Context, _ int, s sdk.Shard) (shardResult, error) {
					tail, err := c.Fence(ctx, s, token, strict)
					what := "set"
					if remove {
						what = "removed"
					}
					return shardResult{fmt.Sprintf("fence %s, next offset %d", what, tail), map[string]uint64{"tail": tail}}, err
				}, nil
			})
		},
	}
	f.flags(cmd, "fence")
	cmd.Flags().BoolVar(&strict, "strict", false, "also refuse appends that carry no token")
	cmd.Flags().BoolVar(&remove, "clear", false, "remove the fence token")
	return cmd
}

// shardSelection holds the flags of a command that changes one shard or all shards of a stream.
type shardSelection struct {
	remote
	shard uint32
	all   bool
	// includeAdded also changes the shards that the stream gains while the command runs.
	includeAdded bool
}

// shardResult is the output for one shard, as text and as JSON.
type shardResult struct {
	text   string
	fields map[string]uint64
}

// shardAction changes the selected shard with the index i.
type shardAction func(ctx context.Context, i int, s sdk.Shard) (shardResult, error)

// shardPlan prepares the change of the selected shards.
type shardPlan func(ctx context.Context, c *sdk.Client, shards []sdk.Shard) (shardAction, error)

func (f *shardSelection) flags(cmd *cobra.Command, verb string) {
	f.bindCall(cmd)
	cmd.Flags().Uint32Var(&f.shard, "shard", 0, verb+" only this shard")
	cmd.Flags().BoolVar(&f.all, "all-shards", false, verb+" every shard of the stream")
}

// load reads the environment. A variable that selects a shard is refused: to follow it would leave out the other
// shards, and to ignore it would change them.
func (f *shardSelection) load(cmd *cobra.Command, exclusive ...[2]string) error {
	chosen := cmd.Flags().Changed("shard")
	if err := loadExclusive(cmd, append(exclusive, [2]string{"shard", "all-shards"})...); err != nil {
		return err
	}
	if f.isOne(cmd) && !chosen {
		return usage("VARVE_SHARD selects shard %d: give --shard or --all-shards on the command line", f.shard)
	}
	return nil
}

// isOne reports whether the flags select a single shard.
func (f *shardSelection) isOne(cmd *cobra.Command) bool {
	return !f.all && cmd.Flags().Changed("shard")
}

func (f *shardSelection) describe(cmd *cobra.Command, stream string) string {
	if f.isOne(cmd) {
		return fmt.Sprintf("shard %d of %s", f.shard, stream)
	}
	return stream
}

// apply changes the selected shards at the same time, and prints a line for each that succeeded.
func (f *shardSelection) apply(cmd *cobra.Command, stream string, plan shardPlan) error {
	err := f.calls(cmd, func(c *sdk.Client) error {
		ctx, cancel := f.bounded(cmd.Context())
		defer cancel()
		shards, err := f.selected(ctx, cmd, c, stream)
		if err != nil {
			return err
		}
		action, err := plan(ctx, c, shards)
		if err != nil {
			return err
		}
		for done := 0; done < len(shards); {
			if err := f.change(cmd, shards[done:], action); err != nil {
				return err
			}
			if !f.includeAdded {
				return nil
			}
			done = len(shards)
			if shards, err = f.selected(ctx, cmd, c, stream); err != nil {
				return err
			}
		}
		return nil
	})
	if signal := signalOf(cmd.Context()); signal != nil && err != nil {
		return interruptedBy(signal, "a shard that is not listed above may or may not have been changed")
	}
	return err
}

// change applies an action to shards. After a confirmation, it repeats the action on those for which the server asked.
func (f *shardSelection) change(cmd *cobra.Command, shards []sdk.Shard, action shardAction) error {
	changed := make([]bool, len(shards))
	err := f.asking(cmd, func(ctx context.Context) error {
		results := make([]*shardResult, len(shards))
		err := forEachShard(shards, func(i int, s sdk.Shard) error {
			if changed[i] {
				return nil
			}
			result, err := action(ctx, i, s)
			if err == nil {
				results[i], changed[i] = &result, true
			}
			return err
		})
		for i, result := range results {
			if result != nil {
				err = errors.Join(err, f.printResult(cmd, shards[i], result))
			}
		}
		return err
	})
	if errors.Is(err, errDeclined) && slices.Contains(changed, true) {
		return errors.New("only the shards that are listed above were changed")
	}
	return err
}

func (f *shardSelection) selected(ctx context.Context, cmd *cobra.Command, c *sdk.Client, stream string) ([]sdk.Shard, error) {
	if f.isOne(cmd) {
		return []sdk.Shard{{Stream: stream, Number: f.shard}}, nil
	}
	return shardsOf(ctx, c, stream)
}

func (f *shardSelection) printResult(cmd *cobra.Command, s sdk.Shard, result *shardResult) error {
	if f.json {
		result.fields["shard"] = uint64(s.Number)
		return printJSON(cmd.OutOrStdout(), result.fields)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", escape(s.String()), result.text)
	return err
}

// forEachShard calls do for all shards at the same time, so that one offline shard does not use
// up the timeout of the others.
func forEachShard(shards []sdk.Shard, do func(i int, s sdk.Shard) error) error {
	errs := make([]error, len(shards))
	var calls sync.WaitGroup
	for i, s := range shards {
		calls.Go(func() { errs[i] = do(i, s) })
	}
	calls.Wait()
	return errors.Join(errs...)
}
