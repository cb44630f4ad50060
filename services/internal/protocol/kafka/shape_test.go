package kafka

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// populate gives every field a value, every array two elements, and every object an unknown tag.
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
			tags.Set(99, []byte("tag"))
			return
		}
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				populate(v.Field(i))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		populate(v.Index(0))
		populate(v.Index(1))
	case reflect.String:
		v.SetString("abc")
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(0x71)
	}
}

// allocatedElements counts the array elements and the tags of a decoded request.
func allocatedElements(v reflect.Value) (n int) {
	switch {
	case v.Type() == reflect.TypeFor[kmsg.Tags]():
		return v.Addr().Interface().(*kmsg.Tags).Len()
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				n += allocatedElements(v.Field(i))
			}
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			n += 1 + allocatedElements(v.Index(i))
		}
	}
	return n
}

// populatedRequests returns a request for every version of every API.
func populatedRequests() (requests []kmsg.Request) {
	for _, r := range apiTable() {
		for version := r.min; version <= r.max; version++ {
			request := r.key.Request()
			populate(reflect.ValueOf(request).Elem())
			request.SetVersion(version)
			requests = append(requests, request)
		}
	}
	return requests
}

func TestShapesAgreeWithTheEncoder(t *testing.T) {
	for _, request := range populatedRequests() {
		key, body := kmsg.Key(request.Key()), request.AppendTo(nil)
		scan := scanner{rest: body, version: request.GetVersion(), flexible: request.IsFlexible()}
		if scan.object(parseShape(shapes[key])); scan.err != nil || len(scan.rest) > 0 {
			t.Errorf("%s version %d: %d of %d bytes are left, error %v", key.Name(), request.GetVersion(), len(scan.rest), len(body), scan.err)
		}
	}
}

func decodeFrame(s *Server, frame []byte) (request kmsg.Request, charged int64, err error) {
	x := &exchange{call: &call{conn: &conn{server: s}}}
	defer s.memory.Release(&x.call.memory)
	request, err = s.decode(x, frame)
	return request, x.call.memory.Held(), err
}

// Every frame is either refused for a stated reason, or charged for all elements that it decodes to.
func FuzzDecodeRequest(f *testing.F) {
	for _, request := range populatedRequests() {
		if version := request.GetVersion(); version%3 == 0 {
			f.Add(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)[4:])
		}
	}
	s := New(Options{})
	f.Fuzz(func(t *testing.T, frame []byte) {
		request, charged, err := decodeFrame(s, frame)
		if err != nil {
			if _, ok := errors.AsType[*closure](err); !ok {
				t.Fatalf("error = %v, want a reason to close the connection", err)
			}
			return
		}
		if n := allocatedElements(reflect.ValueOf(request).Elem()); int64(n)*elementBytes > charged {
			t.Fatalf("the request has %d elements, but only %d bytes were charged", n, charged)
		}
	})
}

func TestEveryTruncatedRequestIsRefused(t *testing.T) {
	s := New(Options{})
	for _, request := range populatedRequests() {
		frame := kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)[4:]
		if _, _, err := decodeFrame(s, frame); err != nil {
			t.Fatalf("%s version %d: %v", kmsg.NameForKey(request.Key()), request.GetVersion(), err)
		}
		for n := range len(frame) {
			if _, _, err := decodeFrame(s, frame[:n]); err == nil {
				t.Fatalf("%s version %d: the first %d of %d bytes were accepted", kmsg.NameForKey(request.Key()), request.GetVersion(), n, len(frame))
			}
		}
	}
}

func TestAnUnsupportedCallGetsAnErrorForEachItem(t *testing.T) {
	s := New(Options{})
	for key, want := range map[kmsg.Key]int{
		kmsg.CreateACLs: 2, kmsg.DeleteACLs: 2, kmsg.AlterClientQuotas: 2, kmsg.AlterUserSCRAMCredentials: 4,
		kmsg.AlterPartitionAssignments: 1,
	} {
		request := key.Request()
		populate(reflect.ValueOf(request).Elem())
		request.SetVersion(0)
		decoded, _, err := decodeFrame(s, kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)[4:])
		if err != nil {
			t.Fatalf("%s: %v", key.Name(), err)
		}
		response := request.ResponseKind()
		err = response.ReadFrom(s.unsupported(t.Context(), new(call), decoded).AppendTo(nil))
		if text := fmt.Sprintf("%+v", response); err != nil || strings.Count(text, "ErrorCode:35") != want {
			t.Errorf("%s: response = %s (error %v), want %d times UNSUPPORTED_VERSION", key.Name(), text, err, want)
		}
	}
}
