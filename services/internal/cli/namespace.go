package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func namespaceCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{Use: "namespace", Short: "Create, list, describe, update and delete namespaces", RunE: needVerb}
	r.bindCall(cmd)
	cmd.AddCommand(namespaceWrite(r, "create"), namespaceWrite(r, "update"), namespaceList(r), namespaceDescribe(r), namespaceDelete(r))
	return cmd
}

// namespaceWrite makes the commands create and update, which take the same settings.
func namespaceWrite(r *remote, verb string) *cobra.Command {
	var s settings
	var onAppend, onRead, requireGroupScopes bool
	var shards uint32
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: verb + " NAMESPACE", Short: map[string]string{"create": "Create a namespace", "update": "Change a namespace's settings"}[verb], Args: cobra.ExactArgs(1),
		Example: "  varve namespace " + verb + " logs --create-on-append --retention-age 7d",
		RunE: func(cmd *cobra.Command, args []string) error {
			set := &sdk.NamespaceSettings{Streams: s.message(cmd)}
			changed := cmd.Flags().Changed
			if changed("create-on-append") {
				set.CreateOnAppend = proto.Bool(onAppend)
			}
			if changed("create-on-read") {
				set.CreateOnRead = proto.Bool(onRead)
			}
			if changed("default-shards") {
				set.DefaultShards = proto.Uint32(shards)
			}
			if changed("default-ttl") {
				set.DefaultTtl = durationpb.New(ttl)
			}
			if changed("require-group-scopes") {
				set.RequireGroupScopes = proto.Bool(requireGroupScopes)
			}
			return r.callAsking(cmd, func(c *sdk.Client) error {
				var ns *sdk.Namespace
				var err error
				if verb == "create" {
					ns, err = c.CreateNamespace(cmd.Context(), args[0], set, "")
				} else {
					ns, err = c.UpdateNamespace(cmd.Context(), args[0], set, 0)
					warnUnsaved(cmd, ns.GetUnsaved())
				}
				if err != nil {
					return withFlagNames(err)
				}
				return r.print(cmd, ns, func(w io.Writer) { describeNamespace(w, ns) })
			})
		},
	}
	f := cmd.Flags()
	f.BoolVar(&onAppend, "create-on-append", false, "create a stream when it is first appended to")
	f.BoolVar(&onRead, "create-on-read", false, "create a stream when it is first read")
	f.Uint32Var(&shards, "default-shards", 0, "number of shards of a stream that is created without --shards, 1 to 64; 0 means 1")
	f.DurationVar(&ttl, "default-ttl", 0, "TTL of new streams that have no expiry, compaction or unlimited retention of their own, such as 1d; 0 means none")
	f.BoolVar(&requireGroupScopes, "require-group-scopes", false, "let a token use a group or a queue only if it has a group scope for it, or may manage the whole namespace")
	s.bind(cmd, "server")
	if verb == "update" {
		return asksFirst(cmd)
	}
	return cmd
}

func describeNamespace(w io.Writer, ns *sdk.Namespace) {
	s := ns.GetSettings()
	fmt.Fprintf(w, "namespace\t%s\n", ns.GetName())
	fmt.Fprintf(w, "created\t%s\n", ns.GetCreateTime().AsTime().Format(time.RFC3339))
	fmt.Fprintf(w, "creates streams\ton append: %t, on read: %t\n", s.GetCreateOnAppend(), s.GetCreateOnRead())
	fmt.Fprintf(w, "default shards\t%d\n", max(s.GetDefaultShards(), 1))
	if ttl := s.GetDefaultTtl(); ttl != nil {
		field(w, "default TTL", "%s", unit.Duration(ttl.AsDuration()))
	}
	if s.GetRequireGroupScopes() {
		field(w, "group scopes", "required")
	}
	describeSettings(w, s.GetStreams())
}

func namespaceList(r *remote) *cobra.Command {
	var prefix string
	cmd := &cobra.Command{
		Use: "list", Short: "List namespaces", Args: cobra.NoArgs,
		Example: "  varve namespace list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				if !r.json {
					printHeading(cmd, cmd.OutOrStdout(), "NAMESPACE")
				}
				for ns, err := range paged(timeout, c.Namespaces(ctx, prefix)) {
					if err != nil {
						return err
					}
					if err := r.print(cmd, ns, func(w io.Writer) { fmt.Fprintln(w, ns.GetName()) }); err != nil {
						return err
					}
				}
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "list only namespaces whose names begin with this")
	return cmd
}

func namespaceDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "describe NAMESPACE", Short: "Show a namespace and the defaults of its streams", Args: cobra.ExactArgs(1),
		Example: "  varve namespace describe logs",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				ns, err := c.GetNamespace(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, ns, func(w io.Writer) { describeNamespace(w, ns) })
			})
		},
	}
}

func namespaceDelete(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAMESPACE", Short: "Delete an empty namespace", Args: cobra.ExactArgs(1),
		Example: "  varve namespace delete logs",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				if err := c.DeleteNamespace(cmd.Context(), args[0]); err != nil {
					return err
				}
				if r.json {
					return printJSON(cmd.OutOrStdout(), map[string]string{"deleted": args[0]})
				}
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "deleted %s\n", args[0])
				return err
			})
		},
	}
}
