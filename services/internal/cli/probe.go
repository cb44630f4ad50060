package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// maxProbeAnswer bounds the text that a probe prints.
const maxProbeAnswer = 4 << 10

func probeCommand() *cobra.Command {
	var address string
	var live bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "probe",
		Short: "Check whether the server on this machine is ready",
		Long: `Ask a server whether it is ready, print the answer, and exit with code 0 if it is and 1 if it
is not. This is the health check of the container image, which has no shell and no curl.

The command asks /readyz at the server's --admin-listen address. It needs no token.`,
		Example: "  varve probe\n  varve probe --live --admin-listen 127.0.0.1:4401",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			host, port, err := net.SplitHostPort(address)
			if err != nil {
				return usage("--admin-listen: %q is not HOST:PORT, as in 127.0.0.1:4401", address)
			}
			if timeout <= 0 {
				return usage("--timeout must be above 0")
			}
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host = "127.0.0.1"
			}
			target := url.URL{Scheme: "http", Host: net.JoinHostPort(host, port), Path: "/readyz"}
			if live {
				target.Path = "/healthz"
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			answer, err := askProbe(ctx, target.String())
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), escapeLines(answer))
			}
			return err
		},
	}
	cmd.Flags().StringVar(&address, "admin-listen", "127.0.0.1:4401", "the server's --admin-listen address; a wildcard host means this machine")
	cmd.Flags().BoolVar(&live, "live", false, "check only that the server has started and is not stopping (/healthz)")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Second, "longest time to wait for the answer")
	return cmd
}

// askProbe returns the text of a successful probe. It uses no proxy and follows no redirect.
func askProbe(ctx context.Context, target string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", usage("--admin-listen: %w", err)
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return "", fmt.Errorf("no answer from %s: %w; check that the server runs with this --admin-listen", target, err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxProbeAnswer))
	if err != nil {
		return "", fmt.Errorf("reading the answer of %s: %w", target, err)
	}
	answer := strings.TrimSpace(string(body))
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s answered %d: %s", target, response.StatusCode, answer)
	}
	return answer, nil
}
