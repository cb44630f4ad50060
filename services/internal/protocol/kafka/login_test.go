package kafka_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
)

func TestLogin(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		token, wrong := w.token("read:default"), access.NewSecret()
		for _, tc := range []struct {
			name, mechanism, message string
			want                     int16
		}{
			{"PLAIN", "PLAIN", "\x00any\x00" + token, 0},
			{"OAUTHBEARER", "OAUTHBEARER", "n,,\x01host=a\x01auth=Bearer " + token + "\x01\x01", 0},
			{"a wrong token", "PLAIN", "\x00any\x00" + wrong, kafka.CodeSASLAuthenticationFailed},
			{"no token", "PLAIN", "\x00any\x00", kafka.CodeSASLAuthenticationFailed},
			{"a malformed message", "OAUTHBEARER", wrong, kafka.CodeSASLAuthenticationFailed},
			{"a broker's credential", "PLAIN", "\x00any\x00" + w.Nodes[0].API.Authority().Broker().Token(), kafka.CodeSASLAuthenticationFailed},
			{"no handshake", "", "\x00any\x00" + token, kafka.CodeIllegalSASLState},
		} {
			c := w.dial(w.Nodes[0])
			if tc.mechanism != "" {
				do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: tc.mechanism})
			}
			r := do[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(tc.message)})
			if r.ErrorCode != tc.want {
				t.Fatalf("%s: code = %d, want %d", tc.name, r.ErrorCode, tc.want)
			}
			if tc.want == 0 {
				c.wantServed()
				continue
			}
			if text := *r.ErrorMessage; text == "" || strings.Contains(text, wrong) {
				t.Errorf("%s: message = %q, want a reason without the secret", tc.name, text)
			}
			c.wantClosed()
		}
	})
}

func TestLoginWithBareMessagesAfterHandshake0(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		login := func(token string) *client {
			c, text := w.dial(w.Nodes[0]), "\x00any\x00"+token
			do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
			c.writeRaw(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
			return c
		}
		c := login(w.root.Principal.Token())
		if frame, ok := c.frame(); !ok || len(frame) != 0 {
			t.Fatalf("reply = %q (connection open: %t), want an empty one", frame, ok)
		}
		c.wantServed()
		login(access.NewSecret()).wantClosed()
	})
}

func TestNothingIsServedBeforeLogin(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		c.send(metadataOf())
		c.wantClosed()

		c = w.dial(w.Nodes[0])
		r := do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"})
		if r.ErrorCode != kafka.CodeUnsupportedSASLMechanism || !slices.Equal(r.SupportedMechanisms, []string{"PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"}) {
			t.Errorf("response = %+v, want code 33 and all mechanisms", r)
		}
		c.wantClosed()

		c = w.dial(w.Nodes[0])
		c.writeRaw(binary.BigEndian.AppendUint32(nil, 1<<20))
		c.wantClosed()

		c = w.dial(w.Nodes[0])
		do[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{})
		c.wantClosed()
		for reason, want := range map[string]int{"unauthenticated": 2, "too_large": 1, "slow": 1} {
			if got := w.closedFor(reason); got != want {
				t.Errorf("%d connections were closed as %s, want %d", got, reason, want)
			}
		}
	})
}

func TestAServerWithoutTokensAcceptsAnyLogin(t *testing.T) {
	bubble(t, settings{}, func(_ *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		c.login("anything")
		c.wantServed()
	})
}

func TestTheEndOfATokenClosesItsConnections(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		tokens := w.Nodes[0].API.Tokens
		connect := func(lifetime time.Duration) (string, *client) {
			token, secret, err := tokens.Create(t.Context(), w.root, access.CreateRequest{Scopes: []string{"read:default"}, Lifetime: &lifetime})
			if err != nil {
				t.Fatal(err)
			}
			c := w.dial(w.Nodes[0])
			c.login(secret)
			return token.ID, c
		}
		id, revoked := connect(time.Hour)
		_, expiring := connect(time.Minute)
		_, lasting := connect(time.Hour)
		if _, err := tokens.Revoke(t.Context(), w.root, id); err != nil {
			t.Fatal(err)
		}
		revoked.wantClosed()
		expiring.wantServed()
		expiring.wantClosed()
		lasting.wantServed()
	})
}

func TestAConnectionSeesOneNamespaceAndOnlyWhatItsTokenAllows(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		for _, name := range []string{"default/shared", "shop/orders", "shop/orders-eu", "shop/payments"} {
			w.Create(name, 1)
		}
		for scopes, want := range map[string][]string{
			"read:*":                   {"shared"},
			"read:shop":                {"orders", "orders-eu", "payments"},
			"read:shop/orders":         {"orders"},
			"read:shop/orders*":        {"orders", "orders-eu"},
			"read:shop read:default/*": {"shared"},
		} {
			c := w.dial(w.Nodes[0])
			c.login(w.token(strings.Fields(scopes)...))
			if got := listedTopics(c); !slices.Equal(got, want) {
				t.Errorf("topics with %s = %v, want %v", scopes, got, want)
			}
		}
		c, request := w.dial(w.Nodes[0]), metadataOf("payments", "missing", "orders-new")
		c.login(w.token("read:shop/orders*"))
		request.AllowAutoTopicCreation = true
		wantTopicCodes(c, request, kafka.CodeTopicAuthorizationFailed, kafka.CodeTopicAuthorizationFailed, kafka.CodeUnknownTopicOrPartition)
	})
}

func TestAConnectionOutlivesItsTokenByLoggingInAgain(t *testing.T) {
	bubble(t, settings{tokens: true}, func(t *testing.T, w *world) {
		c := w.dial(w.Nodes[0])
		login := func(token string) *kmsg.SASLAuthenticateResponse {
			do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
			return do[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00u\x00" + token)})
		}
		for range 3 {
			_, secret, err := w.Any().API.Tokens.Create(t.Context(), w.root, access.CreateRequest{Scopes: []string{"read:default"}, Lifetime: new(time.Minute)})
			w.Must(err)
			if r := login(secret); r.ErrorCode != 0 || r.SessionLifetimeMillis < 59_000 || r.SessionLifetimeMillis > 60_000 {
				t.Fatalf("response = %+v, want a session of a minute", r)
			}
			w.Advance(50 * time.Second)
			c.wantServed()
		}
		if r := login(w.token("read:shop")); r.ErrorCode != kafka.CodeSASLAuthenticationFailed {
			t.Errorf("login for another namespace: code %d, want a refusal", r.ErrorCode)
		}
		c.wantClosed()
	})
}
