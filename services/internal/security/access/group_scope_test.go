package access

import (
	"slices"
	"strings"
	"testing"
)

func scopesIn(t *testing.T, text string) scopes {
	t.Helper()
	list, err := parseScopes(strings.Fields(text))
	if err != nil {
		t.Fatal(err)
	}
	return storedScopes(list.strings())
}

func TestAGroupScopeCoversOnlyItsGroups(t *testing.T) {
	groups := strings.Fields("a/team a/team-x a/id:team-x=20y a/id:Order=20Service a/idle a/x:y a/id:x=3Ay=20z b/team")
	for target, want := range map[string]string{
		"a/team":               "a/team",
		"a/team*":              "a/team a/team-x a/id:team-x=20y",
		"a/i*":                 "a/idle",
		"a/x:*":                "a/x:y a/id:x=3Ay=20z",
		"a/id:Order=20Service": "a/id:Order=20Service",
		"a/id:Order=20*":       "a/id:Order=20Service",
		"a/*":                  strings.Join(groups[:len(groups)-1], " "),
		"a":                    strings.Join(groups[:len(groups)-1], " "),
		"*":                    strings.Join(groups, " "),
	} {
		list := scopesIn(t, "group:"+target)
		for _, name := range groups {
			if got, want := list.allow(action(Group, name)), slices.Contains(strings.Fields(want), name); got != want {
				t.Errorf("group:%s allows the group %s = %t, want %t", target, name, got, want)
			}
			for _, verb := range []Verb{Describe, Read, Append, Consume, Manage, Tokens, Cluster, Monitor} {
				if list.allow(action(verb, name)) {
					t.Errorf("group:%s allows %s on the stream %s", target, verb, name)
				}
			}
		}
	}
	if scopesIn(t, "read:a group:*").allow(Action{Verb: Describe, Namespace: "b"}) {
		t.Error("group:* shows a namespace in which the token has no other scope")
	}
	if scopesIn(t, "all:*").limitGroups() {
		t.Error("the verb all restricts a token to some groups")
	}
}

func TestMalformedGroupScopesAreRefused(t *testing.T) {
	for _, text := range []string{
		"group", "group:", "group:a/", "group:a/b/c", "group:a/b*c", "group:a/**", "group:*/g", "group:a/Order Service",
		"read,group:a/g", "group,read:a/g", "group,group:a/g", "all,group:*",
	} {
		if s, err := parseScope(text); err == nil {
			t.Errorf("scope %q is accepted as %s, want an error", text, s)
		}
	}
}

func TestReadCountsAsConsumeOnlyWithAGroupScopeInItsNamespace(t *testing.T) {
	for text, want := range map[string]bool{
		"read:a/s": false, "read:a/s group:a/g": true, "read:a/s group:*": true, "read:a/s group:b/g": false,
		"read:a/t group:a/s": false, "append,manage:a group:a/g": false,
	} {
		if got := scopesIn(t, text).allow(action(Consume, "a/s")); got != want {
			t.Errorf("%s allows consuming a/s = %t, want %t", text, got, want)
		}
	}
}

func TestWhoMayPassOnAGroupScope(t *testing.T) {
	for _, c := range []struct {
		issuer, wanted string
		token, jwt     bool
	}{
		{"all:*", "group:*", true, true},
		{"all:a", "group:a/g", true, true},
		{"all:a", "group:*", false, false},
		{"all:a", "group:b/g", false, false},
		{"all:a/*", "group:a/g", false, false},
		{"consume,manage:a", "group:a/g", false, true},
		{"tokens,read,consume:a", "group:a/g", false, false},
		{"tokens,manage:a", "group:a/g", false, false},
		{"tokens,read:a/s group:a/g*", "group:a/g1", true, true},
		{"tokens,read:a/s group:a/g", "group:a/g*", false, false},
		{"tokens,read:a/s group:a/i*", "group:a/id:*", false, false},
		{"tokens,read:a/s group:a/g", "read:a/g", false, false},
		{"all:* group:a/g", "group:a/h", false, false},
		{"tokens,read:a group:*", "group:b/g", false, false},
		{"tokens,read:a read:b group:b/g", "group:b/g", false, true},
	} {
		issuer, wanted := scopesIn(t, c.issuer), scopesIn(t, c.wanted)
		if _, lacks := issuer.lacking(wanted, Tokens.bit()); lacks == c.token {
			t.Errorf("%s may issue a token with %s = %t, want %t", c.issuer, c.wanted, !lacks, c.token)
		}
		if _, lacks := issuer.lacking(wanted, 0); lacks == c.jwt {
			t.Errorf("%s may issue a JWT with %s = %t, want %t", c.issuer, c.wanted, !lacks, c.jwt)
		}
	}
}
