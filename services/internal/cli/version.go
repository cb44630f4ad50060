package cli

import (
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// commit is set by the linker to the hash of the checkout, with "-dirty" appended if it was modified.
var commit string

// build identifies the source that the program was built from.
type build struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`   // empty if the build did not record it
	Modified bool   `json:"modified"` // the working tree had uncommitted changes
}

// thisBuild returns the running program's build.
func thisBuild() build {
	info, _ := debug.ReadBuildInfo()
	return buildOf(Version, commit, info)
}

// buildOf combines what the linker set with what the go command recorded: the commit
// of a build in a checkout, or the module version of `go install PACKAGE@VERSION`.
func buildOf(version, commit string, info *debug.BuildInfo) build {
	b := build{Version: version}
	if info == nil {
		info = new(debug.BuildInfo)
	}
	module, _, _ := strings.Cut(info.Main.Version, "+")
	if pseudo := regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(module); pseudo != nil {
		b.Commit = pseudo[1]
	} else if version == "dev" && strings.HasPrefix(module, "v") {
		b.Version = module
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	if commit != "" {
		b.Commit, b.Modified = strings.CutSuffix(commit, "-dirty")
	}
	return b
}

// String returns the version with the abbreviated commit. Brokers register it, so that the
// cluster's status shows it.
func (b build) String() string {
	switch {
	case b.Commit == "" && b.Version == "dev":
		return "dev (commit unknown)"
	case b.Commit == "":
		return b.Version
	case b.Modified:
		return fmt.Sprintf("%s (commit %.12s, modified)", b.Version, b.Commit)
	}
	return fmt.Sprintf("%s (commit %.12s)", b.Version, b.Commit)
}

func versionCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "version", Short: "Show this program's version, commit and features", Args: cobra.NoArgs,
		Example: "  varve version\n  varve version --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			known := catalog.KnownFeatures()
			v := struct {
				build
				Go           string        `json:"go"`
				FormatLevel  uint16        `json:"formatLevel"`
				PeerProtocol peer.Protocol `json:"peerProtocol"`
				Features     []string      `json:"features"`
			}{thisBuild(), runtime.Version(), catalog.Most(known), peer.NewestProtocol, slices.Sorted(maps.Keys(known))}
			if asJSON {
				return printJSON(cmd.OutOrStdout(), v)
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "varve version %s\nbuilt with     %s\nformat level   %d\npeer protocol  %d\nfeatures       %s\n",
				v.build, v.Go, v.FormatLevel, v.PeerProtocol, strings.Join(v.Features, ", "))
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the version as JSON")
	return cmd
}
