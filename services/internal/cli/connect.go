package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// serverGrace is how long a command looks for a server before it reports that none runs.
	// It covers a server that was started at the same moment, which listens before it does anything else.
	serverGrace = 1500 * time.Millisecond
	// serverPoll is the time between two connection attempts during serverGrace.
	serverPoll = 50 * time.Millisecond
)

// errNoAnswer means that a connection was neither accepted nor refused, as on a slow network.
var errNoAnswer = errors.New("no answer so far")

// requireServer returns an error if no server accepts a connection within serverGrace. If the
// attempts merely get no answer, it prints a notice and leaves the decision to the command's timeout.
func requireServer(cmd *cobra.Command, servers string) error {
	err := findServer(cmd.Context(), servers)
	switch {
	case err == nil || cmd.Context().Err() != nil:
		return nil // After a signal, the command reports the interruption in its own words.
	case errors.Is(err, errNoAnswer):
		announceWait(cmd, servers, err)
		return nil
	case cmd.Flags().Lookup("timeout") != nil:
		return fmt.Errorf("%s; --timeout waits for a server", noServer(cmd, servers, err))
	default:
		return errors.New(noServer(cmd, servers, err))
	}
}

// watchForServer is requireServer for a command that waits: it only prints the notice, in the
// background. The caller calls stop when the command ends.
func watchForServer(cmd *cobra.Command, servers string) (stop func()) {
	ctx, cancel := context.WithCancel(cmd.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if err := findServer(ctx, servers); err != nil && ctx.Err() == nil {
			announceWait(cmd, servers, err)
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

// waitsForServer reports whether a command was asked to wait: it was given a --timeout, it has no
// time limit by default, or it follows a stream. Such a command may start before its server does.
func waitsForServer(cmd *cobra.Command) bool {
	timeout, follow := cmd.Flags().Lookup("timeout"), cmd.Flags().Lookup("follow")
	return timeout != nil && (timeout.Changed || timeout.Value.String() == "0") || follow != nil && follow.Value.String() == "true" ||
		cmd.Name() == "status" && cmd.Flags().Changed("wait")
}

func announceWait(cmd *cobra.Command, servers string, cause error) {
	_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "varve: %s; waiting for it\n", escape(noServer(cmd, servers, cause)))
}

func noServer(cmd *cobra.Command, servers string, cause error) string {
	if name := contextInUse(cmd); name != "" {
		servers += fmt.Sprintf(" of context %q", name)
	}
	return fmt.Sprintf(`no server is running at %s (%v): start one with "varve dev", or give its address with --server`, servers, cause)
}

// findServer tries all addresses at the same time until one accepts a connection, for at most serverGrace.
func findServer(ctx context.Context, servers string) error {
	ctx, cancel := context.WithTimeout(ctx, serverGrace)
	defer cancel()
	addresses := strings.Split(servers, ",")
	failures := make([]error, len(addresses))
	var dialers sync.WaitGroup
	for i, address := range addresses {
		dialers.Go(func() {
			if failures[i] = awaitListener(ctx, strings.TrimSpace(address)); failures[i] == nil {
				cancel()
			}
		})
	}
	dialers.Wait()
	cause := failures[0]
	for _, err := range failures {
		if err == nil {
			return nil
		}
		if errors.Is(err, errNoAnswer) {
			cause = err
		}
	}
	return cause
}

// awaitListener connects to an address until that succeeds or ctx ends. It returns nil for an
// address that it cannot judge: one that is malformed, or that is reached through a proxy.
func awaitListener(ctx context.Context, address string) error {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return nil
	}
	if proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: u}); proxy != nil {
		return nil
	}
	port := u.Port()
	if port == "" {
		port = u.Scheme
	}
	cause := errNoAnswer
	for ctx.Err() == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), port))
		if err == nil {
			_ = conn.Close() // Nothing was sent.
			return nil
		}
		if failure, ok := errors.AsType[*net.OpError](err); ok && !failure.Timeout() && ctx.Err() == nil {
			cause = failure.Err
		}
		job.Sleep(ctx, serverPoll)
	}
	return cause
}
