package cli

import (
	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

// notePausedQueues names the queues that an undelete has brought back.
func notePausedQueues(cmd *cobra.Command, c *sdk.Client, stream string) {
	const effect = "jobs that were finished or cancelled after the snapshot run again"
	names, err := c.Queues(cmd.Context(), stream)
	if err != nil { // The token may allow an undelete, and nothing on the stream.
		printLine(cmd.ErrOrStderr(), "varve: if the stream has queues, they are paused; after `varve queue resume %s GROUP`, %s", stream, effect)
	}
	for _, name := range names {
		printLine(cmd.ErrOrStderr(), "varve: queue %s is paused; after `varve queue resume %s %s`, %s", name, stream, name, effect)
	}
}

// queueArguments returns what a command needs to name a queue.
func queueArguments(stream, group string) string {
	return qualifyStream(stream) + " --group " + group
}
