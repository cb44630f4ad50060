package cli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func memberCommand(r *remote) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List, add, remove and replace catalog members",
		Long: `The catalog stores the cluster's metadata. Up to five brokers are its members, and a majority
of them must be running. Other brokers connect to the members with --catalog-endpoints.`,
		Example: "  varve cluster member list",
		RunE:    needVerb,
	}
	cmd.AddCommand(memberList(r), memberAdd(r), memberRemove(r), memberReplace(r))
	cmd.AddCommand(offlineMemberCommands()...)
	return cmd
}

func memberList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the catalog members and their health",
		Example: "  varve cluster member list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.CatalogMembers(cmd.Context())
				if err != nil {
					return err
				}
				return printMessages(cmd, r, "MEMBER", all.GetMembers(), func(w io.Writer, m *sdk.CatalogMember) {
					text := escape(describeMember(m))
					if m.GetTrouble() != "" {
						text = colors(cmd.OutOrStdout()).red(text)
					}
					printLine(w, "%s", styled(text))
				})
			})
		},
	}
}

func memberAdd(r *remote) *cobra.Command {
	var broker string
	cmd := &cobra.Command{
		Use:   "add BROKER=URL",
		Short: "Add a catalog member",
		Long: `Add a catalog member. Give the name of its broker and the URL at which the other members will
reach it. Then start that broker with the flags that this command prints. The member votes
once it has copied the catalog.

For a member that lost its data directory, use "varve cluster member replace".`,
		Example: "  varve cluster member add b4=http://10.0.0.4:4500",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, peer, named := strings.Cut(args[0], "=")
			if !named && broker != "" { // as start-up errors print it
				name, peer = broker, name
			} else if !named {
				return usage("%q is not BROKER=URL: give the broker's name and the member's URL, as in b4=http://10.0.0.4:4500", args[0])
			}
			peer = strings.TrimSuffix(peer, "/")
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.AddCatalogMember(cmd.Context(), peer)
				if err != nil {
					return err
				}
				peer = addedPeer(peer, all)
				return r.print(cmd, &varvev1.AddCatalogMemberResponse{Members: all}, func(w io.Writer) {
					printLine(w, "the catalog expects %s at %s; start that broker with", name, peer)
					printLine(w, "  %s", joinFlags(name, peer, all))
					if len(all)%2 == 0 {
						printLine(w, "%d members tolerate no more failures than %d: an odd number is better", len(all), len(all)-1)
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&broker, "broker", "", "name of the member's broker, if the argument is only a URL")
	return cmd
}

// addedPeer returns the URL that the catalog has stored for a new member. Its scheme is that of the cluster.
func addedPeer(peer string, members []*sdk.CatalogMember) string {
	for _, m := range members {
		if strings.EqualFold(parseURL(m.GetPeer()).Host, parseURL(peer).Host) {
			return m.GetPeer()
		}
	}
	return peer
}

// joinFlags returns the flags with which the broker of a new member joins the catalog.
func joinFlags(name, peer string, members []*sdk.CatalogMember) string {
	peers := []string{name + "=" + peer}
	for _, m := range members {
		if m.GetPeer() != peer {
			peers = append(peers, m.GetName()+"="+m.GetPeer())
		}
	}
	return fmt.Sprintf("--broker %s --catalog-join %s --catalog-peers %s", name, listenFlags(peer, members), strings.Join(peers, ","))
}

// listenFlags proposes the port that the other members use. If one of them is on the same host, the operator must choose.
func listenFlags(peer string, members []*sdk.CatalogMember) string {
	own, port := parseURL(peer), ""
	for _, m := range members {
		other := parseURL(m.GetClient())
		if other.Hostname() == own.Hostname() || other.Port() == own.Port() {
			port = ""
			break
		}
		port = cmp.Or(port, other.Port())
	}
	listen := "--catalog-listen " + own.Scheme + "://"
	switch host := own.Hostname(); {
	case port == "":
		return listen + "HOST:PORT"
	case host == "localhost" || net.ParseIP(host) != nil:
		return listen + net.JoinHostPort(host, port)
	default: // A machine may resolve its own name to a loopback address.
		return fmt.Sprintf("%s0.0.0.0:%s --catalog-peer-listen %s://0.0.0.0:%s", listen, port, own.Scheme, own.Port())
	}
}

// parseURL returns an empty URL for an invalid one.
func parseURL(text string) *url.URL {
	u, err := url.Parse(text)
	if err != nil {
		return new(url.URL)
	}
	return u
}

func memberRemove(r *remote) *cobra.Command {
	var running bool
	cmd := &cobra.Command{
		Use:   "remove BROKER|URL",
		Short: "Remove a catalog member permanently",
		Long: `Remove a catalog member permanently. Its catalog directory cannot be used again.

First stop its broker, or restart the broker with --catalog-endpoints. The removal is refused
if the remaining members would have no quorum.`,
		Example: "  varve cluster member remove b2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.RemoveCatalogMember(cmd.Context(), args[0], running)
				if err != nil {
					return err
				}
				if voters(all) == 2 {
					warnf(cmd.ErrOrStderr(), "%s", tooFewMembers(2))
				}
				return r.print(cmd, &varvev1.RemoveCatalogMemberResponse{Members: all}, func(w io.Writer) {
					printLine(w, "removed %s; the catalog has %s", args[0], unit.Count(len(all), "member"))
				})
			})
		},
	}
	cmd.Flags().BoolVar(&running, "running", false, "remove the member even if it is running; its broker then exits")
	return cmd
}

func voters(members []*sdk.CatalogMember) (n int) {
	for _, m := range members {
		if !m.GetJoining() {
			n++
		}
	}
	return n
}

func tooFewMembers(voters int) string {
	return fmt.Sprintf(`with %s in the catalog, one failure or restart can stop the cluster: use "varve cluster member add", or etcdctl for an external etcd, until there are three`,
		unit.Count(voters, "member"))
}
