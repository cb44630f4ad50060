package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// defaultServer is where a server listens unless it is told otherwise.
const defaultServer = "127.0.0.1:4400"

// remote is what every command that talks to a server shares.
type remote struct {
	server string
	json   bool
	wait   time.Duration // for the answer of a single call; 0: for ever
}

func (r *remote) bind(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVarP(&r.server, "server", "s", defaultServer, "HOST:PORT of a server, or several separated by commas")
	cmd.PersistentFlags().BoolVar(&r.json, "json", false, "print JSON instead of text")
}

// bindCall is bind for commands that are one call, which give up at some time.
func (r *remote) bindCall(cmd *cobra.Command) {
	r.bind(cmd)
	cmd.PersistentFlags().DurationVar(&r.wait, "timeout", 30*time.Second, "longest time to wait for the server's answer; 0 means no limit")
}

// call runs f, which is one call, with a client, and closes it afterwards.
func (r *remote) call(cmd *cobra.Command, f func(*sdk.Client) error) error {
	return r.calls(cmd, func(c *sdk.Client) error {
		ctx, cancel := r.bounded(cmd.Context())
		defer cancel()
		cmd.SetContext(ctx)
		return f(c)
	})
}

// calls is call for work of any length, which bounds the single calls itself.
func (r *remote) calls(cmd *cobra.Command, f func(*sdk.Client) error) (err error) {
	if err := load(cmd, ""); err != nil {
		return err
	}
	if r.wait < 0 {
		return usage("--timeout is %s: it must not be negative", unit.Duration(r.wait))
	}
	servers, o, err := connection(cmd, r.server)
	if err != nil {
		return &run.UsageError{Err: err}
	}
	o.Events.Retry = notice(cmd.ErrOrStderr())
	c, err := sdk.Dial(servers, o)
	if err != nil {
		return &run.UsageError{Err: err}
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if waitsForServer(cmd) {
		defer watchForServer(cmd, r.server)()
	} else if err := requireServer(cmd, r.server); err != nil {
		return err
	}
	if err := checkCertificates(cmd.Context(), servers, o.TLS); err != nil {
		return err
	}
	return f(c)
}

// bounded is the context of a single call.
func (r *remote) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.wait > 0 {
		return context.WithTimeout(ctx, r.wait)
	}
	return context.WithCancel(ctx)
}

// notice returns a function that reports why a call is retried, at most every five seconds.
func notice(w io.Writer) func(error, time.Duration) {
	const every = 5 * time.Second
	var mu sync.Mutex
	var last time.Time
	return func(err error, _ time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) < every {
			return
		}
		last = time.Now()
		_, _ = fmt.Fprintf(w, "varve: %s; retrying\n", escape(err.Error()))
	}
}

// print writes one message: as JSON, or as the lines that text makes of it.
func (r *remote) print(cmd *cobra.Command, m proto.Message, text func(io.Writer)) error {
	if !r.json {
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 4, 2, ' ', 0)
		text(w)
		return w.Flush()
	}
	b, err := protojson.Marshal(m)
	if err != nil {
		return err
	}
	return printJSON(cmd.OutOrStdout(), json.RawMessage(b))
}

// printJSON writes one value on one line.
func printJSON(w io.Writer, v any) error {
	b, err := json.Marshal(v) // also takes protojson's random spaces away
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", b)
	return err
}

// usage makes an error of the command line.
func usage(format string, args ...any) error {
	return &run.UsageError{Err: fmt.Errorf(format, args...)}
}

// parseFrom parses the value of a flag that names a position in a shard.
func parseFrom(flag, s string) (sdk.ReadOption, error) {
	p, err := unit.ParsePosition(s, time.Now())
	if err != nil {
		return nil, usage("--%s: %w", flag, err)
	}
	switch p.Kind {
	case unit.Earliest:
		return sdk.FromStart(), nil
	case unit.Latest:
		return sdk.FromTail(), nil
	case unit.FromEnd:
		return sdk.FromLast(p.N), nil
	case unit.AtOffset:
		return sdk.FromOffset(p.N), nil
	default:
		return sdk.FromTime(p.Time), nil
	}
}
