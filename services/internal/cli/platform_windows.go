package cli

import (
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/windows"
)

// serverCommands returns placeholders, because the write-ahead log needs a Unix file system.
func serverCommands() []*cobra.Command {
	return unixOnly("dev", "server", "doctor", "restore", "backup", "fsck", "wal", "segment")
}

func offlineMemberCommands() []*cobra.Command { return unixOnly("alone") }

func clusterTakeBack() *cobra.Command { return unixOnly("take-back")[0] }

// unixOnly returns commands that explain why they are missing on Windows.
func unixOnly(names ...string) (commands []*cobra.Command) {
	for _, name := range names {
		commands = append(commands, &cobra.Command{
			Use: name, Short: "Available on Linux and macOS only", DisableFlagParsing: true,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return usage("%s is not available on Windows, which has only the client commands: run it on Linux or macOS, in WSL, or in a container", cmd.CommandPath())
			},
		})
	}
	return commands
}

// windowSize returns the size of a console, or zeros if the file is not a console.
func windowSize(f *os.File) (rows, columns int) {
	var info windows.ConsoleScreenBufferInfo
	if windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info) != nil {
		return 0, 0
	}
	return int(info.Window.Bottom-info.Window.Top) + 1, int(info.Window.Right-info.Window.Left) + 1
}
