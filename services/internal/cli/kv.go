package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
)

func kvCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use: "kv", Short: "Use key-value tables and counters", RunE: needVerb,
		Long: `Use key-value tables and counters.

A table is a compacted stream. "varve stream" lists, describes, updates and deletes tables.`,
	}
	r.bindCall(cmd)
	cmd.AddCommand(kvCreate(r), kvPut(r), kvGet(r), kvDelete(r), kvList(r), kvWatch(r), kvAdd(r))
	return cmd
}

// onTable runs f with a table. The timeout bounds opening the table, and f bounds its own calls.
func (r *remote) onTable(cmd *cobra.Command, name string, f func(*sdk.Table) error) error {
	return r.calls(cmd, func(c *sdk.Client) error {
		ctx, cancel := r.bounded(cmd.Context())
		defer cancel()
		t, err := c.Table(ctx, name)
		if err != nil {
			return err
		}
		return f(t)
	})
}

// onKey is onTable for a single call.
func (r *remote) onKey(cmd *cobra.Command, name string, f func(context.Context, *sdk.Table) error) error {
	return r.onTable(cmd, name, func(t *sdk.Table) error {
		ctx, cancel := r.bounded(cmd.Context())
		defer cancel()
		return f(ctx, t)
	})
}

func kvCreate(r *remote) *cobra.Command {
	s := settings{compact: true, table: true}
	var o sdk.CreateOptions
	cmd := &cobra.Command{
		Use: "create [NAMESPACE/]TABLE", Short: "Create a table", Args: cobra.ExactArgs(1),
		Long:    "Create a table. This is the same as \"varve stream create --compact --table\".",
		Example: "  varve kv create sessions\n  varve kv create shop/prices --shards 4",
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				o.Settings = s.message(cmd)
				st, err := c.CreateStream(cmd.Context(), args[0], o)
				if err != nil {
					return withFlagNames(err)
				}
				return r.print(cmd, st, func(w io.Writer) { printLine(w, "created table %s, incarnation %d", st.GetName(), st.GetIncarnation()) })
			})
		},
	}
	cmd.Flags().Uint32Var(&o.Shards, "shards", 0, "number of shards, 1 to 256, which cannot be changed later; 0 uses the namespace's default")
	cmd.Flags().StringVar(&o.RequestID, "request-id", "", "any text; repeating the command with the same id succeeds instead of reporting that the table exists")
	s.bind(cmd, "namespace")
	s.bindCompaction(cmd)
	return cmd
}

// writeFlags are the flags of the commands that change a key.
type writeFlags struct {
	ttl              time.Duration
	ifAbsent         bool
	version, request string
}

// bind adds the flags. A command that stores no value passes no help for --ttl.
func (w *writeFlags) bind(cmd *cobra.Command, ttlHelp string) {
	f := cmd.Flags()
	if ttlHelp != "" {
		f.DurationVar(&w.ttl, "ttl", 0, ttlHelp)
		f.BoolVar(&w.ifAbsent, "if-absent", false, "fail if the key exists")
	}
	f.StringVar(&w.version, "if-version", "", "fail unless the key exists and has this version")
	f.StringVar(&w.request, "request-id", "", "any text; for 10 minutes, repeating the command with the same id changes nothing and gives the first answer")
}

func (w *writeFlags) options(cmd *cobra.Command) ([]sdk.WriteOption, error) {
	options, versioned := []sdk.WriteOption{sdk.RequestID(w.request)}, cmd.Flags().Changed("if-version")
	switch {
	case w.ifAbsent && versioned:
		return nil, usage("--if-absent and --if-version exclude each other: a key that has a version is not absent")
	case w.ttl != 0 && w.ttl < time.Millisecond:
		return nil, usage("--ttl %v is too short: the minimum is 1ms", w.ttl)
	case w.ifAbsent:
		options = append(options, sdk.IfAbsent())
	case versioned:
		options = append(options, sdk.IfVersion(sdk.Version(w.version)))
	}
	if w.ttl != 0 {
		options = append(options, sdk.TTL(w.ttl))
	}
	return options, nil
}

// change runs a write and prints its result, as one line of text or as JSON.
func (w *writeFlags) change(cmd *cobra.Command, r *remote, table string, write func(context.Context, *sdk.Table, []sdk.WriteOption) (text string, object any, err error)) error {
	return r.onKey(cmd, table, func(ctx context.Context, t *sdk.Table) error {
		options, err := w.options(cmd)
		if err != nil {
			return err
		}
		text, object, err := write(ctx, t, options)
		if err != nil {
			return err
		}
		if r.json {
			return printJSON(cmd.OutOrStdout(), object)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), escape(text))
		return err
	})
}

func kvPut(r *remote) *cobra.Command {
	var w writeFlags
	cmd := &cobra.Command{
		Use: "put [NAMESPACE/]TABLE KEY [VALUE]", Short: "Set a key and print its new version", Args: cobra.RangeArgs(2, 3),
		Long: "Set a key and print its new version. Without VALUE, the value is all of standard input.",
		Example: `  varve kv put sessions ada online --ttl 30m
  varve kv put locks backup host-1 --if-absent --ttl 1m
  varve kv put files logo < logo.png`,
		RunE: func(cmd *cobra.Command, args []string) error {
			value, err := valueArgument(cmd, args[2:])
			if err != nil {
				return err
			}
			return w.change(cmd, r, args[0], func(ctx context.Context, t *sdk.Table, o []sdk.WriteOption) (string, any, error) {
				version, err := t.Put(ctx, args[1], value, o...)
				return string(version), map[string]any{"version": version}, err
			})
		},
	}
	w.bind(cmd, "delete the key this long after the write, such as 30s; 0 means never")
	return cmd
}

// valueArgument returns the argument if there is one, and otherwise standard input.
func valueArgument(cmd *cobra.Command, args []string) ([]byte, error) {
	if len(args) > 0 {
		return []byte(args[0]), nil
	}
	if isTerminal(cmd.InOrStdin()) {
		return nil, usage("give the value as an argument or on standard input; usage: %s", cmd.UseLine())
	}
	type input struct {
		value []byte
		err   error
	}
	read := make(chan input, 1)
	go func() { // A read of standard input cannot be canceled, so an abandoned one ends with the process.
		value, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), batch.MaxBatch+1))
		if len(value) > batch.MaxBatch {
			err = fmt.Errorf("standard input has more than %d bytes, which no table takes as a value", batch.MaxBatch)
		}
		read <- input{value, err}
	}()
	select {
	case in := <-read:
		return in.value, in.err
	case <-cmd.Context().Done():
		return nil, unfinished(cmd.Context(), "nothing was stored")
	}
}

func kvDelete(r *remote) *cobra.Command {
	var w writeFlags
	cmd := &cobra.Command{
		Use: "delete [NAMESPACE/]TABLE KEY", Short: "Delete a key", Args: cobra.ExactArgs(2),
		Long:    "Delete a key. Without --if-version, this succeeds even if the key is absent.\nTo delete a whole table, use \"varve stream delete\".",
		Example: "  varve kv delete sessions ada",
		RunE: func(cmd *cobra.Command, args []string) error {
			return w.change(cmd, r, args[0], func(ctx context.Context, t *sdk.Table, o []sdk.WriteOption) (string, any, error) {
				return "deleted " + args[1], entryJSON("delete", sdk.TableEntry{Key: args[1]}, false), t.Delete(ctx, args[1], o...)
			})
		},
	}
	w.bind(cmd, "")
	return cmd
}

func kvAdd(r *remote) *cobra.Command {
	var w writeFlags
	var negative string
	cmd := &cobra.Command{
		Use: "add [NAMESPACE/]TABLE KEY [AMOUNT]", Short: "Add to a counter and print the sum", Args: cobra.RangeArgs(2, 3),
		Long: `Add to a counter and print the sum. AMOUNT may be negative, and is 1 if it is omitted.

A counter is a value that holds a decimal 64-bit integer. An absent key counts as 0.`,
		Example: "  varve kv add stats visits\n  varve kv add stock apples -3",
		RunE: func(cmd *cobra.Command, args []string) error {
			amount := cmp.Or(negative, "1")
			if len(args) == 3 && negative != "" {
				return usage("there are two amounts, %q and %s: give one", args[2], negative)
			} else if len(args) == 3 {
				amount = args[2]
			}
			delta, err := strconv.ParseInt(amount, 10, 64)
			if err != nil {
				return usage("the amount %.100q is not a 64-bit integer", amount)
			}
			return w.change(cmd, r, args[0], func(ctx context.Context, t *sdk.Table, o []sdk.WriteOption) (string, any, error) {
				sum, err := t.Add(ctx, args[1], delta, o...)
				return strconv.FormatInt(sum, 10), map[string]any{"sum": sum}, err
			})
		},
	}
	w.bind(cmd, "delete the counter this long after the write; 0 keeps its expiry")
	// The flag parser takes a negative number for a row of short flags, so each digit is one.
	for _, digit := range "0123456789" {
		name := "digit-" + string(digit)
		cmd.Flags().BoolFuncP(name, string(digit), "a digit of a negative amount", func(string) error {
			negative = cmp.Or(negative, "-") + string(digit)
			return nil
		})
		cmd.Flags().Lookup(name).Hidden = true
	}
	return cmd
}
