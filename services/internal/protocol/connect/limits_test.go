package connect_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/connect"
)

const appendPath = "/varve.v1.StreamService/Append"

// unaryCalls returns the unary calls of all services by their paths.
func unaryCalls() map[string]protoreflect.MethodDescriptor {
	calls := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("varve.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for j := range f.Services().Get(i).Methods().Len() {
				if m := f.Services().Get(i).Methods().Get(j); !m.IsStreamingClient() && !m.IsStreamingServer() {
					calls[fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())] = m
				}
			}
		}
		return true
	})
	return calls
}

// withText returns one message for each string field within a type, with that field set to text.
// The names of the stream and the namespace are valid elsewhere, so that validation gets further.
func withText(d protoreflect.MessageDescriptor, text string) (out []*dynamicpb.Message) {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		var values []protoreflect.Value
		if f.Kind() == protoreflect.StringKind {
			values = append(values, protoreflect.ValueOfString(text))
		} else if f.Message() != nil && !f.IsMap() {
			for _, inner := range withText(f.Message(), text) {
				values = append(values, protoreflect.ValueOfMessage(inner))
			}
		}
		for _, v := range values {
			m := dynamicpb.NewMessage(d)
			for name, valid := range map[protoreflect.Name]string{"stream": "a/b", "namespace": "a", "group": "g"} {
				if other := d.Fields().ByName(name); other != nil && other.Kind() == protoreflect.StringKind && !other.IsList() {
					m.Set(other, protoreflect.ValueOfString(valid))
				}
			}
			if f.IsList() {
				m.Mutable(f).List().Append(v)
			} else {
				m.Set(f, v)
			}
			out = append(out, m)
		}
	}
	return out
}

func TestErrorsQuoteLittleOfTheInput(t *testing.T) {
	w := start(t, settings{})
	check := func(what string, status int, answer string) {
		t.Helper()
		message, _, _ := strings.Cut(answer, `"details"`)
		if n := strings.Count(message, "77"); status != http.StatusOK && (2*n > 200 || len(answer) > 4<<10) {
			t.Errorf("%.200s: an error of %d bytes quotes %d bytes of the input: %.300s", what, len(answer), 2*n, answer)
		}
	}
	long := strings.Repeat("7", 20_000)
	for path, m := range unaryCalls() {
		if _, err := w.catalog.GetStream(w.Context(), &varvev1.GetStreamRequest{Stream: "a/b"}); err != nil {
			w.make("a/b", 1)
		}
		for _, text := range []string{long, "a/" + long[:900], strings.Repeat("7777 ", 400)} {
			for _, request := range withText(m.Input(), text) {
				status, answer := w.post(w.http1, path, "application/proto", bytes.NewReader(marshal(t, request)))
				check(path+" "+protojson.Format(request), status, answer)
			}
		}
	}
	for _, body := range []string{`{"%s":1}`, `{"shard":%s}`, `{"ack":"%s"}`, `{"batch":"!%s"}`, `{"records":[{"createTime":"%s"}]}`, `{"stream":%s}`, `x%s`} {
		status, answer := w.post(w.http1, appendPath, "application/json", strings.NewReader(fmt.Sprintf(body, long)))
		check(body, status, answer)
	}
	for _, path := range []string{appendPath, "/varve.v1.StatsService/GetStreamStats", "/grpc.health.v1.Health/Check", "/streams/" + long} {
		for _, header := range strings.Fields("Content-Type Content-Encoding Connect-Protocol-Version Connect-Timeout-Ms Grpc-Timeout Varve-Relay Varve-Cluster Range") {
			r, _ := http.NewRequestWithContext(w.Context(), http.MethodPost, w.url+path, strings.NewReader("{}"))
			if strings.HasPrefix(path, "/streams/") {
				r.Method = http.MethodGet
			}
			r.Header = http.Header{"Content-Type": {"application/json"}, "Range": {"bytes=0-1"}}
			r.Header.Set(header, long)
			response, err := w.http1.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			answer, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			check(header+" of "+path, response.StatusCode, string(answer))
		}
	}
}

func TestTheLongestListOfRecordsIsAccepted(t *testing.T) {
	w := start(t, settings{edge: connect.Options{Arriving: 16 << 20}})
	w.make("a/b", 1)
	for n, want := range map[int]int{batch.MaxCount: http.StatusOK, batch.MaxCount + 1: http.StatusBadRequest} {
		body := `{"stream":"a/b","records":[` + strings.Repeat("{},", n-1) + `{}]}`
		if status, answer := w.post(w.http1, appendPath, "application/json", strings.NewReader(body)); status != want {
			t.Errorf("%d records: status %d, want %d: %s", n, status, want, answer)
		}
	}
}

func TestDecodedReadRefusesMillionsOfHeaders(t *testing.T) {
	w := start(t, settings{})
	w.make("a/b", 1)
	// The shared codec's compressor may belong to the bubble of another test.
	data, err := new(batch.Codec).Encode([]batch.Record{{Headers: make([]batch.Header, batch.MaxHeaders+1)}}, batch.Zstd, batch.NoProducer())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.streams.Append(w.Context(), &varvev1.AppendRequest{Stream: "a/b", Batch: data}); err != nil {
		t.Fatal(err)
	}
	r := &varvev1.ReadRequest{Stream: "a/b", Start: &varvev1.ReadRequest_FromStart{FromStart: true}}
	_, err = w.streams.Read(w.Context(), r)
	refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
	if r.Format = varvev1.Format_FORMAT_BATCHES; len(w.read(r).GetBatches()) != 1 {
		t.Error("the batch cannot be read as the error advises")
	}
}

func TestIdleClientsCannotOccupyTheMemoryForRequests(t *testing.T) {
	const size = 800 << 10
	padding := protowire.AppendBytes(protowire.AppendTag(nil, 99, protowire.BytesType), make([]byte, size))
	send := func(ctx context.Context, w *world, path, contentType string, data []byte, complete bool) {
		var body io.Reader = bytes.NewReader(data)
		if !complete {
			stalled, _ := io.Pipe()
			context.AfterFunc(ctx, func() { _ = stalled.Close() })
			body = io.MultiReader(body, stalled)
		}
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, w.url+path, body)
		r.Header.Set("Content-Type", contentType)
		if response, err := w.http2.Do(r); err == nil {
			_, _ = io.Copy(io.Discard, response.Body)
			_ = response.Body.Close()
		}
	}
	for name, occupy := range map[string]func(context.Context, *world){
		"stalled bodies": func(ctx context.Context, w *world) { send(ctx, w, appendPath, "application/proto", padding, false) },
		"stalled messages": func(ctx context.Context, w *world) {
			send(ctx, w, appendPath, "application/grpc", envelope(padding)[:size], false)
		},
		"bodies that do not end after their message": func(ctx context.Context, w *world) {
			send(ctx, w, appendPath, "application/grpc", envelope(padding), false)
		},
		"padded waiting reads": func(ctx context.Context, w *world) {
			send(ctx, w, "/varve.v1.StreamService/Read", "application/json", []byte(`{"stream":"a/idle","wait":"3600s"}`+strings.Repeat(" ", size)), true)
		},
		"idle sessions": func(ctx context.Context, w *world) {
			opening, _ := proto.Marshal(&varvev1.AppendSessionRequest{Open: &varvev1.AppendSessionOpen{Stream: "a/idle"}})
			send(ctx, w, appendSession, "application/connect+proto", append(envelope(opening), envelope(field2(padding))...), false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, settings{edge: connect.Options{Arriving: 4 << 20}}, func(t *testing.T, w *world) {
				w.make("a/b", 1)
				w.make("a/idle", 1)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				for range 4 {
					go occupy(ctx, w)
					time.Sleep(10 * time.Millisecond)
					synctest.Wait()
				}
				w.put("a/b", string(make([]byte, 2<<20)))
			})
		})
	}
}
