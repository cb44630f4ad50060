package server_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/security/oidc/oidctest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

type claims = map[string]any

// start runs a broker that trusts two providers. Only the first has rules.
func start(t *testing.T) (c *nodetest.Cluster, first, second *oidctest.Provider) {
	first, second = oidctest.Start(t, time.Hour), oidctest.Start(t, time.Hour)
	rules := fmt.Sprintf(`
- {issuer: %q, claims: {sub: job}, scopes: ["all:shop"]}
- {issuer: %[1]q, claims: {email: "*@example.com"}, scopes: ["read:shop"]}
- {issuer: %[1]q, claims: {sub: root}, scopes: ["read:other"]}`, first.Issuer)
	c = nodetest.Start(t, nodetest.Options{Tokens: true, Flags: append(first.Flags(rules), "--oidc-issuer="+second.Issuer)})
	c.Create("shop/orders", 1)
	return c, first, second
}

// wantRead reads over HTTP, and checks the status and a part of the body.
func wantRead(c *nodetest.Cluster, token string, status int, text string) {
	c.T.Helper()
	response, body, err := c.Any().ClientWith(token).Do(c.Context(), http.MethodGet, "/v1/stream/shop/orders", nil, nil)
	if err != nil {
		c.T.Error(err)
	} else if response.StatusCode != status || !strings.Contains(string(body), text) {
		c.T.Errorf("a read got %s, %q, want %d and %q", response.Status, body, status, text)
	}
}

func kafkaAdmits(c *nodetest.Cluster, token string) bool {
	conn := c.Any().DialKafka()
	_, err := conn.Do(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})
	c.Must(err)
	response, err := conn.Do(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})
	c.Must(err)
	return response.(*kmsg.SASLAuthenticateResponse).ErrorCode == 0
}

func TestEveryProtocolJudgesATokenAlike(t *testing.T) {
	t.Parallel()
	c, p, second := start(t)
	sign := func(method jwt.SigningMethod, key any) string {
		token, err := jwt.NewWithClaims(method, p.Claims(nil)).SignedString(key)
		c.Must(err)
		return token
	}
	valid, other := strings.Split(p.Token(nil), "."), strings.Split(p.Token(claims{"sub": "x"}), ".")
	for _, test := range []struct{ token, refusal string }{
		{p.Token(nil), ""},
		{p.Token(claims{"aud": []string{"x", oidctest.Audience}, "groups": strings.Repeat("g", 15_000)}), ""},
		{p.Token(claims{"sub": "x", "email": "a@example.com", "email_verified": true}), ""},
		{p.Token(claims{"sub": "x", "email": "a@example.com"}), "no rule"},
		{second.Token(nil), "no rule"},
		{p.Token(claims{"iss": p.Issuer + "/"}), "not valid"},
		{p.Token(claims{"aud": "other"}), "another audience"},
		{p.Token(claims{"aud": nil}), "another audience"},
		{p.Token(claims{"exp": time.Now().Unix() - 1}), "expired"},
		{p.Token(claims{"exp": nil}), "token"},
		{p.Token(claims{"nbf": time.Now().Add(time.Hour).Unix()}), "not valid"},
		{sign(jwt.SigningMethodHS256, []byte("secret")), "algorithm"},
		{sign(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType), "algorithm"},
		{valid[0] + "." + valid[1] + "." + other[2], "not signed"},
	} {
		status, want := http.StatusOK, error(nil)
		if test.refusal != "" {
			status, want = http.StatusUnauthorized, sdk.ErrUnauthenticated
		}
		wantRead(c, test.token, status, test.refusal)
		_, err := c.SDK(sdk.Options{Token: test.token}).Token(c.Context(), "")
		if kafka := kafkaAdmits(c, test.token); !errors.Is(err, want) || kafka != (want == nil) {
			t.Errorf("Connect said %v, and Kafka admits = %t, want the refusal %q", err, kafka, test.refusal)
		}
	}

	root := p.Token(claims{"sub": "root"})
	wantRead(c, root, http.StatusForbidden, "read:shop/orders")
	for _, token := range []string{root, p.Token(nil)} {
		client := c.SDK(sdk.Options{Token: token})
		_, described := client.Token(c.Context(), "root")
		if _, revoked := client.RevokeToken(c.Context(), "root"); described == nil || revoked == nil {
			t.Errorf("describing and revoking the root token returned %v and %v, want refusals", described, revoked)
		}
	}
}

func TestKeysAreRotatedAndOutliveAnOutage(t *testing.T) {
	t.Parallel()
	c, p, _ := start(t)
	old, unused := p.Token(nil), p.Token(claims{"jti": "2"})
	c.Append(c.Shard("shop/orders", 0), "record")
	follow, stop := iter.Pull2(c.SDK(sdk.Options{Token: old}).Read(c.Context(), "shop/orders", sdk.FromStart(), sdk.Follow()))
	defer stop()
	_, err, _ := follow()
	c.Must(err)

	p.Down.Store(true)
	p.Rotate()
	rotated, before, began := p.Token(nil), p.Requests.Load(), time.Now()
	var readers sync.WaitGroup
	for range 50 {
		readers.Go(func() { wantRead(c, rotated, http.StatusServiceUnavailable, "cannot reach") })
	}
	readers.Wait()
	if n := p.Requests.Load() - before; n > 1+int64(time.Since(began).Seconds()) {
		t.Errorf("the provider got %d requests in %v, want at most one a second", n, time.Since(began))
	}
	wantRead(c, unused, http.StatusOK, "")
	problems := problem.Decode(c.Health().GetProblemDetails())
	if why := (adminapi.ClusterHealth{Problems: problems}).Summary(); why != "" || !strings.Contains(fmt.Sprint(problems), p.Issuer) {
		t.Errorf("the problems are %v, and rebalancing waits for %q, want the provider among them and no wait", problems, why)
	}

	p.Down.Store(false)
	wantRead(c, rotated, http.StatusOK, "")
	wantRead(c, old, http.StatusUnauthorized, "current key")
	if _, err, _ := follow(); !errors.Is(err, sdk.ErrUnauthenticated) {
		t.Errorf("the session of a withdrawn key ended with %v, want a refusal", err)
	}

	p.Down.Store(true)
	c.Any().Restart(0)
	wantRead(c, c.RootToken, http.StatusOK, "")
	wantRead(c, rotated, http.StatusServiceUnavailable, "cannot reach")
	p.Down.Store(false)
	wantRead(c, rotated, http.StatusOK, "")
}

func TestSessionsContinueWithTheNextToken(t *testing.T) {
	t.Parallel()
	c, p, _ := start(t)
	short := func() string { return p.Token(claims{"exp": time.Now().Unix() + 5}) }
	client := c.SDK(sdk.Options{TokenSource: func(context.Context) (string, error) { return short(), nil }})
	producer, sent := client.Producer("shop/orders"), 0
	send := func() {
		sent++
		_, err := producer.Append(c.Context(), sdk.Record{Value: fmt.Append(nil, sent)})
		c.Must(err)
	}
	send()
	// These tokens expire after those of the sessions.
	ended := make(chan error, 1)
	go func() {
		var err error
		for range 2 {
			for _, err = range c.SDK(sdk.Options{Token: short()}).Read(c.Context(), "shop/orders", sdk.Follow()) {
				continue
			}
		}
		ended <- err
	}()
	for record, err := range client.Read(c.Context(), "shop/orders", sdk.FromStart(), sdk.Follow()) {
		if err != nil || string(record.Value) != fmt.Sprint(sent) {
			t.Fatalf("read %q with the error %v, want record %d", record.Value, err, sent)
		}
		if len(ended) > 0 {
			break
		}
		time.Sleep(20 * time.Millisecond) // This only limits the load.
		send()
	}
	if err := <-ended; !errors.Is(err, sdk.ErrUnauthenticated) {
		t.Errorf("a reader without a new token ended with %v, want a refusal", err)
	}
}
