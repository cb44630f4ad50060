package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

// This file passes on the questions of the server, which refuses a destructive request until it is confirmed.

// callAsking is [remote.call] for a command with [asksFirst]. If the server wants a confirmation, it asks and runs f again.
func (r *remote) callAsking(cmd *cobra.Command, f func(*sdk.Client) error) error {
	outer := cmd.Context()
	return r.calls(cmd, func(c *sdk.Client) error {
		return r.asking(cmd, func(ctx context.Context) error {
			cmd.SetContext(ctx)
			defer cmd.SetContext(outer)
			return f(c)
		})
	})
}

// asking runs do, and once more with a confirmation if the server wants one and gets it. Each run has its own timeout.
func (r *remote) asking(cmd *cobra.Command, do func(context.Context) error) error {
	attempt := func(ctx context.Context) error {
		ctx, cancel := r.bounded(ctx)
		defer cancel()
		return do(ctx)
	}
	err := attempt(cmd.Context())
	losses, onlyQuestions := lossesIn(err)
	if !onlyQuestions {
		return err
	}
	loss := strings.Join(losses, "; ")
	if err := confirm(cmd, "%s", loss); err != nil {
		return err
	}
	if flagValue(cmd, "yes") == "true" {
		warnf(cmd.ErrOrStderr(), "%s", loss)
	}
	return attempt(sdk.Confirmed(cmd.Context()))
}

// lossesIn returns what the server has said would be lost. It reports whether err consists only of such questions.
func lossesIn(err error) (losses []string, onlyQuestions bool) {
	joined, several := err.(interface{ Unwrap() []error })
	if !several {
		return []string{detailOf(err).GetMessage()}, errors.Is(err, sdk.ErrUnconfirmed)
	}
	for _, one := range joined.Unwrap() {
		more, ok := lossesIn(one)
		if !ok {
			return nil, false
		}
		losses = append(losses, more...)
	}
	return losses, true
}
