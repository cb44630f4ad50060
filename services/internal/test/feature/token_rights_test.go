package feature_test

import (
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAnEmptyListOrNameInScopesIsRefused(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		tokens := c.Any().Client.Tokens
		for _, scopes := range [][]string{nil, {""}, {"read:"}, {"read:chat/"}, {"read:chat/rooms/"}, {"read:chat/ada", "read:chat/"}, {"group:chat/"}} {
			_, err := tokens.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: scopes})
			nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
			_, err = tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: scopes})
			nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
		}
		c.Must(errorOf(tokens.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: []string{"read:chat/rooms/*"}})))
	})
}

// topicAfterLogin returns the only topic that a Kafka client sees, or the message with which its login is refused.
func (w scopeWorld) topicAfterLogin(mechanism sasl.Mechanism) string {
	w.T.Helper()
	conn := w.Any().DialKafka()
	askKafka[*kmsg.SASLHandshakeResponse](w, conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()})
	session, message, err := mechanism.Authenticate(w.Context(), "broker")
	w.Must(err)
	for done := false; !done; {
		answer := askKafka[*kmsg.SASLAuthenticateResponse](w, conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: message})
		if answer.ErrorCode != 0 {
			return *answer.ErrorMessage
		}
		done, message, err = session.Challenge(answer.SASLAuthBytes)
		w.Must(err)
	}
	return *askKafka[*kmsg.MetadataResponse](w, conn, &kmsg.MetadataRequest{Version: 4}).Topics[0].Topic
}

func TestAKafkaLoginChoosesItsNamespaceOrIsRefused(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		for _, namespace := range []string{"default", "prod", "staging"} {
			c.Create(namespace+"/in-"+namespace, 1)
		}
		created, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Name: "app", Scopes: []string{"read:prod", "read:staging"}})
		c.Must(err)
		both, one := created.GetSecret(), w.token("read:prod")
		const ambiguous = "namespaces prod, staging"
		for _, login := range []struct {
			mechanism sasl.Mechanism
			want      string
		}{
			{plain.Auth{User: "staging", Pass: both}.AsMechanism(), "in-staging"},
			{plain.Auth{User: "any", Pass: both}.AsMechanism(), ambiguous},
			{plain.Auth{User: "any", Pass: one}.AsMechanism(), "in-prod"},
			{plain.Auth{User: "staging/app", Pass: one}.AsMechanism(), "choose one of prod"},
			{plain.Auth{User: "staging", Pass: w.token("read:default", "read:staging")}.AsMechanism(), "in-staging"},
			{plain.Auth{User: "staging", Pass: c.RootToken}.AsMechanism(), "in-staging"},
			{plain.Auth{User: "any", Pass: c.RootToken}.AsMechanism(), "in-default"},
			{scram.Auth{User: "staging/root.app", Pass: both}.AsSha256Mechanism(), "in-staging"},
			{scram.Auth{User: "app", Pass: both}.AsSha512Mechanism(), ambiguous},
			{oauth.Auth{Token: both, Extensions: map[string]string{"namespace": "staging"}}.AsMechanism(), "in-staging"},
			{oauth.Auth{Token: both, Zid: "staging"}.AsMechanism(), "in-staging"},
			{oauth.Auth{Token: both}.AsMechanism(), ambiguous},
		} {
			if got := w.topicAfterLogin(login.mechanism); !strings.Contains(got, login.want) {
				t.Errorf("a login with %s gives %q, want %q", login.mechanism.Name(), got, login.want)
			}
		}
	})
}

func TestClosingNeedsManageUnlessTheStreamWasCreatedOverHTTP(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w, root := scopeWorld{c}, c.Any().Client
		c.Create(sharedStream, 1)
		c.Must(errorOf(root.Catalog.CreateStream(c.Context(), &varvev1.CreateStreamRequest{Stream: "typed", ContentType: "text/plain"})))
		settings := &varvev1.NamespaceSettings{CreateOnAppend: new(true)}
		c.Must(errorOf(root.Catalog.UpdateNamespace(c.Context(), &varvev1.UpdateNamespaceRequest{Namespace: "default", Settings: settings})))
		send := func(client *nodetest.Client, method, stream, closed string, want int) {
			t.Helper()
			header := http.Header{"Content-Type": {"text/plain"}, "Stream-Closed": {closed}}
			response, body, err := client.Do(c.Context(), method, "/v1/stream/default/"+stream, header, []byte("text"))
			c.Must(err)
			if response.StatusCode != want {
				t.Errorf("%s %s with Stream-Closed: %s: status %d (%s), want %d", method, stream, closed, response.StatusCode, body, want)
			}
		}
		writer := w.clientWith("append:default")
		for _, stream := range []string{"orders", "typed"} {
			send(writer, "POST", stream, "true", http.StatusForbidden)
			_, err := writer.Closing.CloseStream(c.Context(), &varvev1.CloseStreamRequest{Stream: stream})
			nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
			_, err = writer.Streams.Append(c.Context(), &varvev1.AppendRequest{Stream: stream, Records: []*varvev1.Record{{}}, Close: true})
			nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
			send(writer, "POST", stream, "false", http.StatusNoContent)
			c.Must(errorOf(w.clientWith("append,manage:default/"+stream).Closing.CloseStream(c.Context(), &varvev1.CloseStreamRequest{Stream: stream})))
		}
		send(root, "PUT", "put", "false", http.StatusCreated)
		send(writer, "POST", "put", "true", http.StatusNoContent)
		send(writer, "POST", "posted", "false", http.StatusNoContent)
		send(writer, "POST", "posted", "true", http.StatusNoContent)
	})
}

func TestTheAdminPortShowsNamesOnlyToAMonitor(t *testing.T) {
	const admin = "127.0.1.1:4401"
	nodetest.Run(t, nodetest.Options{Tokens: true, Flags: []string{"--admin-listen=" + admin}}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Append(c.Create("secret-team/secret-stream", 1)[0], "job")
		c.Must(errorOf(c.Any().Client.Queues.ConfigureQueue(c.Context(), &varvev1.ConfigureQueueRequest{Stream: "secret-team/secret-stream", Group: "secret-queue"})))
		get := func(token, path string) string {
			_, body, err := nodetest.NewClient(c.Dial, admin, token).Do(c.Context(), "GET", path, nil, nil)
			c.Must(err)
			return string(body)
		}
		monitor := w.token("monitor")
		c.Eventually("a monitor sees the names", func() bool { return strings.Contains(get(monitor, "/metrics"), `stream="secret-stream"`) })
		for holder, token := range map[string]string{"nobody": "", "a reader": w.token("read:*")} {
			if strings.Contains(get(token, "/metrics"), "secret-") {
				t.Errorf("the metrics for %s have names", holder)
			}
		}
		if !strings.Contains(get("", "/metrics"), `varve_queue_ready_jobs{group="hidden-`) {
			t.Error("the metrics without a token lack the series of the queue, which alerts need")
		}
		if !strings.Contains(get(monitor, "/metrics"), `stream="secret-stream"`) {
			t.Error("a scrape without a token has changed the names that a monitor gets")
		}

		defer c.BucketOutage()()
		c.Append(c.Shard("secret-team/secret-stream", 0), "more")
		c.Advance(10 * time.Minute)
		c.Eventually("a monitor sees a warning", func() bool { return strings.Contains(get(monitor, "/readyz"), "unarchivable") })
		if got := get("", "/readyz"); strings.Contains(got, "unarchivable") || !strings.Contains(got, "warning: problems on this broker") {
			t.Errorf("/readyz without a token = %q, want only the number of warnings", got)
		}
	})
}

func TestAServerTrustsNoOtherPageOnLocalhost(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		host, _, err := net.SplitHostPort(c.Any().Address)
		c.Must(err)
		for origin, want := range map[string]int{
			"http://" + c.Any().Address: http.StatusOK, "http://" + host + ":3000": http.StatusForbidden, "http://localhost:3000": http.StatusForbidden,
		} {
			header := http.Header{"Origin": {origin}, "Content-Type": {"application/json"}}
			response, _, err := c.Any().Client.Do(c.Context(), "POST", "/varve.v1.CatalogService/ListNamespaces", header, []byte("{}"))
			c.Must(err)
			if response.StatusCode != want {
				t.Errorf("a call from %s has status %d, want %d", origin, response.StatusCode, want)
			}
		}
	})
}
