package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/record"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// shownOfValue is how many bytes of a value a line of "queue dead list" shows.
const shownOfValue = 200

func queueDead() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead",
		Short: "List, redrive and discard a queue's dead letters",
		Long: `A dead letter is a copy of a record that a worker rejected or that had no attempts left. It is
kept until it is redriven or discarded, or until its queue or its stream is deleted.`,
		Example: `  varve queue dead list jobs --group workers
  varve queue dead redrive jobs --group workers`,
		RunE: needVerb,
	}
	cmd.AddCommand(
		deadList(),
		deadResolve("redrive", "redriven", "Return dead letters to their queue, with all attempts", (*sdk.Queue).Redrive, (*sdk.Queue).RedriveAll),
		deadResolve("discard", "discarded", "Delete dead letters", (*sdk.Queue).Discard, (*sdk.Queue).DiscardAll),
	)
	return cmd
}

func deadList() *cobra.Command {
	f := &queueFlags{lists: true}
	var from uint64
	var limit uint
	cmd := &cobra.Command{
		Use:   "list [NAMESPACE/]STREAM --group GROUP",
		Short: "List dead letters, oldest first",
		Long: `List dead letters, oldest first. A line shows the letter's id, the record's place in the stream,
the attempts, the last reason and the beginning of the value. With --json, each line has the whole
record, as "varve read --format ndjson" prints it.`,
		Example: `  varve queue dead list jobs --group workers
  varve queue dead list jobs --group workers --from 17 --limit 1 --json`,
		Args: cobra.RangeArgs(1, 2),
	}
	cmd.Flags().Uint64Var(&from, "from", 0, "lowest id to list")
	cmd.Flags().UintVarP(&limit, "limit", "n", 0, "list at most this many; 0 lists all")
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, _ []string) error {
		ctx, timeout, cancel := f.listing(ctx)
		defer cancel()
		out, count := bufio.NewWriter(cmd.OutOrStdout()), uint(0)
		for letter, err := range paged(timeout, q.DeadLettersFrom(ctx, from)) {
			if err == nil && count == 0 && !f.json {
				printHeading(cmd, out, "ID SHARD    OFFSET    ATTEMPTS    TIME                  REASON AND VALUE")
			}
			if err == nil {
				err = f.printLetter(out, &letter)
			}
			if count++; err != nil || count == limit {
				return cmp.Or(err, out.Flush())
			}
		}
		if count == 0 && !f.json {
			printLine(cmd.ErrOrStderr(), "varve: no dead letters")
		}
		return out.Flush()
	})
}

func (f *queueFlags) printLetter(w io.Writer, l *sdk.DeadLetter) error {
	if l.Stack != "" { // The stacks of other languages are a part of the reason too.
		l.Reason += "\n" + l.Stack
	}
	if !f.json {
		value := strconv.Quote(string(l.Value[:min(len(l.Value), shownOfValue)]))
		if len(l.Value) > shownOfValue {
			value += "..."
		} else if l.Omitted {
			value = "(the record was too large to copy, and has been trimmed)"
		}
		_, err := fmt.Fprintf(w, "%d  shard %d  offset %d  %s  %s  %s  %s\n",
			l.ID, l.Shard, l.Offset, unit.Count(l.Attempts, "attempt"), l.DeadTime.Format(time.RFC3339), strconv.Quote(l.Reason), value)
		return err
	}
	whole, err := (&record.Encoder{Format: record.NDJSON}).Append(nil, "", &l.Record)
	if err != nil {
		return err
	}
	return printJSON(w, struct {
		ID       uint64          `json:"id"`
		Attempts int             `json:"attempts"`
		Reason   string          `json:"reason"`
		DeadTime time.Time       `json:"deadTime"`
		Omitted  bool            `json:"omitted,omitempty"`
		Record   json.RawMessage `json:"record"`
	}{l.ID, l.Attempts, l.Reason, l.DeadTime, l.Omitted, whole})
}

// checkSelection keeps a list of ids that happens to be empty from selecting all dead letters for their destruction.
func (f *queueFlags) checkSelection(ids []string) error {
	if f.all && len(ids) > 0 {
		return usage("give either the ids of dead letters or --all")
	}
	if !f.all && len(ids) == 0 && f.question != "" {
		return usage("no dead letter is named: give ids from \"varve queue dead list\", or --all")
	}
	return nil
}

func deadResolve(verb, done, short string, some func(*sdk.Queue, context.Context, ...uint64) (int, error), all func(*sdk.Queue, context.Context) (int, error)) *cobra.Command {
	f := &queueFlags{takesIDs: true}
	selection := "Without ids, the command takes all of the queue's dead letters."
	if verb == "discard" {
		selection = "Give their ids, or --all."
		f.question = "this discards all dead letters of queue %s of %s"
	}
	cmd := &cobra.Command{
		Use:   verb + " [NAMESPACE/]STREAM [ID...] --group GROUP",
		Short: short,
		Long: short + ".\n" + selection + `
If an id does not exist, nothing changes. Other groups of the stream are not affected.`,
		Example:     fmt.Sprintf("  varve queue dead %s jobs --all --group workers\n  varve queue dead %[1]s jobs 3 17 --group workers", verb),
		Args:        cobra.MinimumNArgs(1),
		Annotations: ifInterrupted("some dead letters may have been " + done),
	}
	cmd.Flags().BoolVar(&f.all, "all", false, "take all of the queue's dead letters")
	return f.onQueue(cmd, func(ctx context.Context, q *sdk.Queue, args []string) (err error) {
		ids := make([]uint64, len(args)-1)
		for i, arg := range args[1:] {
			if ids[i], err = strconv.ParseUint(arg, 10, 64); err != nil {
				return usage("%q is not the id of a dead letter (%v): \"varve queue dead list\" shows the ids", arg, errors.Unwrap(err))
			}
		}
		var n int
		if len(ids) > 0 {
			n, err = some(q, ctx, ids...)
		} else {
			n, err = all(q, ctx)
		}
		if err != nil {
			return err
		}
		return f.result(cmd, map[string]any{done: n}, unit.Count(n, "dead letter"), done)
	})
}
