package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cli/profile"
)

// contextAnnotation holds, on the flag --server, the name of the context that supplied its value.
const contextAnnotation = "varve-context"

// addContextFlag gives --context and the credential flags to every command that defines --server.
func addContextFlag(cmd *cobra.Command) {
	if cmd.HasParent() && cmd.Parent().Name() == "context" {
		return
	}
	const help = `saved context to take the server's address and the credentials from; see "varve context"`
	if cmd.PersistentFlags().Lookup("server") != nil {
		cmd.PersistentFlags().String("context", "", help)
		bindCredentials(cmd.PersistentFlags())
	} else if cmd.Flags().Lookup("server") != nil && cmd.Flags().Lookup("context") == nil {
		cmd.Flags().String("context", "", help)
		bindCredentials(cmd.Flags())
	}
}

// applyContext sets --server from a context, unless it is set already. Called before the
// environment is read, it applies only --context. Called after that with useCurrent, it applies
// VARVE_CONTEXT or else the current context. A context's credentials apply only together with
// its address, so a saved token is never sent to another server.
func applyContext(cmd *cobra.Command, useCurrent bool) error {
	if err := settleToken(cmd); err != nil {
		return err
	}
	server, named := cmd.Flags().Lookup("server"), cmd.Flags().Lookup("context")
	if server == nil || named == nil || server.Changed {
		return nil
	}
	name := strings.TrimSpace(named.Value.String())
	if name == "" && named.Changed && !useCurrent { // A script with an unset variable must not reach another cluster.
		return usage(`--context is empty: name a context from "varve context list", or omit the flag`)
	}
	if name == "" { // An empty VARVE_CONTEXT is allowed, also if the command loads its flags again.
		named.Changed = false
	}
	// A command that contacts no server by default does not begin to because a context is selected.
	if name == "" && (!useCurrent || server.DefValue == "") {
		return nil
	}
	file, err := loadContexts()
	if err != nil {
		return &run.UsageError{Err: err}
	}
	if name = cmp.Or(name, file.Current); name == "" {
		return nil
	}
	saved, err := file.Get(name)
	if err != nil {
		return &run.UsageError{Err: err}
	}
	return errors.Join(applyCredentials(cmd, saved), cmd.Flags().Set("server", saved.Server), cmd.Flags().SetAnnotation("server", contextAnnotation, []string{name}))
}

// contextInUse returns the name of the context that supplied --server, or "".
func contextInUse(cmd *cobra.Command) string {
	if server := cmd.Flags().Lookup("server"); server != nil {
		return strings.Join(server.Annotations[contextAnnotation], "")
	}
	return ""
}

func loadContexts() (*profile.File, error) {
	path, err := profile.Path()
	if err != nil {
		return &profile.File{}, nil // A user without a home directory has no contexts.
	}
	return profile.Load(path)
}

func updateContexts(change func(*profile.File) error) error {
	path, err := profile.Path()
	if err != nil {
		return err
	}
	return profile.Update(path, change)
}

func contextCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "context", Short: "Save the addresses of clusters under names, and switch between them",
		Long: `Save the addresses of clusters under names, and switch between them.

A command takes its server from the first of these that is set: --server, --context,
VARVE_SERVER, VARVE_CONTEXT, the current context, and ` + defaultServer + `. A context can also
hold a token and a CA file. They are used only when the server comes from that context.

Contexts are kept in varve/contexts.yaml in your configuration directory
($XDG_CONFIG_HOME or ~/.config on Linux). Only you can read the file.`,
		RunE: needVerb,
	}
	cmd.AddCommand(contextAdd(), contextUse(), contextList(), contextShow(), contextDelete())
	return cmd
}

func contextAdd() *cobra.Command {
	var server, description string
	var use bool
	cmd := &cobra.Command{
		Use: "add NAME --server ADDRESS", Aliases: []string{"create", "save", "set"}, Args: cobra.ExactArgs(1),
		Short:   "Save a context, or change a saved one",
		Example: "  varve context add prod --server a.example.com:4400,b.example.com:4400 --use",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if err := profile.CheckName(name); err != nil {
				return &run.UsageError{Err: err}
			}
			var current bool
			err := updateContexts(func(f *profile.File) error {
				saved := f.Contexts[name]
				if saved.Token+saved.TokenFile != "" && server != "" && !shareAddress(saved.Server, server) && !cmd.Flags().Changed("token") && !cmd.Flags().Changed("token-file") {
					return usage(`context %s has a token for %s: give --token or --token-file for the new address, or --token "" to remove it`, name, saved.Server)
				}
				if server != "" && !shareAddress(saved.Server, server) {
					saved.Login = nil
				}
				if err := saveCredentials(cmd, &saved); err != nil {
					return err
				}
				if saved.Server = cmp.Or(strings.TrimSpace(server), saved.Server); saved.Server == "" {
					return usage("--server is missing: give the address of a server, as in --server %s", defaultServer)
				}
				client, err := sdk.Dial(saved.Server) // Dial checks the addresses and does not connect.
				if err != nil {
					return &run.UsageError{Err: err}
				}
				if cmd.Flags().Changed("description") {
					saved.Description = description
				}
				if f.Contexts[name] = saved; use {
					f.Current = name
				}
				current = f.Current == name
				return client.Close()
			})
			if err != nil {
				return err
			}
			if current {
				return announceCurrent(cmd, name)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "saved context %s; select it with \"varve context use %s\"\n", name, name)
			return err
		},
	}
	cmd.Flags().StringVarP(&server, "server", "s", "", "HOST:PORT of a server of the cluster, or several separated by commas")
	cmd.Flags().StringVar(&description, "description", "", "note to show beside the context in lists")
	cmd.Flags().BoolVar(&use, "use", false, "also make it the current context")
	bindCredentials(cmd.Flags())
	cmd.Flags().Lookup("token").Usage = "access token to save in the context"
	return cmd
}

// shareAddress reports whether two lists of servers have an address in common.
func shareAddress(a, b string) bool {
	split := strings.NewReplacer(",", " ", "http://", "", "https://", "").Replace
	return slices.ContainsFunc(strings.Fields(split(a)), func(address string) bool { return slices.Contains(strings.Fields(split(b)), address) })
}

func contextUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use: "use CONTEXT | --none", Aliases: []string{"select"}, Args: cobra.MaximumNArgs(1),
		Short:   "Select the context that commands use by default",
		Example: "  varve context use prod\n  varve context use --none",
		RunE: func(cmd *cobra.Command, args []string) error {
			if none == (len(args) == 1) {
				return usage("give either the name of a context or --none")
			}
			name := strings.Join(args, "")
			err := updateContexts(func(f *profile.File) (err error) {
				if f.Current = name; !none {
					_, err = f.Get(name)
				}
				return err
			})
			if err != nil {
				return err
			}
			return announceCurrent(cmd, name)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "select no context, so that commands use "+defaultServer)
	return cmd
}

func announceCurrent(cmd *cobra.Command, name string) error {
	if variable := serverVariable(); variable != "" {
		warnf(cmd.ErrOrStderr(), "%s is set and takes precedence over the current context", variable)
	}
	text := "the current context is " + name
	if name == "" {
		text = "no context is selected"
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}

func contextList() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the saved contexts; * marks the current one", Args: cobra.NoArgs,
		Example: "  varve context list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := loadContexts()
			if err != nil {
				return err
			}
			if len(f.Contexts) == 0 {
				_, err := fmt.Fprintln(cmd.ErrOrStderr(), `no contexts are saved; save one with "varve context add NAME --server ADDRESS"`)
				return err
			}
			return printContexts(cmd.OutOrStdout(), f, f.Names(), asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object for each context")
	return cmd
}

func contextShow() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "describe [CONTEXT]", Aliases: []string{"show", "current"}, Args: cobra.MaximumNArgs(1),
		Short:   "Show a context, by default the current one",
		Example: "  varve context describe prod",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := loadContexts()
			if err != nil {
				return err
			}
			name := cmp.Or(strings.Join(args, ""), f.Current)
			if name == "" {
				return errors.New(`no context is selected: select one with "varve context use CONTEXT"`)
			}
			if _, err := f.Get(name); err != nil {
				return err
			}
			return printContexts(cmd.OutOrStdout(), f, []string{name}, asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the context as a JSON object")
	return cmd
}

func printContexts(out io.Writer, f *profile.File, names []string, asJSON bool) error {
	if asJSON {
		for _, name := range names {
			c := f.Contexts[name]
			fields := map[string]any{"name": name, "server": c.Server, "description": c.Description, "current": name == f.Current}
			if c.Token+c.TokenFile != "" || c.Login != nil {
				fields["hasToken"] = true
			}
			if c.CA != "" {
				fields["ca"] = c.CA
			}
			if err := printJSON(out, fields); err != nil {
				return err
			}
		}
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "  NAME\tSERVER\tDESCRIPTION") // Flush reports a failure.
	for _, name := range names {
		mark := " "
		if name == f.Current {
			mark = "*"
		}
		_, _ = fmt.Fprintf(w, "%s %s\t%s\t%s\n", mark, escape(name), escape(f.Contexts[name].Server), escape(f.Contexts[name].Description))
	}
	return w.Flush()
}

func contextDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete CONTEXT", Aliases: []string{"remove"}, Args: cobra.ExactArgs(1),
		Short:   "Delete a saved context; its cluster is not affected",
		Example: "  varve context delete prod",
		RunE: func(cmd *cobra.Command, args []string) error {
			text := "deleted context " + escape(args[0])
			err := updateContexts(func(f *profile.File) error {
				_, err := f.Get(args[0])
				if delete(f.Contexts, args[0]); f.Current == args[0] {
					f.Current, text = "", text+"; no context is selected now"
				}
				return err
			})
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
			}
			return err
		},
	}
}

// serverVariable returns the name of an environment variable that overrides the current context, or "".
func serverVariable() string {
	for _, name := range []string{run.EnvName("server"), run.EnvName("context")} {
		if os.Getenv(name) != "" {
			return name
		}
	}
	return ""
}

// isDefaultServer reports whether a command without --server would connect to address.
func isDefaultServer(address string) bool {
	f, err := loadContexts()
	return address == defaultServer && serverVariable() == "" && err == nil && f.Current == ""
}
