package push

import (
	"iter"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file has the headers and the content type that an operator sets for a push. No error quotes a value.

// The limits of a push's own headers, and of its content type.
const maxOwnHeaders, maxOwnHeaderBytes, maxContentType = 16, 4 << 10, 256

// EncodeHeaders validates headers, and returns them as [queue.Push.Headers].
func EncodeHeaders(values map[string]string) (string, error) {
	lines := map[string]string{}
	for name, value := range values {
		if !httpguts.ValidHeaderFieldName(name) {
			return "", meta.Invalidf("a header of the push has an invalid name: use letters, digits and hyphens")
		}
		name = http.CanonicalHeaderKey(name)
		value = strings.Trim(value, " \t")
		if err := validateHeader(name, value); err != nil {
			return "", err
		}
		if lines[name] != "" {
			return "", meta.Invalidf("the header %s is given twice: join its values with commas", name)
		}
		lines[name] = name + ": " + value + "\n"
	}
	text := strings.Join(slices.Sorted(maps.Values(lines)), "")
	if len(lines) > maxOwnHeaders || len(text) > maxOwnHeaderBytes {
		return "", meta.Invalidf("the push has too many headers: use at most %d, and %d bytes in all", maxOwnHeaders, maxOwnHeaderBytes)
	}
	return text, nil
}

func validateHeader(name, value string) error {
	switch {
	case len(name) > maxOwnHeaderBytes/maxOwnHeaders:
		return meta.Invalidf("a header of the push has a name of more than %d bytes", maxOwnHeaderBytes/maxOwnHeaders)
	case name == "Content-Type":
		return meta.Invalidf("Content-Type is a setting of its own: use the push's content type")
	case isReserved(name):
		return meta.Invalidf("a push cannot have the header %s, because the broker or HTTP itself sets it", name)
	case value == "":
		return meta.Invalidf("the header %s has no value: leave it out instead", name)
	case !isPrintable(value):
		return meta.Invalidf("the value of the header %s is not valid: use printable ASCII characters on one line", name)
	}
	return nil
}

func isReserved(name string) bool {
	switch name {
	case "Host", "Connection", "Content-Length", "Expect", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Traceparent", "Tracestate":
		return true
	}
	return strings.HasPrefix(name, "Varve-") || strings.HasPrefix(name, "Webhook-") || strings.HasPrefix(name, "Proxy-")
}

func isPrintable(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' })
}

// ValidateContentType accepts a media type, or "".
func ValidateContentType(text string) error {
	if text == "" {
		return nil
	}
	media, _, err := mime.ParseMediaType(text)
	if err != nil || !strings.Contains(media, "/") || !isPrintable(text) || len(text) > maxContentType {
		return meta.Invalidf("the content type is not valid: use a media type such as application/json, of at most %d bytes", maxContentType)
	}
	return nil
}

// ownHeaders yields the names and values of a push's headers.
func ownHeaders(p *queue.Push) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for line := range strings.Lines(p.Headers) {
			name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
			if !yield(name, value) {
				return
			}
		}
	}
}

// HeaderNames returns the names of a push's headers.
func HeaderNames(p *queue.Push) (names []string) {
	for name := range ownHeaders(p) {
		names = append(names, name)
	}
	return names
}

// CheckAuthorization refuses a push that has two values for the header Authorization.
func CheckAuthorization(p *queue.Push) error {
	u, _ := url.Parse(p.URL) // [Service.CheckURL] reports that error.
	if u != nil && u.User != nil && slices.Contains(HeaderNames(p), "Authorization") {
		return meta.Invalidf("the URL has a user, and the push has the header Authorization: use only one of them")
	}
	return nil
}

// SameOrigin reports whether two URLs have the same scheme, host and port.
func SameOrigin(a, b string) bool {
	origin := func(text string) string {
		u, err := url.Parse(text)
		if err != nil {
			return text
		}
		return u.Scheme + "://" + strings.ToLower(u.Host)
	}
	return origin(a) == origin(b)
}

// setOwnHeaders adds the headers and the content type of a push to those of a job.
func setOwnHeaders(to http.Header, p *queue.Push) {
	for name, value := range ownHeaders(p) {
		to.Set(name, value)
	}
	if p.ContentType != "" {
		to.Set("Content-Type", p.ContentType)
	}
}
