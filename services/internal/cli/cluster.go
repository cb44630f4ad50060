package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func clusterCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{Use: "cluster", Short: "Show how the cluster is, drain brokers, change the catalog's members", RunE: needVerb}
	r.bindCall(cmd)
	cmd.AddCommand(clusterStatus(r), clusterBrokers(r), clusterDrain(r), clusterInherit(r), memberCommand(r))
	return cmd
}

func clusterInherit(r *remote) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "inherit --yes", Short: "Say that the cluster from which this one was restored is gone for good",
		Long: `Say that the cluster from which this one was restored is gone for good.

Until then nothing is removed of what that one wrote, also where retention or a trim lets
go of it: should it still run, its readers may need it.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				return usage("readers of the old cluster, should it still run, may lose what they read: say --yes if it is gone")
			}
			return r.call(cmd, func(c *sdk.Client) error { return c.Inherit(cmd.Context()) })
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, it is gone")
	return cmd
}

func describeMissing(w io.Writer, missing []*varvev1.MissingCopy) {
	for _, m := range missing {
		fmt.Fprintf(w, "\tmissing: %s storage %s: %s\n", m.GetMember().GetBroker(), m.GetMember().GetStorage(), m.GetReason())
	}
}

func clusterBrokers(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "brokers", Short: "List the brokers, with what they lead and hold", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				list, err := c.Brokers(cmd.Context())
				if err != nil {
					return err
				}
				for _, b := range list {
					if err := r.print(cmd, b, func(w io.Writer) { fmt.Fprintln(w, describeBroker(b)) }); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
}

// describeBroker is a broker on one line.
func describeBroker(b *sdk.Broker) string {
	shards := fmt.Sprintf("leads %d and holds %d shards", b.GetLeads(), b.GetHolds())
	if !b.GetRegistered() {
		return fmt.Sprintf("%s is gone: its lease has ended; %s", b.GetId(), shards)
	}
	text := fmt.Sprintf("%s at %s, %s", b.GetId(), strings.Join(b.GetAddresses(), " "), shards)
	if b.GetZone() != "" {
		text += ", zone " + b.GetZone()
	}
	if b.GetVersion() != "" {
		text += ", version " + b.GetVersion()
	}
	if b.GetController() {
		text += ", the controller"
	}
	if b.GetDraining() {
		text += ", draining"
	}
	return text
}

// describeKeepers says how the catalog's members are together.
func describeKeepers(c *sdk.CatalogMembers) string {
	n := len(c.GetMembers())
	switch {
	case n == 1:
		return "on " + c.GetMembers()[0].GetName() + " alone"
	case c.GetSpare() == 0:
		return fmt.Sprintf("%d members, and none may be lost now", n)
	}
	return fmt.Sprintf("%d members, of which %d may be lost", n, c.GetSpare())
}

func troubles(c *sdk.CatalogMembers) (list []string) {
	for _, m := range c.GetMembers() {
		if m.GetTrouble() != "" {
			list = append(list, describeKeeper(m))
		}
	}
	return list
}

// describeKeeper is a member of the catalog on one line.
func describeKeeper(m *sdk.CatalogMember) string {
	text := m.GetName()
	if text == "" {
		text = "a member"
	}
	if m.GetPeer() != "" {
		text += " at " + m.GetPeer()
	}
	switch {
	case m.GetTrouble() != "":
		text += " " + m.GetTrouble()
	case m.GetBytes() > 0:
		text += ", " + humanize.IBytes(uint64(m.GetBytes()))
	}
	if m.GetLeader() {
		text += ", leads"
	}
	if m.GetJoining() {
		text += ", does not count yet"
	}
	return text
}
