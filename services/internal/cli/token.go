package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/security/access"
)

const scopeHelp = `A scope is VERBS:TARGET. The verbs, separated by commas, are read, append, consume (groups and
queues), manage (create, change, close, delete, trim, fence), tokens, cluster, monitor (the part of cluster
that changes nothing), and all. The target is:

  logs/app     this one stream
  logs/app/*   the streams whose names begin with logs/app/
  logs         the namespace logs and all its streams
  *            everything; the only target of cluster and monitor

The scope group:logs/billing, or group:logs/billing-*, allows the groups, queues and transactional ids
with such a name, and no others, and closes them to other consumers. A group also needs read or consume
on its streams, and a queue needs consume. Resetting, changing or deleting either needs its group
scope, or manage on the stream.`

func tokenCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Create, list and revoke access tokens",
		Long: `Create, list and revoke the access tokens of a server that runs with --auth.

The server's first start writes the root token to the file root-token in its data directory. Every
other token is issued under an existing one, and its id is that token's id, a dot and a name. These
commands see your own token and those under it, whose ids you may write without your own.`,
		Example: `  export VARVE_TOKEN_FILE=varve-data/root-token
  varve token create shipper --scope append:logs --ttl 90d
  varve token revoke shipper`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(tokenCreate(r), tokenList(r), tokenDescribe(r), tokenRevoke(r), tokenEnable(r), tokenJWT(r), tokenRoot(r), tokenGenerate())
	return reportInterruption(cmd)
}

func tokenCreate(r *remote) *cobra.Command {
	var scopes []string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create [NAME] --scope VERBS:TARGET...",
		Short: "Create a token and print its secret",
		Long: `Create a token under your own and print its secret, which is shown only this once. The new token
cannot allow more or last longer than yours, and yours needs the verb tokens on each of its targets.

` + scopeHelp,
		Example: `  varve token create shipper --scope append:logs/app --ttl 90d
  varve token create team-a --scope all:team-a --scope 'read:shared/prices/*'`,
		Args:        cobra.MaximumNArgs(1),
		Annotations: ifInterrupted("the token may have been created; check with \"varve token list\""),
		PreRunE:     loadFirst,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(scopes) == 0 {
				return usage("--scope is missing: say what the token allows, as in --scope read,append:logs")
			}
			return r.call(cmd, func(c *sdk.Client) error {
				if err := checkTTL(cmd, ttl); err != nil {
					return err
				}
				issued, err := c.CreateToken(cmd.Context(), strings.Join(args, ""), scopes, ttl)
				if err != nil {
					return err
				}
				warnOfUnknownNamespaces(cmd, c, scopes)
				return r.print(cmd, issued, func(w io.Writer) {
					printLine(cmd.ErrOrStderr(), "created token %s, which %s; its secret is shown only this once", issued.GetToken().GetId(), tokenExpiry(issued.GetToken()))
					printLine(w, "%s", issued.GetSecret())
				})
			})
		},
	}
	cmd.Flags().StringArrayVar(&scopes, "scope", nil, "what the token allows, as VERBS:TARGET; repeat the flag for more scopes")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long the token is valid (default: as long as your own)")
	return cmd
}

// checkTTL refuses a lifetime of zero, which the SDK would take for the default.
func checkTTL(cmd *cobra.Command, ttl time.Duration) error {
	if cmd.Flags().Changed("ttl") && ttl < time.Second {
		return usage("--ttl %s is too short: the minimum is 1s", unit.Duration(ttl))
	}
	return nil
}

func tokenExpiry(t *sdk.Token) string {
	at := t.GetExpireTime().AsTime().Format(time.RFC3339)
	switch {
	case t.GetExpireTime() == nil:
		return "never expires"
	case t.GetExpired():
		return "expired " + at
	}
	return "expires " + at
}

func tokenStatus(t *sdk.Token) string {
	switch {
	case t.GetExpired():
		return "expired"
	case t.GetDisabled():
		return "disabled"
	}
	return "active"
}

func tokenList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your token and those issued under it", Example: "  varve token list", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return r.calls(cmd, func(c *sdk.Client) error {
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				var all []*sdk.Token
				for t, err := range paged(timeout, c.Tokens(ctx)) {
					if err != nil {
						return err
					}
					all = append(all, t)
				}
				return printMessages(cmd, r, "TOKEN\tSTATUS\tEXPIRY\tSCOPES", all, func(w io.Writer, t *sdk.Token) {
					printLine(w, "%s\t%s\t%s\t%s", t.GetId(), tokenStatus(t), tokenExpiry(t), strings.Join(t.GetScopes(), " "))
				})
			})
		},
	}
}

func tokenDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use: "describe [ID]", Short: "Show a token's scopes and expiry, by default your own", Args: cobra.MaximumNArgs(1),
		Example: "  varve token describe\n  varve token describe shipper",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				t, err := c.Token(cmd.Context(), strings.Join(args, ""))
				if err != nil {
					return err
				}
				return r.print(cmd, t, func(w io.Writer) {
					printLine(w, "id\t%s", t.GetId())
					printLine(w, "status\t%s, %s", tokenStatus(t), tokenExpiry(t))
					if t.GetCreateTime() != nil {
						printLine(w, "created\t%s", t.GetCreateTime().AsTime().Format(time.RFC3339))
					}
					for _, scope := range t.GetScopes() {
						printLine(w, "scope\t%s", scope)
					}
				})
			})
		},
	}
}

func tokenRevoke(r *remote) *cobra.Command {
	var pause bool
	cmd := &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token and all tokens issued under it",
		Long: `Revoke a token, all tokens issued under it, and their JWTs. Their open sessions end within
5 seconds. To replace only the root token's secret, use "varve token root".

The pushes and feeds that these tokens have set up go on. The command lists them, and on a terminal
offers to pause them.`,
		Example:     "  varve token revoke shipper\n  varve token revoke stolen --pause",
		Args:        cobra.ExactArgs(1),
		Annotations: ifInterrupted("the token may have been revoked; check with \"varve token list\""),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "root" {
				if err := confirm(cmd, "this revokes every token of the cluster, while \"varve token root\" replaces only the secret of the root token"); err != nil {
					return err
				}
			}
			return r.calls(cmd, func(c *sdk.Client) error { return r.revokeToken(cmd, c, args[0], pause) })
		},
	}
	cmd.Flags().BoolVar(&pause, "pause", false, "also pause the pushes and feeds that the revoked tokens have set up")
	return asksFirst(cmd)
}

func (r *remote) revokeToken(cmd *cobra.Command, c *sdk.Client, id string, pause bool) error {
	ctx, cancel := r.bounded(cmd.Context())
	defer cancel()
	done, err := c.RevokeToken(ctx, id)
	if applied := appliedRevocation(err); applied != nil {
		return errors.Join(err, r.offerToPause(cmd, c, applied, pause))
	}
	if err != nil {
		return err
	}
	err = r.print(cmd, done, func(w io.Writer) {
		if done.GetRevoked() > 1 {
			printLine(w, "revoked token %s and %s under it", done.GetId(), unit.Count(done.GetRevoked()-1, "token"))
		} else {
			printLine(w, "revoked token %s", done.GetId())
		}
		printRemainingWork(w, done)
	})
	if err != nil {
		return err
	}
	return r.offerToPause(cmd, c, done, pause)
}

func tokenEnable(r *remote) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "enable ID | --all",
		Short: "Enable tokens after a restore",
		Long: `Enable a token that a restore has disabled. A snapshot also holds the tokens that were revoked
after it was taken, so check "varve token list" first. A token works only if its issuer is enabled.`,
		Example: "  varve token enable shipper\n  varve token enable --all",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && !all {
				return usage("give the id of a token, or --all")
			}
			if len(args) == 1 && args[0] == "" { // With --all, an unset variable would enable every token.
				return usage("the id is empty: name a token, or leave the id out and pass --all to enable all tokens under your own")
			}
			return r.call(cmd, func(c *sdk.Client) error {
				n, err := c.EnableToken(cmd.Context(), strings.Join(args, ""), all)
				if err != nil {
					return err
				}
				return r.print(cmd, &varvev1.EnableTokenResponse{Enabled: uint32(n)}, func(w io.Writer) { printLine(w, "enabled %s", unit.Count(n, "token")) })
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also enable all tokens issued under ID, or under your own if there is no ID")
	return cmd
}

func tokenJWT(r *remote) *cobra.Command {
	var scopes []string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "jwt --scope VERBS:TARGET...",
		Short: "Print a short-lived JWT for a browser or a job",
		Long: `Print a signed JWT, which a client presents in place of a token. It takes no space in the catalog,
cannot manage tokens, and stops working when your token is revoked.

` + scopeHelp,
		Example: "  varve token jwt --scope read:logs/app --ttl 10m",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(scopes) == 0 {
				return usage("--scope is missing: say what the JWT allows, as in --scope read:logs/app")
			}
			return r.call(cmd, func(c *sdk.Client) error {
				if err := checkTTL(cmd, ttl); err != nil {
					return err
				}
				issued, err := c.CreateJWT(cmd.Context(), scopes, ttl)
				if err != nil {
					return err
				}
				warnOfUnknownNamespaces(cmd, c, scopes)
				return r.print(cmd, issued, func(w io.Writer) { printLine(w, "%s", issued.GetJwt()) })
			})
		},
	}
	cmd.Flags().StringArrayVar(&scopes, "scope", nil, "what the JWT allows, as VERBS:TARGET; repeat the flag for more scopes")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "how long the JWT is valid, at most 1h (default: 15m)")
	return cmd
}

func tokenRoot(r *remote) *cobra.Command {
	var data string
	cmd := &cobra.Command{
		Use:   "root",
		Short: "Issue a new root token, given access to a broker's data directory",
		Long: `Give the root token a new secret, print it, and write it to the file root-token in the data
directory if that is writable. The previous secret stops working. The tokens issued under the root
token stay valid.

The command needs no token. It presents the file recovery-key from the data directory of any
running broker.`,
		Example:     "  varve token root --config /etc/varve/varve.yaml\n  varve token root --data /var/lib/varve",
		Args:        cobra.NoArgs,
		Annotations: ifInterrupted("the previous root token may no longer work; run the command again"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			key, err := os.ReadFile(filepath.Join(data, access.RecoveryKeyFile))
			if err != nil {
				return usage("%w; give the --data of a broker that runs with --auth", err)
			}
			if err := errors.Join(cmd.Flags().Set("token", string(key)), cmd.Flags().Set("token-file", "")); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				secret, err := c.ResetRootToken(cmd.Context())
				if errors.Is(err, sdk.ErrUnauthenticated) && detailOf(err).GetCause() != varvev1.Cause_CAUSE_TLS_REQUIRED {
					return errors.New("the server does not know the recovery key in " + data + ": start that directory's broker, and give its address with --server")
				}
				if err != nil {
					return err
				}
				if err := access.WriteSecret(filepath.Join(data, access.RootTokenFile), secret); err != nil {
					warnf(cmd.ErrOrStderr(), "the new root token was not saved in the data directory: %v", err)
				}
				return r.print(cmd, &varvev1.ResetRootTokenResponse{Secret: secret}, func(w io.Writer) { printLine(w, "%s", secret) })
			})
		},
	}
	cmd.Flags().StringVar(&data, "data", "varve-data", "data directory of a running broker")
	run.MarkPaths(cmd.Flags(), "data")
	return cmd
}

func tokenGenerate() *cobra.Command {
	return &cobra.Command{
		Use:   "generate",
		Short: "Print a random secret for --root-token-file",
		Long: `Print a random secret without contacting a server. It becomes the root token when a server starts
with --root-token-file and a file that holds it.`,
		Example: "  (umask 077; varve token generate > root-token)",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := io.WriteString(cmd.OutOrStdout(), access.NewSecret()+"\n")
			return err
		},
	}
}
