package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func memberCommand(r *remote) *cobra.Command {
	cmd := &cobra.Command{
		Use: "member", Short: "List, add and remove the members that hold the catalog",
		Long: `List, add and remove the members that hold the catalog: up to five brokers, of which
more than half must run. The others need none (--catalog-endpoints).`,
		RunE: needVerb,
	}
	cmd.AddCommand(memberList(r), memberAdd(r), memberRemove(r), memberAlone())
	return cmd
}

func memberList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the catalog's members, and how each is", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.CatalogMembers(cmd.Context())
				if err != nil {
					return err
				}
				return r.printMembers(cmd, all.GetMembers())
			})
		},
	}
}

func (r *remote) printMembers(cmd *cobra.Command, all []*sdk.CatalogMember) error {
	for _, m := range all {
		if err := r.print(cmd, m, func(w io.Writer) { fmt.Fprintln(w, describeKeeper(m)) }); err != nil {
			return err
		}
	}
	return nil
}

func memberAdd(r *remote) *cobra.Command {
	var broker string
	cmd := &cobra.Command{
		Use: "add BROKER=URL", Short: "Add a member, whose broker is started then",
		Long: `Add a member to those that hold the catalog: the name of its broker, and the URL at
which the others will reach it. Then start that broker as the command says; the member
counts once it has copied the catalog. To replace one that lost its directory, remove
that first.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, peer, named := strings.Cut(args[0], "=")
			if !named && broker != "" { // as start-up errors print it
				name, peer = broker, name
			} else if !named {
				return usage("%q: want the broker's name and the member's URL, b4=http://10.0.0.4:4500", args[0])
			}
			peer = strings.TrimSuffix(peer, "/")
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.AddCatalogMember(cmd.Context(), peer)
				if err != nil {
					return err
				}
				return r.print(cmd, &varvev1.AddCatalogMemberResponse{Members: all}, func(w io.Writer) {
					peers := []string{name + "=" + peer}
					for _, m := range all {
						if m.GetPeer() != peer {
							peers = append(peers, m.GetName()+"="+m.GetPeer())
						}
					}
					fmt.Fprintf(w, "the catalog expects %s at %s; start that broker with\n", name, peer)
					fmt.Fprintf(w, "  --broker %s --catalog-join --catalog-listen http://HOST:PORT --catalog-peers %s\n", name, strings.Join(peers, ","))
					if len(all)%2 == 0 {
						fmt.Fprintf(w, "%d members bear the loss of no more than %d do: one more is better\n", len(all), len(all)-1)
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&broker, "broker", "", "name of the member's broker, if the argument is only a URL")
	return cmd
}

func memberRemove(r *remote) *cobra.Command {
	var running bool
	cmd := &cobra.Command{
		Use: "remove BROKER|URL", Short: "Remove a member for good; its directory can't be used again",
		Long: `Remove a member from those that hold the catalog, for good: its directory can't be
used again. Stop its broker first, or start that with --catalog-endpoints; with
--running it may be running, and ends. It is refused where the others could not go on.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.RemoveCatalogMember(cmd.Context(), args[0], running)
				if err != nil {
					return err
				}
				return r.print(cmd, &varvev1.RemoveCatalogMemberResponse{Members: all}, func(w io.Writer) {
					fmt.Fprintf(w, "removed %s; the catalog has %d members\n", args[0], len(all))
				})
			})
		},
	}
	cmd.Flags().BoolVar(&running, "running", false, "also when it is running: its broker ends then")
	return cmd
}

func memberAlone() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "alone DIRECTORY", Short: "Let a stopped broker's member go on alone, when most others are lost for good",
		Long: `Let the catalog go on with what one member has, when half of the members or more are
lost for good: DIRECTORY is the data directory of its broker, which is stopped. Take the
one that ran last. Start that broker as usual then, add others anew, and see with
"varve cluster status" which shards wait for lost copies.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !yes {
				return usage("what only the other members know of the catalog is lost with this: say --yes if they are lost for good")
			}
			if err := etcdkv.GoAlone(cmd.Context(), filepath.Join(args[0], "catalog")); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "the catalog goes on with the member in %s alone: start its broker, then `varve cluster member add` others\n", args[0])
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "yes, the others are lost for good")
	return cmd
}
