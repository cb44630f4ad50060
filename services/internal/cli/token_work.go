package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file shows and pauses the pushes and feeds of revoked tokens.

func workName(w *varvev1.RemainingWork) string {
	if w.GetQueue() == "" {
		return "feed " + w.GetStream()
	}
	return fmt.Sprintf("push %s on %s", w.GetQueue(), w.GetStream())
}

func pauseCommandFor(w *varvev1.RemainingWork) string {
	if w.GetQueue() == "" {
		return fmt.Sprintf("varve stream update %s --feed-paused", w.GetStream())
	}
	return fmt.Sprintf("varve queue pause %s --group %s", w.GetStream(), w.GetQueue())
}

func printRemainingWork(out io.Writer, revoked *sdk.RevokedTokens) {
	for _, w := range revoked.GetRemaining() {
		origin := "was set up by " + w.GetCreator()
		if w.GetCreator() == "" {
			origin = "may have been set up by a revoked token"
		}
		printLine(out, "%s %s, and remains; to pause it, run: %s", workName(w), origin, pauseCommandFor(w))
	}
	if revoked.GetRemainingIncomplete() {
		printLine(out, "not all pushes and feeds could be examined; the audit log shows who has set up each")
	}
}

// appliedRevocation returns the result in the error of a revocation that the bucket has not recorded yet, or nil.
func appliedRevocation(err error) *sdk.RevokedTokens {
	failure, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return nil
	}
	for _, detail := range failure.Details() {
		value, _ := detail.Value() // It is nil for a type that this release does not know.
		if revoked, ok := value.(*sdk.RevokedTokens); ok {
			return revoked
		}
	}
	return nil
}

// offerToPause pauses the work that revoked tokens are known to have set up, with --pause or if the user agrees.
func (r *remote) offerToPause(cmd *cobra.Command, c *sdk.Client, revoked *sdk.RevokedTokens, pause bool) error {
	var known []*varvev1.RemainingWork
	for _, w := range revoked.GetRemaining() {
		if w.GetCreator() != "" {
			known = append(known, w)
		}
	}
	if len(known) == 0 || revoked.GetId() == "root" { // Without the root token, no token is left to pause them with.
		return nil
	}
	if !pause {
		if flagValue(cmd, "yes") == "true" { // A script that rotates a token must not stop its pushes with that flag.
			return nil
		}
		if declined := confirm(cmd, "the next step pauses the pushes and feeds that the revoked tokens have set up (%d)", len(known)); declined != nil {
			return nil // The revocation has succeeded.
		}
	}
	var failures []error
	for _, w := range known {
		if err := r.pauseWork(cmd.Context(), c, w); err != nil {
			failures = append(failures, fmt.Errorf("the token is revoked, but %s was not paused: %w", workName(w), err))
			continue
		}
		printLine(cmd.ErrOrStderr(), "paused %s", workName(w))
	}
	return errors.Join(failures...)
}

func (r *remote) pauseWork(ctx context.Context, c *sdk.Client, w *varvev1.RemainingWork) error {
	ctx, cancel := r.bounded(ctx)
	defer cancel()
	if w.GetQueue() != "" {
		return c.Queue(w.GetStream(), w.GetQueue()).Pause(ctx)
	}
	_, err := c.SetFeedPaused(ctx, w.GetStream(), true)
	return err
}
