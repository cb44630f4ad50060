package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
)

// keyJSON is the JSON form of a key. Bytes that are not UTF-8 appear in base64.
type keyJSON struct {
	Event       string      `json:"event,omitempty"`
	Key         string      `json:"key,omitempty"`
	KeyBase64   []byte      `json:"key_base64,omitempty"`
	Value       *string     `json:"value,omitempty"`
	ValueBase64 []byte      `json:"value_base64,omitempty"`
	Version     sdk.Version `json:"version,omitempty"`
	TTL         float64     `json:"ttl_seconds,omitempty"`
}

func entryJSON(event string, e sdk.TableEntry, withValue bool) keyJSON {
	j := keyJSON{Event: event, Key: e.Key, Version: e.Version, TTL: e.TTL.Seconds()}
	if !utf8.ValidString(e.Key) {
		j.Key, j.KeyBase64 = "", []byte(e.Key)
	}
	if withValue && utf8.Valid(e.Value) {
		j.Value = new(string(e.Value))
	} else if withValue {
		j.ValueBase64 = e.Value
	}
	return j
}

// printEntry prints one line: JSON, or the event, the key and the value with tabs between them.
func (r *remote) printEntry(w io.Writer, event string, e sdk.TableEntry, withValue bool) error {
	if r.json {
		return printJSON(w, entryJSON(event, e, withValue))
	}
	line := escape(e.Key)
	if event != "" {
		line = event + "\t" + line
	}
	if withValue {
		line += "\t" + escape(string(e.Value))
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

// unfinished returns the error of a command whose context has ended before its work was done.
func unfinished(ctx context.Context, state string) error {
	if signal, ok := errors.AsType[*run.SignalError](context.Cause(ctx)); ok {
		return &run.InterruptedError{Signal: signal.Signal, Err: errors.New("interrupted: " + state)}
	}
	return fmt.Errorf("%w: %s", context.Cause(ctx), state)
}

func kvGet(r *remote) *cobra.Command {
	var raw, version bool
	cmd := &cobra.Command{
		Use: "get [NAMESPACE/]TABLE KEY", Short: "Print the value of a key", Args: cobra.ExactArgs(2),
		Long:    "Print the value of a key and a newline. The exit code is 1 if the key is absent.\n--json prints the value together with its version and its remaining lifetime.",
		Example: "  varve kv get sessions ada\n  varve kv get files logo --raw > logo.png",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.onKey(cmd, args[0], func(ctx context.Context, t *sdk.Table) error {
				out := cmd.OutOrStdout()
				e, err := t.Get(ctx, args[1])
				switch {
				case err != nil:
				case r.json:
					err = printJSON(out, entryJSON("", e, true))
				case version:
					_, err = fmt.Fprintln(out, escape(string(e.Version)))
				case raw:
					_, err = out.Write(e.Value)
				case isTerminal(out):
					_, err = fmt.Fprintln(out, escapeLines(string(e.Value)))
				default:
					_, err = fmt.Fprintf(out, "%s\n", e.Value)
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&raw, "raw", false, "print exactly the bytes of the value")
	cmd.Flags().BoolVar(&version, "print-version", false, "print the key's version instead of its value")
	return cmd
}

// keyPrefix returns the prefix that the optional argument or the flag gives.
func keyPrefix(args []string, flag string) (string, error) {
	if len(args) == 0 {
		return flag, nil
	}
	if flag != "" {
		return "", usage("both the argument %q and --prefix select keys: give one of them", args[0])
	}
	return args[0], nil
}

func kvList(r *remote) *cobra.Command {
	var keysOnly bool
	var prefixFlag string
	cmd := &cobra.Command{
		Use: "list [NAMESPACE/]TABLE [PREFIX]", Short: "List keys and their values", Args: cobra.RangeArgs(1, 2),
		Long:    "List keys in byte order, each with a tab and its value. Control characters are escaped;\n--json gives the exact bytes. --timeout applies to each page.",
		Example: "  varve kv list sessions\n  varve kv list shop/prices fruit/ --keys",
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := keyPrefix(args[1:], prefixFlag)
			if err != nil {
				return err
			}
			return r.onTable(cmd, args[0], func(t *sdk.Table) error {
				if len(args) == 1 {
					prefix = prefixFlag // The environment has been read by now.
				}
				list := t.List
				if keysOnly {
					list = t.Keys
				}
				ctx, timeout, cancel := r.listing(cmd.Context())
				defer cancel()
				out := bufio.NewWriter(cmd.OutOrStdout())
				for e, err := range paged(timeout, list(ctx, prefix)) {
					if err == nil {
						err = r.printEntry(out, "", e, !keysOnly)
					} else if cmd.Context().Err() != nil {
						err = unfinished(cmd.Context(), "the list is incomplete")
					}
					if err != nil {
						_ = out.Flush() // The first error says more.
						return err
					}
				}
				return out.Flush()
			})
		},
	}
	cmd.Flags().BoolVar(&keysOnly, "keys", false, "omit the values")
	cmd.Flags().StringVar(&prefixFlag, "prefix", "", "only keys that begin with this text; the same as the argument PREFIX")
	return cmd
}

func kvWatch(r *remote) *cobra.Command {
	var o sdk.WatchOptions
	var from string
	var limit uint64
	cmd := &cobra.Command{
		Use: "watch [NAMESPACE/]TABLE [KEY]", Short: "Print the current values of keys, and then their changes", Args: cobra.RangeArgs(1, 2),
		Long: `Print the current values of keys, and then their changes, until interrupted.

A line is "put", the key and the value, or "delete" and the key, with tabs between them. An expiry
is a delete. The line "reset" means that changes were missed: the current values follow, and
replace all earlier ones. With --json, the event "synced" follows the current values.`,
		Example: "  varve kv watch sessions\n  varve kv watch sessions ada --from now\n  varve kv watch shop/prices --prefix fruit/",
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := keyPrefix(args[1:], o.Prefix); err != nil {
				return err
			}
			if len(args) == 2 {
				if o.Key = args[1]; o.Key == "" {
					return usage("the key is empty: omit it to watch all keys")
				}
			}
			return r.onTable(cmd, args[0], func(t *sdk.Table) error {
				if o.Key != "" {
					o.Prefix = "" // The argument takes precedence over VARVE_PREFIX.
				}
				if o.Current = from == "current"; !o.Current && from != "now" {
					o.After = sdk.Version(from)
				}
				return r.printEvents(cmd, t, o, limit)
			})
		},
	}
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys that begin with this text")
	cmd.Flags().StringVar(&from, "from", "current", `where to start: "current" for the current values, "now", or after a version`)
	cmd.Flags().Uint64VarP(&limit, "limit", "n", 0, "stop after this many puts and deletes; 0 means no limit")
	return cmd
}

func (r *remote) printEvents(cmd *cobra.Command, t *sdk.Table, o sdk.WatchOptions, limit uint64) error {
	names := map[sdk.WatchEventKind]string{sdk.WatchPut: "put", sdk.WatchDelete: "delete", sdk.WatchReset: "reset", sdk.WatchSynced: "synced"}
	out, printed := cmd.OutOrStdout(), uint64(0)
	for e, err := range t.Watch(cmd.Context(), o) {
		switch {
		case err != nil:
		case e.Kind == sdk.WatchPut || e.Kind == sdk.WatchDelete:
			err = r.printEntry(out, names[e.Kind], e.TableEntry, e.Kind == sdk.WatchPut)
			printed++
		case r.json:
			err = printJSON(out, keyJSON{Event: names[e.Kind]})
		case e.Kind == sdk.WatchReset:
			_, err = fmt.Fprintln(out, names[e.Kind])
		}
		if err != nil || limit > 0 && printed == limit {
			return err
		}
	}
	return nil
}
