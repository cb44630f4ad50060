package cli

import (
	"bufio"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/services/internal/base/unit"
)

// styled is text that is already escaped and may contain colours.
type styled string

// printLine prints one line and escapes the control characters in its arguments. It ignores write
// errors, so w must be standard error or a writer whose Flush reports them.
func printLine(w io.Writer, format string, args ...any) {
	escaped := make([]any, len(args))
	for i, arg := range args {
		switch arg.(type) {
		case string, error, fmt.Stringer:
			arg = escape(fmt.Sprint(arg))
		}
		escaped[i] = arg
	}
	_, _ = fmt.Fprintln(w, fmt.Sprintf(format, escaped...))
}

// printText writes the lines that text produces, with their tab-separated columns aligned.
func printText(out io.Writer, text func(io.Writer)) error {
	buffer := bufio.NewWriter(out)
	w := tabwriter.NewWriter(buffer, 0, 4, 2, ' ', 0)
	text(w)
	if err := w.Flush(); err != nil {
		return err
	}
	return buffer.Flush()
}

// printHeading prints the titles of a list's columns, unless a program reads the list.
func printHeading(cmd *cobra.Command, w io.Writer, titles string) {
	if isTerminal(cmd.OutOrStdout()) {
		printLine(w, "%s", styled(titles))
	}
}

// printMessages prints a list as one aligned table, or as one line of JSON for each message.
func printMessages[M proto.Message](cmd *cobra.Command, r *remote, heading string, list []M, text func(io.Writer, M)) error {
	if !r.json {
		return printText(cmd.OutOrStdout(), func(w io.Writer) {
			if len(list) > 0 {
				printHeading(cmd, w, heading)
			}
			for _, m := range list {
				text(w, m)
			}
		})
	}
	for _, m := range list {
		if err := r.print(cmd, m, nil); err != nil {
			return err
		}
	}
	return nil
}

// describeRecords describes the records from offset first up to, but not including, offset next.
func describeRecords(first, next uint64) string {
	return fmt.Sprintf("%s, first offset %d, next offset %d", unit.Count(next-min(first, next), "record"), first, next)
}
