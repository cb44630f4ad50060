package acl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/base/groupid"
	"github.com/varve-io/varve/services/internal/security/access"
)

// parseACLs parses lines of PERMISSION USER OPERATION TYPE NAME [HOST]. A name that ends with "..." is
// a prefix, and "~" in a name stands for a space.
func parseACLs(t *testing.T, lines ...string) kadm.DescribedACLs {
	t.Helper()
	var acls kadm.DescribedACLs
	for _, line := range lines {
		words := append(strings.Fields(line), "*")
		acl := kadm.DescribedACL{Principal: "User:" + words[1], Host: words[5], Pattern: kadm.ACLPatternLiteral}
		for _, err := range []error{
			acl.Permission.UnmarshalText([]byte(words[0])),
			acl.Operation.UnmarshalText([]byte(words[2])),
			acl.Type.UnmarshalText([]byte(words[3])),
		} {
			if err != nil {
				t.Fatalf("parsing %q: %v", line, err)
			}
		}
		name, isPrefix := strings.CutSuffix(words[4], "...")
		acl.Name = strings.ReplaceAll(name, "~", " ")
		if isPrefix {
			acl.Pattern = kadm.ACLPatternPrefixed
		}
		acls = append(acls, acl)
	}
	return acls
}

func scopesOf(report Report, name string) []string {
	for _, principal := range report.Principals {
		if principal.Name == name {
			return principal.Scopes
		}
	}
	return nil
}

func TestRulesBecomeScopes(t *testing.T) {
	for _, c := range []struct {
		name   string
		rules  string
		scopes string   // These are the scopes of User:a.
		whys   []string // Each untranslated rule has one of these in its reason, in order.
	}{
		{"producer", "allow a write topic t; allow a describe topic t; allow a idempotent_write cluster kafka-cluster", "append:n/t", nil},
		{"consumer", "allow a read topic t; allow a read group g; allow a describe group g", "group:n/g read:n/t", nil},
		{"reader without a group", "allow a read topic t", "read:n/t", nil},
		{"group without records", "allow a all group *; allow a write topic t", "append:n/t group:n/*", nil},
		{"all", "allow a all topic t...", "read,append,manage:n/t*", nil},
		{"wider rule", "allow a read topic *; allow a read topic t; allow a write topic t", "append:n/t read:n/*", nil},
		{"part of manage", "allow a create topic t", "", []string{"only some"}},
		{"manage from several rules", "allow a create topic *; allow a delete topic t; allow a alter topic t; allow a alter_configs topic t...", "manage:n/t", []string{"only some", "only some"}},
		{"describe alone", "allow a describe topic *; allow a read topic t", "read:n/t", []string{"only this operation"}},
		{"deleting a group alone", "allow a delete group g", "", []string{"only this operation"}},
		{"operation that fits no topic", "allow a cluster_action topic t", "", []string{"No scope allows this"}},
		{"everybody", "allow * read topic t; allow a read group g", "group:n/g read:n/t", nil},
		{"deny inside a prefix", "allow a read topic t...; deny a read topic t1", "", []string{`overlaps DENY User:a READ on TOPIC "t1"`, "cannot deny"}},
		{"deny around a name", "allow a read topic t1; deny a all topic t...", "", []string{"overlaps", "cannot deny"}},
		{"deny beside a name", "allow a read topic t; deny a read topic t1...", "read:n/t", []string{"cannot deny"}},
		{"deny of one operation", "allow a all topic t; deny a write topic *", "read,manage:n/t", []string{"no append scope", "cannot deny"}},
		{"deny of describe", "allow a read topic t; deny a describe topic t", "", []string{"overlaps", "cannot deny"}},
		{"deny from one host", "allow a read topic t; deny a read topic t 10.0.0.1", "", []string{"from host 10.0.0.1", "cannot deny"}},
		{"deny for everybody", "allow a read topic t; deny * read topic t", "", []string{"cannot deny", "overlaps"}},
		{"deny against everybody's rule", "allow * read topic t; deny a read topic t", "", []string{"overlaps", "cannot deny"}},
		{"deny for another", "allow a read topic t; deny b read topic t", "read:n/t", []string{"cannot deny"}},
		{"deny of a group", "allow a read group *; deny a read group g; allow a read topic g", "read:n/g", []string{"no group scope", "cannot deny"}},
		{"deny of deleting a group", "allow a read group *; deny a delete group g; allow a read topic t", "read:n/t", []string{"overlaps DENY User:a DELETE", "cannot deny"}},
		{"deny of deleting another group", "allow a read group g; deny a delete group h; deny a delete topic g", "group:n/g", []string{"cannot deny", "cannot deny"}},
		{"host", "allow a read topic t 10.0.0.1", "", []string{"any host"}},
		{"star in a literal name", "allow a read topic t*", "", []string{"No topic"}},
		{"star as a prefix", "allow a read topic *...", "", []string{"No topic"}},
		{"slash", "allow a read topic t/", "", []string{"No topic"}},
		{"empty prefix", "allow a read topic ...", "", []string{"empty"}},
		{"escaped group", "allow a read group Order~Service; allow a read group g*", "group:n/id:Order=20Service group:n/id:g=2A", nil},
		{"prefix of groups", "allow a read group app-...", "group:n/app-*", nil},
		{"escaped prefix of groups", "allow a read group my~app...", "group:n/id:my=20app*", nil},
		{"prefix of all escaped groups", "allow a read group id:...", "", []string{"escaped names"}},
		{"dots as a prefix of groups", "allow a read group ....", "", []string{"only dots"}},
		{"long prefix of groups", "allow a read group " + strings.Repeat("~", 70) + "...", "", []string{"too long"}},
		{"transactional id", "allow a write transactional_id x", "", []string{"transactional ids"}},
		{"cluster", "allow a all cluster kafka-cluster", "", []string{"operators"}},
		{"describing the cluster", "allow a describe cluster kafka-cluster", "", []string{"monitor"}},
		{"creating any topic", "allow a create cluster kafka-cluster", "", []string{"also allows deleting"}},
		{"cluster rights that scopes include", "allow a create cluster kafka-cluster; allow a describe cluster kafka-cluster; allow a all topic *", "read,append,manage:n/*", nil},
		{"delegation token", "allow a describe delegation_token x", "", []string{"no such resource"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			report := Translate(parseACLs(t, strings.Split(c.rules, ";")...), "n")
			scopes := scopesOf(report, "User:a")
			if got := strings.Join(scopes, " "); got != c.scopes {
				t.Errorf("scopes = %q, want %q", got, c.scopes)
			}
			if err := access.CheckRuleScopes(scopes); err != nil {
				t.Errorf("a token with the scopes %q is refused: %v", scopes, err)
			}
			hasReason := func(r Rule, why string) bool { return strings.Contains(r.Why, why) }
			if !slices.EqualFunc(report.Untranslated, c.whys, hasReason) {
				t.Errorf("untranslated = %q, want reasons with %q", report.Untranslated, c.whys)
			}
		})
	}
}

func TestNotesSayOnceWhatElseAVerbAllows(t *testing.T) {
	for rules, want := range map[string][]string{
		"allow a read topic t":                           nil,
		"allow a write topic t; deny a write topic *":    nil,
		"allow a all topic t; allow b write topic u":     nil,
		"allow a read group g; allow b read group h":     {"deleting the group"},
		"allow a read group g; allow b write topic t...": {"deleting the group"},
	} {
		got := Translate(parseACLs(t, strings.Split(rules, ";")...), "n").Notes
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s: notes = %q, want notes with %q", rules, got, want)
		}
	}
}

func TestReportAsJSON(t *testing.T) {
	for want, acls := range map[string]kadm.DescribedACLs{
		`{"principals":[],"untranslated":[]}`: nil,
		`{"principals":[{"name":"User:*","scopes":[]},{"name":"User:a","scopes":["read:n/t"]}],"untranslated":[{"principal":"User:*",` +
			`"text":"ALLOW User:* WRITE on TOPIC PREFIXED \"t\" from host ::1",` +
			`"why":"A token works from any host, so this rule gives no scope. Limit the hosts with a firewall."}]}`: parseACLs(t, "allow a read topic t", "allow * write topic t... ::1"),
	} {
		got, err := json.Marshal(Translate(acls, "n"))
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != want {
			t.Errorf("report = %s, want %s", got, want)
		}
	}
}

func TestInvalidNamespaceGivesNoScopes(t *testing.T) {
	report := Translate(parseACLs(t, "allow a read topic t"), "n/other")
	if len(scopesOf(report, "User:a")) != 0 || len(report.Untranslated) != 1 {
		t.Errorf("report = %v, want no scope and one untranslated rule", report)
	}
}

func TestUnknownPatternDeniesAllAndAllowsNothing(t *testing.T) {
	acls := parseACLs(t, "allow a read topic t", "deny a read topic u", "allow a write topic u")
	acls[1].Pattern = kmsg.ACLResourcePatternTypeUnknown
	acls[2].Pattern = kmsg.ACLResourcePatternTypeUnknown
	if got := scopesOf(Translate(acls, "n"), "User:a"); len(got) != 0 {
		t.Errorf("scopes = %q, want none", got)
	}
}

func TestScopesThatFitNoTokenAreNamed(t *testing.T) {
	for _, c := range []struct{ count, nameLength int }{{32, 2}, {33, 2}, {32, 121}, {32, 122}} {
		var lines []string
		for i := range c.count {
			lines = append(lines, fmt.Sprintf("allow a read topic %0*d", c.nameLength, i))
		}
		report := Translate(parseACLs(t, lines...), "n")
		want := access.CheckRuleScopes(scopesOf(report, "User:a")) != nil
		if got := len(report.Untranslated) > 0; got != want {
			t.Errorf("%d names of %d bytes: reported as too many = %t, want %t", c.count, c.nameLength, got, want)
		}
	}
}

func TestLongGroupIDEndsWithAHash(t *testing.T) {
	got := groupid.Name(strings.Repeat("a", 250))
	want := "id:" + strings.Repeat("a", 197) + "+3f3e35e0a775d9b1d5ec2eccca06381c"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("name of a long group id (-want +got):\n%s", diff)
	}
}
