package push

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

func TestSignatureMatchesTheStandardWebhooksVector(t *testing.T) {
	got := sign(secretPrefix+"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
	if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
		t.Errorf("signature = %s, want %s", got, want)
	}
}

func allowing(t *testing.T, list string) Allowlist {
	a, err := ParseAllowlist(strings.Fields(list))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func callOnce(ctx context.Context, s *Service, url string) result {
	j := &job{message: newMessage(queue.Ref{}, &queue.Delivery{}), receipt: queue.Receipt{Attempt: 1}}
	return s.call(ctx, &queue.Push{URL: url, Secret: NewSecret(), TimeoutMillis: 600_000}, j)
}

// The dialer and the resolver only record. Nothing is sent.
func TestOnlyAdmittedAddressesAreDialled(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://192.0.2.99:3128")
	type row struct{ allow, host, resolves, dials string }
	rows := []row{
		{"", "a.test", "192.0.2.1", ""},
		{"a.test", "A.test.", "192.0.2.1", "192.0.2.1:80"},
		{"a.test", "a.test@b.test", "192.0.2.1", ""},
		{"a.test:443", "a.test", "192.0.2.1", ""},
		{"a.test", "a.test:65616", "192.0.2.1", ""},
		{"a.test", "192.0.2.1", "", ""},
		{"*.a.test", "x.a.test:81", "10.0.0.1 192.0.2.1", "192.0.2.1:81"},
		{"*.a.test", "xa.test", "192.0.2.1", ""},
		{"*", "[2001:db8::1]", "", "[2001:db8::1]:80"},
		{"*", "a.test", "64:ff9b::c000:201", "[64:ff9b::c000:201]:80"},
		{"*", "0x7f000001", "192.0.2.1", ""},
		{"10.1.0.0/16", "a.test", "10.1.0.1", ""},
		{"a.test 10.1.0.0/16", "a.test", "10.2.0.1 ::ffff:10.1.0.1", "10.1.0.1:80"},
		{"127.0.0.1:81", "127.0.0.1:82", "", ""},
		{"localhost 127.0.0.0/8 ::1", "localhost", "::1 127.0.0.1", "[::1]:80 127.0.0.1:80"},
	}
	for addr := range strings.FieldsSeq(`127.0.0.2 10.0.0.1 172.16.0.1 192.168.0.1 100.64.0.1 169.254.1.1 0.0.0.0 224.0.0.1 255.255.255.255
		:: ::1 ::a00:1 ::ffff:10.0.0.1 64:ff9b::a00:1 64:ff9b:1::1 2002:a00:1:: fd00::1 fe80::1 fe80::1%25lo ff02::1`) {
		rows = append(rows, row{"* 0.0.0.0/0 ::/0", "a.test", addr, ""}, row{"* 0.0.0.0/0 ::/0", net.JoinHostPort(addr, "80"), "", ""})
	}
	for _, r := range rows {
		var dialled []string
		s := New(nil, Options{
			Allow: allowing(t, r.allow),
			Dial: func(_ context.Context, _, address string) (net.Conn, error) {
				dialled = append(dialled, address)
				return nil, errors.New("not sent")
			},
			Lookup: func(context.Context, string, string) (found []netip.Addr, _ error) {
				for text := range strings.FieldsSeq(r.resolves) {
					found = append(found, netip.MustParseAddr(text))
				}
				return found, nil
			},
		})
		target, refused := "http://"+r.host+"/?token=hidden", r.dials == ""
		if err := s.CheckURL(t.Context(), target); (err != nil) != refused || refused && strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v: CheckURL = %v", r, err)
		}
		// The call does not rely on that check, since the name may have had other addresses then.
		if how := callOnce(t.Context(), s, target); strings.Join(dialled, " ") != r.dials || (how.Action == queue.Postpone) != refused {
			t.Errorf("%+v: the call dialled %q, with the result %+v", r, dialled, how)
		}
	}
}

func TestInvalidEntriesAreRefused(t *testing.T) {
	for _, entry := range []string{"", "https://a.test", "a.test/x", "a.*.test", "*a.test", "*.", "10.0.0.0/33", "10.1", "*.0.0.1", "a.test:0", "::ffff:10.0.0.1"} {
		if _, err := ParseAllowlist([]string{entry}); err == nil {
			t.Errorf("the entry %q was accepted", entry)
		}
	}
}

func TestHTTPSNeedsATrustedCertificate(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	s := New(nil, Options{Allow: allowing(t, server.Listener.Addr().String())})
	defer s.Stop(0)
	s.roots = x509.NewCertPool()
	if how := callOnce(t.Context(), s, server.URL); how.Action != queue.Nack || !strings.Contains(how.Reason, "certificate") {
		t.Errorf("result with an unknown certificate = %+v, want a failure", how)
	}
	s.roots.AddCert(server.Certificate())
	if how := callOnce(t.Context(), s, server.URL); how.Action != queue.Ack {
		t.Errorf("result with a trusted certificate = %+v, want a success", how)
	}
}

func TestRecordsCannotBreakHeaders(t *testing.T) {
	const odd = "a b+c&d=;\r\nHost: x\x00\xff%2F/"
	d := new(queue.Delivery)
	d.Key = []byte(odd)
	d.Headers = []batch.Header{{Key: strings.Repeat("x", maxHeaders-5)}, {Key: odd, Value: d.Key}, {Key: "varve-source-offset", Value: []byte("7")}}
	h := newMessage(queue.Ref{}, d).header
	key, _ := url.PathUnescape(h.Get("Varve-Key"))
	headers, _ := url.ParseQuery(h.Get("Varve-Headers"))
	if key != odd || headers.Get(odd) != odd || headers.Get("varve-source-offset") != "7" || h.Get("Varve-Omitted") != "headers" ||
		strings.ContainsAny(h.Get("Varve-Key")+h.Get("Varve-Headers"), " \r\n\x00") {
		t.Errorf("the headers are %q, want the key and the small headers, encoded", h)
	}
}

func TestRetryAfter(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7": 7 * time.Second, "0": time.Second, "99999999999999999999": maxRetryAfter, "Thu, 01 Jan 1970 00:01:00 GMT": time.Minute, "-1": 0, "": 0,
	} {
		if got, ok := retryAfter(&http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {text}}}, time.Unix(0, 0)); got != want || ok != (want > 0) {
			t.Errorf("Retry-After %q gives %s and %v, want %s", text, got, ok, want)
		}
	}
}

func TestPlacesAreBoundedAndLeftForOthers(t *testing.T) {
	s := New(nil, Options{})
	for i := range 3 * MaxPlaces {
		if n := s.reserve(new(activity), 1000, true); n == 0 && i < MaxPlaces || s.places > 2*MaxPlaces {
			t.Fatalf("queue %d got %d places, and %d are used", i, n, s.places)
		}
	}
}

func TestExcerptHidesAWholeToken(t *testing.T) {
	for _, query := range []string{"tenant-s3cret&v=1", "id=tenant&token=tenant-s3cret"} {
		if got := excerpt("unknown tenant-s3cret", &queue.Push{}, &url.URL{RawQuery: query}); got != "unknown ***" {
			t.Errorf("the excerpt for the query %s is %q, want the token hidden", query, got)
		}
	}
}

func TestExcerptHidesThePath(t *testing.T) {
	target := &url.URL{Path: "/hooks/T0/s3cret-0123456789"}
	got := excerpt("no /hooks/T0/s3cret-0123456789 in hooks: unknown s3cret-0123456789", &queue.Push{}, target)
	if want := "no *** in hooks: unknown ***"; got != want {
		t.Errorf("the excerpt is %q, want %q", got, want)
	}
}
