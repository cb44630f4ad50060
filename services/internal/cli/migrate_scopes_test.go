package cli

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/services/internal/cli/migrate"
	"github.com/varve-io/varve/services/internal/cli/migrate/acl"
)

func TestNotesOnScopesArePrintedOnce(t *testing.T) {
	var out strings.Builder
	printScopes(&out, &migrate.Report{Access: acl.Report{
		Principals: []acl.Principal{{Name: "User:a", Scopes: []string{"append:n/t"}}, {Name: "User:b", Scopes: []string{"append:n/u"}}},
		Notes:      []string{"This is a note."},
	}})
	const want = "\nScopes that replace the ACLs:\n  User:a: append:n/t\n  User:b: append:n/u\nThis is a note.\n"
	if out.String() != want {
		t.Errorf("output = %q, want %q", out.String(), want)
	}
}
