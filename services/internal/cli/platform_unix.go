//go:build unix

package cli

import (
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// serverCommands returns the commands that run a server or open its files.
func serverCommands() []*cobra.Command {
	return []*cobra.Command{devCommand(), serverCommand(), doctorCommand(), restoreCommand(), backupCommand(), fsckCommand(), walCommand(), segmentCommand()}
}

// offlineMemberCommands returns the member commands that open a server's files.
func offlineMemberCommands() []*cobra.Command { return []*cobra.Command{memberAlone()} }

// windowSize returns the size of a terminal, or zeros if the file is not a terminal.
func windowSize(f *os.File) (rows, columns int) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Row), int(size.Col)
}
