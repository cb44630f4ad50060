package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func memberReplace(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:   "replace BROKER [NEW=URL]",
		Short: "Replace a stopped or lost catalog member",
		Long: `Remove a catalog member that is not running, and add an empty one in its place. The new member
has the same name and URL, unless you give others. The old catalog directory cannot be used again.

Until the new member has joined, the catalog tolerates one failure less.`,
		Example:     "  varve cluster member replace b2\n  varve cluster member replace b3 b4=https://b4.example.com:4500",
		Args:        cobra.RangeArgs(1, 2),
		Annotations: ifInterrupted(`the old member may be gone without a new one; see "varve cluster member list"`),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				before, err := c.CatalogMembers(cmd.Context())
				if err != nil {
					return err
				}
				name, peer, err := successor(before.GetMembers(), args)
				if err != nil {
					return err
				}
				if _, err := c.RemoveCatalogMember(cmd.Context(), args[0], false); err != nil {
					return err
				}
				all, err := c.AddCatalogMember(cmd.Context(), peer)
				if err != nil {
					return fmt.Errorf("%s was removed, but no member was added: %w; run `varve cluster member add %s=%s`", args[0], err, name, peer)
				}
				peer = addedPeer(peer, all)
				return r.print(cmd, &varvev1.AddCatalogMemberResponse{Members: all}, func(w io.Writer) {
					printLine(w, "removed %s; the catalog expects a new member at %s", args[0], peer)
					printLine(w, "start %s without a catalog directory, and with %s=%s among its catalog-peers", name, name, peer)
				})
			})
		},
	}
}

// successor returns the new member. It refuses what would fail only after the old member was removed.
func successor(members []*sdk.CatalogMember, args []string) (name, peer string, err error) {
	if i := slices.IndexFunc(members, (*sdk.CatalogMember).GetJoining); i >= 0 {
		return "", "", fmt.Errorf("the new member at %s has not joined yet: start its broker, or remove it", members[i].GetPeer())
	}
	at := slices.IndexFunc(members, func(m *sdk.CatalogMember) bool { return m.GetName() == args[0] })
	if at < 0 || args[0] == "" {
		return "", "", fmt.Errorf(`the catalog has no member %q: see "varve cluster member list"`, args[0])
	}
	old := members[at]
	if old.GetTrouble() == "" {
		return "", "", fmt.Errorf("%s is running: stop that broker first", args[0])
	}
	name, peer = old.GetName(), old.GetPeer()
	if len(args) > 1 {
		name, peer, _ = strings.Cut(strings.TrimSuffix(args[1], "/"), "=")
		if u := parseURL(peer); name == "" || u.Port() == "" || peer != "http://"+u.Host && peer != "https://"+u.Host {
			return "", "", usage("%q is not BROKER=URL, as in b4=https://b4.example.com:4500", args[1])
		}
	}
	for _, m := range members {
		if m != old && (m.GetName() == name || parseURL(m.GetPeer()).Host == parseURL(peer).Host) {
			return "", "", fmt.Errorf("the name or the URL is that of another member: %s", describeMember(m))
		}
	}
	return name, peer, nil
}
