package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
)

// Origin says where a request or a connection comes from.
type Origin struct {
	Protocol     string // It stands for the call's name where that is not known.
	Address      string
	ForwardedFor []string // The header X-Forwarded-For, which any client can set.
	Forwarded    bool     // Another broker says that it has admitted the caller.

	handshake bool // The caller has proved on this connection that it has the key of its certificate.
}

// OriginOf returns the origin of an HTTP request.
func OriginOf(address string, header map[string][]string) Origin {
	return Origin{Protocol: "http", Address: address, ForwardedFor: header["X-Forwarded-For"]}
}

// maxProxies is how many addresses of X-Forwarded-For are logged, counted from the nearest proxy.
const maxProxies = 4

func (o Origin) attrs() []slog.Attr {
	var hops []string
	for hop := range strings.SplitSeq(strings.Join(o.ForwardedFor, ","), ",") {
		if address, err := netip.ParseAddr(strings.TrimSpace(hop)); err == nil {
			hops = append(hops, address.WithZone("").String())
		}
	}
	attrs := []slog.Attr{slog.String("address", o.Address)}
	if len(hops) > 0 {
		attrs = append(attrs, slog.String("forwarded_for", strings.Join(hops[max(0, len(hops)-maxProxies):], ",")))
	}
	return attrs
}

// auditEntry is what is known of the operation that a call is running.
type auditEntry struct {
	change  bool    // The operation is logged whatever its outcome.
	refused *Action // The last action that was denied.
	object  string
	details []slog.Attr
}

// edit changes the entry of a call, which may be nil.
func (c *call) edit(change func(*auditEntry)) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		change(&c.entry)
	}
}

func callIn(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// noteAction has the operation logged if the action is administrative.
func (c *call) noteAction(a Action) {
	switch a.Verb {
	case Manage, Cluster, Tokens, Self, Recover:
		c.edit(func(e *auditEntry) { e.change, e.object = true, cmp.Or(e.object, a.object()) })
	}
}

func (a Action) object() string {
	if a.Namespace == "" {
		return ""
	}
	return a.target().String()
}

// Changes has the operation logged as a change of an object, whichever verb it needs.
//
// No value for the audit log may be unchecked input, which could be a secret that was pasted into
// the wrong field.
func Changes(ctx context.Context, object string) {
	callIn(ctx).edit(func(e *auditEntry) { e.change, e.object = true, object })
}

// OnlyReads keeps an operation with an administrative verb out of the log, unless it is refused.
func OnlyReads(ctx context.Context) {
	callIn(ctx).edit(func(e *auditEntry) { e.change = false })
}

// Note sets a detail of the operation's audit line.
func Note(ctx context.Context, key string, value any) {
	callIn(ctx).edit(func(e *auditEntry) {
		e.details = slices.DeleteFunc(e.details, func(a slog.Attr) bool { return a.Key == key })
		e.details = append(e.details, slog.Any(key, value))
	})
}

// NoteSettings notes the fields in which two structs differ, as the groups "old" and "new".
func NoteSettings[T any](ctx context.Context, before, after T) {
	if callIn(ctx) != nil {
		old, changed := differences(reflect.ValueOf(before), reflect.ValueOf(after))
		Note(ctx, "old", old)
		Note(ctx, "new", changed)
	}
}

var wordStart = regexp.MustCompile(`([a-z])([A-Z])`)

func differences(before, after reflect.Value) (old, changed slog.Value) {
	if before.Kind() != reflect.Struct {
		return slog.StringValue(fmt.Sprint(before)), slog.StringValue(fmt.Sprint(after))
	}
	var olds, news []slog.Attr
	for i := range before.NumField() {
		field, x, y := before.Type().Field(i), before.Field(i), after.Field(i)
		if field.IsExported() && !reflect.DeepEqual(x.Interface(), y.Interface()) {
			key := strings.ToLower(wordStart.ReplaceAllString(field.Name, "${1}_$2"))
			old, changed = differences(x, y)
			olds, news = append(olds, slog.Attr{Key: key, Value: old}), append(news, slog.Attr{Key: key, Value: changed})
		}
	}
	return slog.GroupValue(olds...), slog.GroupValue(news...)
}

// Audit logs an operation with its caller and outcome, if it is a change or was refused. The calls
// that brokers make on each other are not logged.
func Audit(ctx context.Context, operation string, err error) {
	var e auditEntry
	c := callIn(ctx)
	c.edit(func(open *auditEntry) { e, *open = *open, auditEntry{} })
	denied := errors.Is(err, meta.ErrDenied) || errors.Is(err, meta.ErrUnauthenticated)
	if c == nil || !e.change && !denied || c.who != nil && c.who.kind == kindPeer {
		return
	}
	outcome := "ok" // The error's text is left out, because it can quote the request.
	var limit *auditLimit
	switch {
	case denied:
		outcome = "denied"
		if e.refused != nil {
			e.object = cmp.Or(e.object, e.refused.object())
			e.details = append(e.details, slog.String("needs", string(e.refused.Verb)))
		}
		limit = c.authority.audit.refusals
		if e.change {
			limit = c.authority.audit.refusedChanges
		}
	case err != nil:
		outcome = "failed"
	}
	attrs := append([]slog.Attr{slog.String("call", operation)}, c.who.attrs()...)
	if e.object != "" {
		attrs = append(attrs, slog.String("object", e.object))
	}
	attrs = append(attrs, slog.String("outcome", outcome))
	c.authority.audit.write(ctx, limit, slices.Concat(attrs, e.details, c.origin.attrs()))
}

// AuditRest is [Audit] for a request whose parts may have been logged one by one.
func AuditRest(ctx context.Context, operation string, err error) {
	open := false
	callIn(ctx).edit(func(e *auditEntry) { open = e.change || e.refused != nil })
	if open {
		Audit(ctx, operation, err)
	}
}

// auditLogin logs a credential that was refused.
func (a *Authority) auditLogin(ctx context.Context, from Origin, err error) {
	if refused, ok := errors.AsType[*refusal](err); ok {
		attrs := append([]slog.Attr{slog.String("call", from.Protocol)}, refused.who.attrs()...)
		attrs = append(attrs, slog.String("outcome", "unauthenticated"), slog.String("reason", refused.reason))
		a.audit.write(ctx, a.audit.logins, append(attrs, from.attrs()...))
	}
}

// attrs names a caller, who is nil if unknown.
func (who *identity) attrs() []slog.Attr {
	none := slog.String("token", "none")
	switch {
	case who == nil:
		return []slog.Attr{none}
	case who.kind == kindRecovery:
		return []slog.Attr{none, slog.String("recovery_key_of", who.id)}
	case who.serial != "":
		return []slog.Attr{none, slog.String("user", who.caller.Name), slog.String("issuer", who.caller.Issuer()), slog.String("serial", who.serial)}
	case who.kind == kindProvider:
		return []slog.Attr{none, slog.String("user", who.caller.Name), slog.String("issuer", who.caller.Issuer()), slog.String("subject", who.caller.Subject)}
	case who.kind == kindJWT:
		return []slog.Attr{slog.String("token", who.id), slog.String("jwt", who.jwtID)}
	}
	return []slog.Attr{slog.String("token", who.id)}
}
