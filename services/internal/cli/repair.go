package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func streamRepair(r *remote) *cobra.Command {
	var yes, deep bool
	cmd := &cobra.Command{
		Use:   "repair [NAMESPACE/]STREAM [--yes]",
		Short: "Repair a stream whose objects in the bucket are missing or damaged",
		Long: `Repair a stream whose objects in the bucket are missing or damaged, for example after a lifecycle
rule has deleted them. If you can restore the objects, do that instead.

The repair looks for the records in all other objects, gives up those that none has, and rebuilds
lost manifests. Offsets do not change: readers skip those that were given up.

Without --yes, the command only shows what it would do. --timeout applies to each shard, and
--json prints one line per shard.`,
		Example: `  varve stream repair logs/app
  varve stream repair logs/app --yes`,
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("some shards were not checked or repaired; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := sdk.RepairOptions{DryRun: !yes, GiveUpGaps: true, Deep: deep}
			return r.calls(cmd, func(c *sdk.Client) error { return repairStream(cmd, r, c, qualifyStream(args[0]), o) })
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the repair, and give up the missing records permanently")
	cmd.Flags().BoolVar(&deep, "deep", false, "read every record also of shards that are larger than 64 MiB")
	return reportInterruption(cmd)
}

// parallelRepairs is how many shards of a stream are repaired at once.
const parallelRepairs = 16

// repairStream repairs all shards, and reports them in order. A shard that fails does not stop the others.
func repairStream(cmd *cobra.Command, r *remote, c *sdk.Client, name string, o sdk.RepairOptions) error {
	ctx, cancel := r.bounded(cmd.Context())
	stream, err := operatedStream(ctx, c, name)
	cancel()
	if err != nil {
		return err
	}
	var failed []error
	shards := max(stream.GetShards(), 1)
	for first := uint32(0); first < shards; first += parallelRepairs {
		count := min(parallelRepairs, shards-first)
		done, errs := make([]*sdk.Repaired, count), make([]error, count)
		shared := remote{wait: r.wait * time.Duration(count)} // The repairs share the link to the bucket.
		var repairs sync.WaitGroup
		for i := range count {
			repairs.Go(func() {
				ctx, cancel := shared.bounded(cmd.Context())
				defer cancel()
				done[i], errs[i] = c.RepairShardWith(ctx, sdk.Shard{Stream: name, Incarnation: stream.GetIncarnation(), Number: first + i}, o)
			})
		}
		repairs.Wait()
		for i := range count {
			if errs[i] == nil {
				errs[i] = r.print(cmd, done[i], func(w io.Writer) { _, _ = io.WriteString(w, describeRepair(name, done[i])) })
			}
		}
		if failed = append(failed, errs...); cmd.Context().Err() != nil {
			return context.Cause(cmd.Context())
		}
	}
	return errors.Join(failed...)
}

func describeRepair(stream string, r *sdk.Repaired) string {
	giveUp, rebuild, lose, save := "would give up", "would rebuild", "would lose", "would save"
	if r.GetApplied() {
		giveUp, rebuild, lose, save = "gave up", "rebuilt", "lost", "saved"
	}
	text := ""
	say := func(format string, args ...any) {
		text += fmt.Sprintf("%s shard %d: ", escape(stream), r.GetShard()) + fmt.Sprintf(format, args...) + "\n"
	}
	lost, gaps := []*varvev1.OffsetRange{r.GetGivenUp()}, r.GetGaps()
	if r.GetGapsGivenUp() {
		lost, gaps = append(lost, gaps...), nil
	}
	for _, offsets := range lost {
		if offsets != nil {
			say("%s %s, whose objects are missing or damaged", giveUp, describeOffsets(offsets))
		}
	}
	if n := r.GetRewritten(); n > 0 {
		say("%s %s of damaged objects", save, unit.Count(n, "record"))
	}
	if r.GetManifestRebuilt() {
		say("%s the manifest from the objects that are left", rebuild)
	}
	if r.GetStateLost() {
		say("%s the latest fence token, producer sequences, group positions, trims and outcomes of transactions; "+
			"aborted records may become visible, and committed ones may be aborted", lose)
	}
	changes := text != ""
	for _, gap := range gaps {
		say("cannot read %s, whose objects are missing; older records are intact, so the gap stays; to give up the older records too, run: varve trim %s %d --shard %d",
			describeOffsets(gap), escape(stream), gap.GetNext(), r.GetShard())
	}
	switch {
	case text == "":
		say("nothing is missing")
	case r.GetApplied():
		say("repaired: first offset %d, next offset %d", r.GetStartOffset(), r.GetNextOffset())
	case changes:
		say("nothing was changed; add --yes to repair it")
	}
	return text
}

func describeOffsets(r *varvev1.OffsetRange) string {
	return fmt.Sprintf("%s (first offset %d, next offset %d)", unit.Count(r.GetNext()-r.GetFirst(), "record"), r.GetFirst(), r.GetNext())
}
