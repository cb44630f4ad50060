package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/unit"
)

func streamRepair(r *remote) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "repair [NAMESPACE/]STREAM [--yes]",
		Short: "Repair a stream after its objects were deleted from the bucket",
		Long: `Repair a stream after its objects were deleted from the bucket, for example by a lifecycle
rule. If you can restore the objects, do that instead.

The repair gives up the oldest records of each shard whose objects the store reports as not
found, and rebuilds missing manifests. Offsets do not change. Without --yes, the command only
shows what it would do. --timeout applies to each shard, and --json prints one line per shard.`,
		Example: `  varve stream repair logs/app
  varve stream repair logs/app --yes`,
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("some shards were not checked or repaired; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.calls(cmd, func(c *sdk.Client) error { return repairStream(cmd, r, c, qualifyStream(args[0]), yes) })
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the repair, and give up the missing records permanently")
	return reportInterruption(cmd)
}

// repairStream repairs each shard in turn. A shard that fails does not stop the others.
func repairStream(cmd *cobra.Command, r *remote, c *sdk.Client, name string, yes bool) error {
	ctx, cancel := r.bounded(cmd.Context())
	stream, err := c.GetStream(ctx, name)
	cancel()
	if err != nil {
		return err
	}
	var failed []error
	for n := range max(stream.GetShards(), 1) {
		ctx, cancel := r.bounded(cmd.Context())
		done, err := c.RepairShard(ctx, sdk.Shard{Stream: name, Incarnation: stream.GetIncarnation(), Number: n}, !yes)
		cancel()
		if err == nil {
			err = r.print(cmd, done, func(w io.Writer) { _, _ = io.WriteString(w, describeRepair(name, done)) })
		}
		if failed = append(failed, err); cmd.Context().Err() != nil {
			return context.Cause(cmd.Context())
		}
	}
	return errors.Join(failed...)
}

func describeRepair(stream string, r *sdk.Repaired) string {
	giveUp, rebuild, lose := "would give up", "would rebuild", "would lose"
	if r.GetApplied() {
		giveUp, rebuild, lose = "gave up", "rebuilt", "lost"
	}
	text := ""
	say := func(format string, args ...any) {
		text += fmt.Sprintf("%s shard %d: ", escape(stream), r.GetShard()) + fmt.Sprintf(format, args...) + "\n"
	}
	if lost := r.GetGivenUp(); lost != nil {
		say("%s %s, whose objects are missing", giveUp, describeOffsets(lost))
	}
	if r.GetManifestRebuilt() {
		say("%s the manifest from the objects that are left", rebuild)
	}
	if r.GetStateLost() {
		say("%s the latest fence token, producer sequences, group positions and trims", lose)
	}
	changes := text != ""
	for _, gap := range r.GetGaps() {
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
