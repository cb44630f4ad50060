package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
)

func featureFinalize(r *remote) *cobra.Command {
	var all, force bool
	cmd := &cobra.Command{
		Use:   "finalize --all | NAME",
		Short: "Turn features on permanently",
		Long: `Turn on all features, or one. This cannot be undone: a release that lacks a finalized feature
can no longer start in this cluster.

Every running broker must support the feature. The release of a broker that is down is unknown,
so --all is refused while a broker is down that holds replicas or is a catalog member.

The server then takes a snapshot, which records the features in the bucket for a restore. If that
does not succeed, the features are still finalized, and the command says what to do.`,
		Example:     "  varve feature finalize --all",
		Args:        cobra.MaximumNArgs(1),
		Annotations: ifInterrupted("some features may not be finalized; run the command again"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				if all == (len(args) == 1) {
					return usage("%[1]s: give either --all or the name of a feature; see %[1]s --help", cmd.CommandPath())
				}
				features, err := c.Features(cmd.Context())
				if err != nil {
					return err
				}
				names := args
				if all {
					if names, err = finalizable(cmd.Context(), c, features, force); err != nil {
						return err
					}
					warnOfOlderBrokers(cmd.ErrOrStderr(), features)
				}
				return finalize(cmd, r, c, names, features)
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "finalize every feature that the brokers have")
	cmd.Flags().BoolVar(&force, "force", false, "with --all: finalize although brokers are down; they can return only with a release that has the features")
	return cmd
}

// finalizable returns the names of all features, or says which brokers are in the way.
func finalizable(ctx context.Context, c *sdk.Client, features []*sdk.Feature, force bool) (names []string, err error) {
	if len(features) == 0 {
		return nil, errors.New("no broker has a feature to finalize: upgrade the brokers first")
	}
	var absent []string
	for _, f := range features {
		if lacking := f.GetLacking(); len(lacking) > 0 {
			return nil, fmt.Errorf("nothing was finalized: feature %s is missing on %s; upgrade every broker first", f.GetName(), strings.Join(lacking, ", "))
		}
		names, absent = append(names, f.GetName()), append(absent, f.GetAbsent()...)
	}
	if force || len(absent) == 0 {
		return names, nil
	}
	needed, err := neededBrokers(ctx, c)
	if err != nil {
		return nil, err
	}
	if down := distinct(slices.DeleteFunc(absent, func(id string) bool { return !slices.Contains(needed, id) })); len(down) > 0 {
		return nil, fmt.Errorf("nothing was finalized: these brokers are down, and could not return if they have an older release: %s; "+
			"start them with the new release and try again, or add --force to finalize without them", strings.Join(down, ", "))
	}
	return names, nil
}

// warnOfOlderBrokers names the features of this program that no broker has. The operator may have installed
// a release and forgotten to restart the brokers.
func warnOfOlderBrokers(w io.Writer, features []*sdk.Feature) {
	missing := catalog.KnownFeatures()
	for _, f := range features {
		delete(missing, f.GetName())
	}
	if len(missing) == 0 {
		return
	}
	warnf(w, "the brokers run an older release than this command, so these features stay off: %s; upgrade every broker, and finalize again",
		strings.Join(slices.Sorted(maps.Keys(missing)), ", "))
}

// neededBrokers lists the members of the catalog, and the brokers that are down and hold shards.
func neededBrokers(ctx context.Context, c *sdk.Client) ([]string, error) {
	status, err := c.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	members, err := c.CatalogMembers(ctx)
	if err != nil {
		return nil, err
	}
	needed := status.GetMissing()
	for _, m := range members.GetMembers() {
		needed = append(needed, m.GetName())
	}
	return needed, nil
}

// finalize finalizes the named features, and warns of the brokers that were down. Repeating it
// after a failure finalizes the rest.
func finalize(cmd *cobra.Command, r *remote, c *sdk.Client, names []string, before []*sdk.Feature) (err error) {
	var absent []string
	defer func() {
		if len(absent) > 0 {
			_, warnErr := fmt.Fprintf(cmd.ErrOrStderr(), "varve: these brokers are down, and can return only with a release that has the finalized features: %s\n", strings.Join(distinct(absent), ", "))
			err = errors.Join(err, warnErr)
		}
	}()
	wasFinalized := func(name string) bool {
		return slices.ContainsFunc(before, func(f *sdk.Feature) bool { return f.GetName() == name && f.GetFinalized() })
	}
	last := "" // The last feature that is not finalized yet. Its snapshot records all of them.
	for _, name := range names {
		if !wasFinalized(name) {
			last = name
		}
	}
	for _, name := range names {
		snapshot, err := c.Finalize(cmd.Context(), &sdk.Finalization{Feature: name, SkipSnapshot: name != last})
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(before, func(f *sdk.Feature) bool { return f.GetName() == name }); i >= 0 {
			absent = append(absent, before[i].GetAbsent()...)
		}
		err = r.print(cmd, &sdk.Feature{Name: name, Finalized: true}, func(w io.Writer) {
			switch {
			case !wasFinalized(name) || len(names) == 1:
				printLine(w, "finalized %s: releases without it can no longer start in this cluster", name)
			case last == "" && name == names[0]:
				printLine(w, "all features were finalized already")
			}
		})
		if err != nil {
			return err
		}
		if name == last {
			reportFeatureSnapshot(cmd.ErrOrStderr(), snapshot)
		}
	}
	return nil
}

// reportFeatureSnapshot says whether the bucket records the finalization. The snapshot may be nil.
func reportFeatureSnapshot(w io.Writer, s *sdk.Snapshot) {
	const unrecorded = "the bucket does not record the finalized features yet, so a restore would miss them"
	switch catalog.SnapshotState(s.GetState()) {
	case catalog.SnapshotKept:
		printLine(w, "varve: snapshot %s records the finalized features in the bucket", s.GetId())
	case catalog.SnapshotTaking:
		warnf(w, `%s: snapshot %s is still being taken; if "varve snapshot list" does not come to show it as kept, run "varve snapshot create"`, unrecorded, s.GetId())
	default:
		warnf(w, `%s: run "varve snapshot create"`, unrecorded)
	}
}

// distinct sorts names and removes duplicates.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
