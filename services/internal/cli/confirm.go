package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// errDeclined is the result of an answer other than yes.
var errDeclined = errors.New("nothing was changed")

// asksFirst adds the flag --yes to a command that calls [confirm].
func asksFirst(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("yes", false, "confirm without being asked; a script needs this, because only a terminal is asked")
	return cmd
}

// confirm asks for confirmation before a change that cannot be undone. The text is a clause that says what the change would do, such as
// "this deletes snapshot 1-42". Without a terminal the question cannot be answered, so only --yes confirms.
func confirm(cmd *cobra.Command, format string, args ...any) error {
	if flagValue(cmd, "yes") == "true" {
		return nil
	}
	effect := fmt.Sprintf(format, args...)
	if !isTerminal(cmd.InOrStdin()) || !isTerminal(cmd.ErrOrStderr()) {
		return usage("%s: add --yes to confirm", effect)
	}
	_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "varve: %s. Continue? [y/N] ", escape(effect))
	answers := make(chan string, 1)
	go func() { // A read of the terminal cannot be interrupted, so after a signal this goroutine runs until the process exits.
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
		return errDeclined
	case <-cmd.Context().Done():
		cmd.Annotations = ifInterrupted("nothing was changed")
		return context.Cause(cmd.Context())
	}
}
