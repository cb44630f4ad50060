package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/recovery/backup"
)

func clusterRepair(r *remote) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "repair [--yes]",
		Short: "Give up what is lost in the damaged objects that the status shows",
		Long: `Give up what is lost in the damaged objects that "varve cluster status" shows, and nothing else.
If you can put the objects back, do that instead. Brokers repair by themselves whatever they can
derive from other objects.

Each damaged shard is repaired as by "varve stream repair". A snapshot that has lost a part is
deleted, and so is a pack whose remaining content cannot be read. If the newest snapshot had
failed its verification, a new one is taken. Without --yes, the command only shows what it would
do. --timeout applies to each item, and --json prints one line for each.`,
		Example:     "  varve cluster repair\n  varve cluster repair --yes",
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("some damage was not repaired; run the command again"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error { return repairCluster(cmd, r, c, yes) })
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "apply the repairs, and give up the lost data permanently")
	return cmd
}

// repairCluster repairs each item. One that fails does not stop the others.
func repairCluster(cmd *cobra.Command, r *remote, c *sdk.Client, yes bool) error {
	ctx, cancel := r.bounded(cmd.Context())
	defer cancel()
	found, err := c.DescribeBucket(ctx)
	if err != nil {
		return err
	}
	state, err := c.ClusterHealth(ctx)
	if err != nil {
		return err
	}
	if len(found.GetDamage()) == 0 {
		printLine(cmd.ErrOrStderr(), "no damage is known; \"varve backup verify --deep\" reads the whole bucket")
	}
	err = repairItems(found.GetDamage(), func(d *sdk.Damage) (*sdk.Repaired, error) {
		ctx, cancel := r.bounded(cmd.Context())
		defer cancel()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return c.RepairDamage(ctx, d, !yes)
	}, func(d *sdk.Damage, done *sdk.Repaired) error { return printRepairedItem(cmd, r, d, done, yes) })
	if cmd.Context().Err() != nil {
		return context.Cause(cmd.Context())
	}
	if found.GetMore() {
		return errors.Join(err, errors.New("there is more damage: run the command again after these repairs"))
	}
	if err != nil || !yes || state.GetBackup().GetFailure() == "" {
		return err
	}
	s, err := c.CreateSnapshot(cmd.Context())
	if err == nil {
		s, err = backup.AwaitSnapshot(cmd.Context(), c, s)
	}
	if err == nil {
		printLine(cmd.ErrOrStderr(), "took snapshot %s; earlier snapshots may still need the lost objects", s.GetId())
	}
	return err
}

// repairsAtOnce is small, because a broker gives each repair a cache of its own.
const repairsAtOnce = 4

// repairItems repairs several shards at once, and reports them in order. An object is given up only after the
// items before it have ended, because their repairs may read it.
func repairItems(items []*sdk.Damage, repair func(*sdk.Damage) (*sdk.Repaired, error), report func(*sdk.Damage, *sdk.Repaired) error) (err error) {
	for len(items) > 0 {
		n := 1
		for n < min(len(items), repairsAtOnce) && items[0].GetShard() != nil && items[n].GetShard() != nil {
			n++
		}
		done, failed := make([]*sdk.Repaired, n), make([]error, n)
		var repairs sync.WaitGroup
		for i, d := range items[:n] {
			repairs.Go(func() { done[i], failed[i] = repair(d) })
		}
		repairs.Wait()
		for i, d := range items[:n] {
			if failed[i] != nil && n > 1 { // Another repair may have caused its packs to be rewritten.
				done[i], failed[i] = repair(d)
			}
			if failed[i] == nil {
				failed[i] = report(d, done[i])
			}
		}
		items, err = items[n:], errors.Join(err, errors.Join(failed...))
	}
	return err
}

func printRepairedItem(cmd *cobra.Command, r *remote, d *sdk.Damage, done *sdk.Repaired, yes bool) (err error) {
	switch {
	case r.json:
		damage, damageErr := protojson.Marshal(d)
		repair, repairErr := protojson.Marshal(done)
		return errors.Join(damageErr, repairErr, printJSON(cmd.OutOrStdout(), map[string]json.RawMessage{"damage": damage, "repair": repair}))
	case done != nil:
		_, err = io.WriteString(cmd.OutOrStdout(), describeRepair(d.GetShard().GetStream(), done))
	case yes:
		printLine(cmd.OutOrStdout(), "gave up %s", d.GetObject())
	default:
		printLine(cmd.OutOrStdout(), "would delete %s: %s", d.GetObject(), d.GetDescription())
	}
	return err
}

func clusterConfirmSettings(r *remote) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "confirm-settings",
		Short: "Let records expire again after a restore with uncertain settings",
		Long: `Confirm that the retention of all streams and namespaces is what you want.

If a bucket cannot prove that it has the newest settings, a restore suspends retention, TTLs and
compaction, because an old limit could delete records that you had decided to keep. So does
"varve cluster member alone". Check the settings with "varve stream describe" and
"varve namespace describe", correct them, and then run this command.`,
		Example: "  varve cluster confirm-settings --yes",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := confirm(cmd, "the records beyond each stream's retention will be deleted, so check the settings first"); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				if err := c.ConfirmSettings(cmd.Context()); err != nil {
					return err
				}
				printLine(cmd.ErrOrStderr(), "the settings are confirmed; records expire again")
				return nil
			})
		},
	}
	return asksFirst(cmd)
}

// warnUnsaved warns if a change of settings has not reached the bucket.
func warnUnsaved(cmd *cobra.Command, unsaved bool) {
	if unsaved {
		warnf(cmd.ErrOrStderr(), "the change applies, but has not reached the bucket yet: until it does, a restore would use the earlier settings")
	}
}
