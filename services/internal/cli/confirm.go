package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// asksFirst gives --yes to a command that calls [confirm].
func asksFirst(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("yes", false, "do not ask for confirmation on a terminal")
	return cmd
}

// confirm asks a question before a change that cannot be undone. Without a terminal, the answer is yes.
func confirm(cmd *cobra.Command, format string, args ...any) error {
	if flagValue(cmd, "yes") == "true" || !isTerminal(cmd.InOrStdin()) || !isTerminal(cmd.OutOrStdout()) || !isTerminal(cmd.ErrOrStderr()) {
		return nil
	}
	_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "%s? This cannot be undone. [y/N] ", escape(fmt.Sprintf(format, args...)))
	answers := make(chan string, 1)
	go func() { // A read of the terminal cannot be interrupted, so after a signal this ends with the process.
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
		return errors.New("nothing was changed")
	case <-cmd.Context().Done():
		cmd.Annotations = ifInterrupted("nothing was changed")
		return context.Cause(cmd.Context())
	}
}
