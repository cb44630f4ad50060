package access

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

func TestSignInLastsAWorkingDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t, groupRule)
		a, b := p.broker(oidc.Options{}), p.broker(oidc.Options{})
		s, err := b.signIn()
		succeeds(t, err)
		for hour := range 8 {
			succeeds(t, a.read(Bearer(s.Token)))
			p.locked(func() { p.rotate(); p.renewsWithoutID = hour%2 == 1 })
			time.Sleep(59 * time.Minute)
			succeeds(t, a.read(Bearer(s.Token)))
			time.Sleep(time.Minute)
			says(t, a.read(Bearer(s.Token)), "expired")

			p.answer("/me", http.StatusBadGateway, "")
			says(t, a.renew(&s), "503 the UserInfo endpoint of "+testIssuer)
			p.locked(func() { clear(p.handlers); p.info["sub"] = "u2" })
			says(t, a.renew(&s), "400 the claim sub")
			p.locked(func() { p.info["sub"] = "u1" })
			succeeds(t, b.renew(&s))
		}
		p.locked(func() { p.info["groups"] = []string{"sales"} })
		says(t, a.renew(&s), "the claim groups does not match")
		p.locked(func() { delete(p.discovery, "userinfo_endpoint") })
		time.Sleep(2 * time.Minute)
		says(t, a.renew(&s), "no ID token")
		p.locked(func() { p.refreshToken = "" })
		says(t, a.renew(&s), "invalid_grant")
	})
}

func TestSignInWithEachKindOfUserInfo(t *testing.T) {
	signed := func(c fields) func(*fakeProvider) {
		return func(p *fakeProvider) { p.answer("/me", http.StatusOK, p.token(c)) }
	}
	for name, test := range map[string]struct {
		prepare func(*fakeProvider)
		refusal string
	}{
		"signed":          {signed(fields{"groups": "platform", "exp": nil}), ""},
		"another client":  {signed(fields{"groups": "platform", "aud": "other"}), "claim aud"},
		"another issuer":  {signed(fields{"groups": "platform", "iss": "other"}), "claim iss"},
		"another key":     {func(p *fakeProvider) { signed(fields{"groups": "platform"})(p); p.rotate() }, "UserInfo is not signed"},
		"another subject": {func(p *fakeProvider) { p.info["sub"] = "u2" }, "claim sub"},
		"no subject":      {func(p *fakeProvider) { delete(p.info, "sub") }, "claim sub"},
		"absent":          {func(p *fakeProvider) { delete(p.discovery, "userinfo_endpoint") }, "the claim groups is missing"},
		"refused":         {func(p *fakeProvider) { p.answer("/me", http.StatusForbidden, "") }, "403 Forbidden"},
		"down":            {func(p *fakeProvider) { p.answer("/me", http.StatusBadGateway, "") }, "503"},
		"a page":          {func(p *fakeProvider) { p.answer("/me", http.StatusOK, "<html>") }, "neither JSON"},
		"many groups": {func(p *fakeProvider) {
			p.info["groups"] = strings.Fields(strings.Repeat("another ", 5000) + "platform")
		}, ""},
	} {
		for rules, refusal := range map[string]string{groupRule: test.refusal, subjectRule: ""} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					p := newProvider(t, rules)
					test.prepare(p)
					_, err := p.broker(oidc.Options{}).signIn()
					says(t, err, refusal)
				})
			})
		}
	}
}

func TestSignInKeepsTheIDTokenIfItLastsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lasting := newProvider(t, subjectRule)
		lasting.life, lasting.discovery["scopes_supported"] = 24*time.Hour, nil
		if s, err := lasting.broker(oidc.Options{}).signIn(); err != nil || oidc.Unverified(s.Token).Text("iss") != testIssuer {
			t.Errorf("the sign-in has the claims %v and the error %v, want the ID token", oidc.Unverified(s.Token), err)
		}
	})
}

func TestSignInIsValidOnlyInItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := newProvider(t, groupRule).broker(oidc.Options{}).signIn()
		succeeds(t, err)
		says(t, newProvider(t, groupRule).broker(oidc.Options{}).read(Bearer(s.Token)), "key of this cluster")
	})
}

func TestProviderRefusalsNameTheirCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t, `[{claims: {scope: read}, scopes: ["read:a"]}, {claims: {email: "*", groups: a}, scopes: ["read:a"]}]`)
		b := p.broker(oidc.Options{MachineClients: []string{"job"}, NameClaims: []string{"upn", "name"}})
		for want, c := range map[string]fields{
			"":                         {"aud": nil, "client_id": "job", "scope": "write read"},
			`client_id "other" is not`: {"aud": nil, "client_id": "other", "scope": "read"},
			`claim aud is "other"`:     {"aud": "other", "client_id": "job", "scope": "read"},
			"no claim aud":             {"aud": nil},
			`issuer "a\nb" is not`:     {"iss": "a\nb"},
			"claim exp":                {"exp": nil},
			"claim sub":                {"sub": nil},
			"nbf":                      {"nbf": time.Now().Add(time.Hour).Unix()},
			"scope does not match":     {"scope": "reader"},
			"email_verified":           {"email": "u@example.com", "groups": "a"},
			"too many values":          {"_claim_names": fields{"groups": "src1"}, "_claim_sources": fields{"src1": fields{}}},
			`no rule gives "Ann"`:      {"name": "Ann"},
			`no rule gives "u1"`:       {"upn": 7},
		} {
			says(t, b.read(Bearer(p.token(c))), want)
		}
	})
}

func TestProviderRulesAreReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const job = "- {claims: {sub: job}, scopes: [\"read:a\"]}\n"
		p := newProvider(t, job+`- {claims: {groups: platform}, scopes: ["read:a"]}`)
		b := p.broker(oidc.Options{})
		s, err := b.signIn()
		succeeds(t, err)
		person, path := Bearer(s.Token), filepath.Join(p.dir, "rules")
		changed, unchanged := b.session(person), b.session(Bearer(p.token(fields{"sub": "job"})))

		succeeds(t, os.WriteFile(path, []byte("- {claims"), 0o600))
		says(t, b.problemAfter(3*time.Second), "the earlier rules still apply")
		succeeds(t, os.Remove(filepath.Join(p.dir, "..data")))
		says(t, b.problemAfter(3*time.Second), "no such file")
		succeeds(t, b.read(person))
		succeeds(t, changed.Err())

		p.mountRules(job + `- {claims: {email: "*@example.com"}, scopes: ["read:other"]}`)
		says(t, b.problemAfter(3*time.Second), "")
		fails(t, "a read that the new rules do not allow", b.read(person), meta.ErrDenied)
		fails(t, "a session whose scopes have changed", Revoked(changed), meta.ErrUnavailable)
		succeeds(t, unchanged.Err())
	})
}

func TestProviderAloneGetsItsDiscoveryToken(t *testing.T) {
	const other = "https://keys.provider.test"
	for _, keys := range []string{other + "/openid/v1/jwks", other + "/keys", testIssuer + ":8443/keys", testIssuer + "/moved"} {
		synctest.Test(t, func(t *testing.T) {
			p := newProvider(t, subjectRule)
			p.discovery["jwks_uri"], p.handlers["/moved"] = keys, http.RedirectHandler(other+"/keys", http.StatusFound).ServeHTTP
			path := filepath.Join(p.dir, "token")
			b := p.broker(oidc.Options{TokenFiles: map[string]string{testIssuer: path}})
			says(t, b.problemAfter(time.Second), "cannot reach the identity provider "+testIssuer)
			for range 2 {
				token := rand.Text()
				succeeds(t, os.WriteFile(path, fmt.Appendln(nil, token), 0o600))
				says(t, b.problemAfter(2*time.Minute), "")
				succeeds(t, b.read(Bearer(p.token(nil))))
				p.locked(func() {
					for address, got := range p.authorization {
						if want := strings.HasPrefix(address, testIssuer+"/") || strings.HasSuffix(address, "/jwks"); (got == "Bearer "+token) != want {
							t.Errorf("%s got %q, want the current token = %t", address, got, want)
						}
					}
				})
			}
		})
	}
}
