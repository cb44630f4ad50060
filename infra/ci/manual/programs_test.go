//go:build system

package manual

import (
	"slices"
	"testing"
)

// TestExamplesWithPrograms runs the whole of each page that needs curl or jq.
func TestExamplesWithPrograms(t *testing.T) {
	runPages(t, func(blocks []string) []string {
		if slices.ContainsFunc(blocks, needsProgram) {
			return blocks
		}
		return nil
	})
}
