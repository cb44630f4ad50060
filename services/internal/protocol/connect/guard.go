package connect

import (
	"context"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
	"github.com/varve-io/varve/services/internal/security/access"
)

// call is what is kept of a request while it is served.
type call struct {
	s    *Server
	body *body
	cut  *time.Timer // ends a client that does not take the answer; nil before there is one

	replies  *replies
	caller   api.Caller
	charges  api.Call
	response *budget.Response // Nil for a relayed request.

	mu      sync.Mutex
	control *http.ResponseController // nil once the request is over: it must not be touched then
}

// replies is what a call's answers are written to. Connect flushes behind each message;
// a session whose next answer is ready holds that back.
type replies struct {
	http.ResponseWriter
	c    *call
	held bool
}

// Flush is http.Flusher's.
func (r *replies) Flush() {
	if !r.held {
		_ = http.NewResponseController(r.ResponseWriter).Flush() // the next write tells
	}
}

// release flushes what was held back.
func (r *replies) release() {
	r.c.answer()
	defer r.c.cut.Stop()
	_ = http.NewResponseController(r.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (r *replies) Unwrap() http.ResponseWriter { return r.ResponseWriter }

type callKey struct{}

func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// callerOf returns the caller of the request that ctx belongs to.
func callerOf(ctx context.Context) api.Caller { return callOf(ctx).caller }

// principalIn reads the bearer token of a request. A request without one is anonymous.
func principalIn(h http.Header) access.Principal {
	scheme, token, _ := strings.Cut(h.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return access.Principal{}
	}
	return access.Bearer(strings.TrimSpace(token))
}

// answer gives the client some time to take what is sent from now on.
func (c *call) answer() {
	if c.cut == nil {
		c.cut = time.AfterFunc(c.s.opts.Write, c.endWrites)
		return
	}
	c.cut.Reset(c.s.opts.Write)
}

// endReads makes reading the request fail from now on.
func (c *call) endReads() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.control != nil {
		_ = c.control.SetReadDeadline(past)
	}
}

// endWrites makes writing the answer fail from now on.
func (c *call) endWrites() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.control != nil {
		_ = c.control.SetWriteDeadline(past)
	}
}

// end lets go of the request. A timer that fires at this moment finds it gone.
func (c *call) end() {
	if c.body != nil { // a relayed request has none
		c.body.late.Stop()
		c.body.release()
	}
	if c.cut != nil {
		c.cut.Stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.control = nil
}

// past is a deadline that has expired. Deadlines are set only once it is too late:
// HTTP/2 ends a stream at its deadline even while nothing is being written.
var past = time.Unix(1, 0)

// shape is how a call's messages go.
type shape struct {
	single bool // one request message
	types  []string
}

var (
	grpcTypes   = []string{"application/grpc", "application/grpc+proto", "application/grpc+json", "application/grpc-web", "application/grpc-web+proto", "application/grpc-web+json"}
	unaryTypes  = append([]string{"application/json", "application/proto"}, grpcTypes...)
	streamTypes = append([]string{"application/connect+json", "application/connect+proto"}, grpcTypes...)
)

// procedures returns the client calls of all services of package varve.v1 by their paths.
func procedures() map[string]shape {
	out := map[string]shape{}
	protoregistry.GlobalFiles.RangeFilesByPackage(varvev1.File_varve_v1_stream_proto.Package(), func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			if s.FullName() == peerpb.PeerServiceName {
				continue
			}
			for j := range s.Methods().Len() {
				m := s.Methods().Get(j)
				sh := shape{!m.IsStreamingClient(), unaryTypes}
				if m.IsStreamingClient() || m.IsStreamingServer() {
					sh.types = streamTypes
				}
				out[fmt.Sprintf("/%s/%s", s.FullName(), m.Name())] = sh
			}
		}
		return true
	})
	return out
}

// guard stands before everything: it bounds what a request may cost, and answers
// what connect would refuse without saying why.
func (s *Server) guard(next http.Handler) http.Handler {
	calls := procedures()
	answer := connect.NewErrorWriter(codecs()...)
	router := newRouter(s, calls)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if router.served(w, r) {
			return
		}
		sh, ours := calls[r.URL.Path]
		if ours {
			if status, why := misdirected(r, sh); status != 0 {
				http.Error(w, api.Clip(why), status)
				return
			}
		}
		if ours || strings.HasPrefix(r.URL.Path, "/grpc.") {
			if err := headers(r.Header); err != nil {
				_ = answer.Write(w, r, wire(err))
				return
			}
		}
		c := &call{s: s, control: http.NewResponseController(w)}
		c.caller = api.Caller{Principal: principalIn(r.Header), Call: &c.charges, NoForwarding: r.Header.Get(forwardedHeader) != ""}
		c.body = &body{src: r.Body, length: r.ContentLength, s: s, enveloped: enveloped(r.Header), single: ours && sh.single}
		c.body.large = carriesLargeBatches(r.URL.Path)
		if r.URL.Path == varvev1connect.StreamServiceAppendSessionProcedure && c.body.enveloped && protobuf(r.Header) {
			c.body.aside = &aside{}
		}
		c.body.late = time.AfterFunc(s.opts.Upload, c.endReads)
		defer c.end()
		c.charges.Connection = r.RemoteAddr
		defer c.charges.End()
		ctx := context.WithValue(r.Context(), callKey{}, c)
		ctx, c.response = s.api.BeginResponse(ctx)
		defer c.response.Release()
		r = r.WithContext(ctx)
		r.Body = c.body
		c.replies = &replies{ResponseWriter: w, c: c}
		next.ServeHTTP(c.replies, r)
	})
}

// enveloped reports whether each message has its length in front.
func enveloped(h http.Header) bool {
	t := strings.ToLower(h.Get("Content-Type"))
	return strings.HasPrefix(t, "application/grpc") || strings.HasPrefix(t, "application/connect+")
}

// protobuf reports whether an enveloped request's messages are protobuf, not JSON.
func protobuf(h http.Header) bool {
	return !strings.Contains(strings.ToLower(h.Get("Content-Type")), "json")
}

// misdirected says what is wrong with a request that speaks no protocol of ours.
func misdirected(r *http.Request, sh shape) (int, string) {
	given := r.Header.Get("Content-Type")
	kind, _, err := mime.ParseMediaType(given)
	switch {
	case r.Method != http.MethodPost:
		return http.StatusMethodNotAllowed, "method not allowed: use POST"
	case !sh.single && r.ProtoMajor < 2:
		return http.StatusHTTPVersionNotSupported, "this call streams in both directions: use HTTP/2"
	case err != nil || !slices.Contains(sh.types, kind):
		return http.StatusUnsupportedMediaType, fmt.Sprintf("content type %.100q is not supported: use one of %s", given, strings.Join(sh.types, ", "))
	}
	return 0, ""
}

// headers checks those that connect refuses by itself.
func headers(h http.Header) error {
	for _, name := range []string{"Content-Encoding", "Connect-Content-Encoding", "Grpc-Encoding"} {
		if v := h.Get(name); v != "" && v != "identity" {
			return meta.Invalidf("%s is %.100q: compressed requests are not supported; compress the batch instead", name, v)
		}
	}
	if v := h.Get("Connect-Protocol-Version"); v != "" && v != "1" {
		return meta.Invalidf("Connect-Protocol-Version is %.100q: want 1", v)
	}
	if v := h.Get("Connect-Timeout-Ms"); v != "" {
		if _, err := strconv.ParseUint(v, 10, 64); err != nil || len(v) > 10 {
			return meta.Invalidf("Connect-Timeout-Ms is %.100q: want up to ten digits", v)
		}
	}
	if v := h.Get("Grpc-Timeout"); v != "" {
		digits := strings.TrimRight(v, "HMSmun")
		if _, err := strconv.ParseUint(digits, 10, 64); err != nil || len(digits) > 8 || len(v) != len(digits)+1 {
			return meta.Invalidf("Grpc-Timeout is %.100q: want up to eight digits and one of H M S m u n", v)
		}
	}
	return nil
}

// carriesLargeBatches reports whether a request may have the largest batch of a Kafka client, as a copy or as a dead letter.
func carriesLargeBatches(path string) bool {
	switch path {
	case peerpb.QueuePeerServiceRunQueueOperationProcedure, peerpb.QueuePeerServiceCallQueueShardProcedure:
		return true
	}
	return strings.HasPrefix(path, "/"+varvev1connect.MigrationServiceName+"/")
}
