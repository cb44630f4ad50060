package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func clusterCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show the cluster's health, drain brokers and change catalog members",
		Example: `  varve cluster status
  varve cluster drain b2`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(clusterStatus(r), clusterBrokers(r), clusterCost(r), clusterDrain(r), clusterInherit(r), clusterConfirmSettings(r), clusterRepair(r), memberCommand(r))
	cmd.AddCommand(clusterTakeBack(), clusterJobs(r))
	return reportInterruption(cmd)
}

func clusterInherit(r *remote) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inherit",
		Short: "Allow a restored cluster to delete the objects of the original cluster",
		Long: `Confirm that the cluster from which this one was restored is permanently shut down.

Until you do, this cluster deletes no object that the original cluster wrote, even after a
trim or when retention expires, because readers of the original cluster may still need it.
Packs hold many streams each, so the records of a deleted stream also stay in the original
cluster's packs until then, even with --purge.

This also deletes what "restore --snapshot" has discarded, unless a snapshot keeps it: later
records, and the discarded streams in "varve left-out list". Reserved streams stay.`,
		Example: "  varve cluster inherit --yes",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := confirm(cmd, "unless the original cluster is permanently shut down, its readers may lose records"); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				if err := c.Inherit(cmd.Context()); err != nil {
					return err
				}
				printLine(cmd.ErrOrStderr(), "this cluster may now delete the objects of the original cluster")
				return nil
			})
		},
	}
	return asksFirst(cmd)
}

func describeMissing(w io.Writer, missing []*varvev1.MissingCopy) {
	for _, m := range missing {
		printLine(w, "\tmissing: %s storage %s: %s", m.GetMember().GetBroker(), m.GetMember().GetStorage(), m.GetReason())
	}
}

func clusterBrokers(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:   "brokers",
		Short: "List the brokers with their numbers of leaders and replicas",
		Example: `  varve cluster brokers
  varve cluster brokers --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				list, err := c.Brokers(cmd.Context())
				if err != nil {
					return err
				}
				p := colors(cmd.OutOrStdout())
				return printMessages(cmd, r, "BROKER", list, func(w io.Writer, b *sdk.Broker) { printLine(w, "%s", describeBroker(p, b)) })
			})
		},
	}
}

// describeBroker describes a broker on one line.
func describeBroker(p palette, b *sdk.Broker) styled {
	shards := fmt.Sprintf("leads %s, holds %s", unit.Count(b.GetLeads(), "shard"), unit.Count(b.GetHolds(), "replica"))
	if !b.GetRegistered() {
		return styled(p.red(escape(b.GetId())+" is down: its lease has expired") + "; " + shards)
	}
	text := fmt.Sprintf("%s at %s, %s", b.GetId(), strings.Join(b.GetAddresses(), " "), shards)
	if b.GetZone() != "" {
		text += ", zone " + b.GetZone()
	}
	if b.GetVersion() != "" {
		text += ", version " + b.GetVersion()
	}
	if b.GetController() {
		text += ", controller"
	}
	text = escape(text)
	if b.GetDraining() {
		text += ", " + p.yellow("draining")
	}
	if d := b.GetDemotion(); d != nil {
		why := fmt.Sprintf("demoted: %s %s", d.GetPart(), d.GetState())
		if d.GetDetail() != "" {
			why += " (" + d.GetDetail() + ")"
		}
		text += ", " + p.yellow(escape(why))
	}
	return styled(text)
}

// describeCatalog says how many members the catalog has, and how many of them may fail.
func describeCatalog(p palette, c *sdk.CatalogMembers) styled {
	n := len(c.GetMembers())
	if n == 1 {
		return styled("1 member, on " + escape(c.GetMembers()[0].GetName()))
	}
	if c.GetSpare() == 0 {
		return styled(p.yellow(unit.Count(n, "member") + ", cannot tolerate a failure"))
	}
	return styled(unit.Count(n, "member") + ", tolerates " + unit.Count(c.GetSpare(), "failure"))
}

// unhealthyMembers describes each catalog member that has a problem.
func unhealthyMembers(c *sdk.CatalogMembers) (list []string) {
	for _, m := range c.GetMembers() {
		if m.GetTrouble() != "" {
			list = append(list, describeMember(m))
		}
	}
	return list
}

// describeMember describes a catalog member on one line.
func describeMember(m *sdk.CatalogMember) string {
	text := cmp.Or(m.GetName(), "a new member")
	if m.GetPeer() != "" {
		text += " at " + m.GetPeer()
	}
	switch {
	case m.GetTrouble() != "":
		text += " " + m.GetTrouble()
	case m.GetBytes() > 0:
		text += ", " + unit.RoundSize(m.GetBytes())
	}
	if m.GetLeader() {
		text += ", leader"
	}
	if m.GetJoining() {
		text += ", joining (does not vote yet)"
	}
	return text
}
