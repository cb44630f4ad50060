package parse_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/parse"
	_ "github.com/varve-io/varve/services/internal/cluster/peerpb" // The limits cover the peers' messages too.
)

func field(number protowire.Number, payload []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), payload)
}

func array(element string, n int) string {
	return "[" + strings.Repeat(element+",", n-1) + element + "]"
}

func TestEveryListOfEveryMessageIsBounded(t *testing.T) {
	const tooMany = batch.MaxCount + 1
	lists := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("varve.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Messages().Len() {
			m := file.Messages().Get(i)
			for j := range m.Fields().Len() {
				f := m.Fields().Get(j)
				if !f.IsList() || strings.HasSuffix(string(m.Name()), "Response") {
					continue
				}
				lists++
				_, protoErr := parse.Proto(bytes.Repeat(field(f.Number(), make([]byte, 8)), tooMany), m)
				_, jsonErr := parse.JSON(fmt.Appendf(nil, `{%q:%s}`, f.JSONName(), array("0", tooMany)), m)
				if jsonErr == nil || f.Message() == nil && protoErr == nil {
					t.Errorf("%s with %d elements: errors %v and %v, want refusals", f.FullName(), tooMany, protoErr, jsonErr)
				}
				if _, err := parse.Proto(bytes.Repeat(field(f.Number(), nil), tooMany), m); err == nil && f.Message() != nil {
					t.Errorf("%s with %d empty elements was accepted", f.FullName(), tooMany)
				}
			}
		}
		return true
	})
	if lists == 0 {
		t.Error("no list was found")
	}
}

func TestLimits(t *testing.T) {
	appendRequest := new(varvev1.AppendRequest).ProtoReflect().Descriptor()
	record := field(5, field(2, []byte("v")))
	group := protowire.AppendTag(nil, 99, protowire.StartGroupType)
	for name, c := range map[string]struct {
		json   string
		binary []byte
		want   string
	}{
		"the most records": {`{"records":` + array("{}", batch.MaxCount) + `}`, bytes.Repeat(record, batch.MaxCount), ""},
		"one more": {` { "stream" : "\\\"]}\\" , "rec\u006frds" : ` + array(`{"value":""}`, batch.MaxCount+1) + `}`,
			bytes.Repeat(record, batch.MaxCount+1), "records has more than 262144"},
		"empty headers of many records": {`{"records":` + array(`{"headers":`+array("{ }", 1000)+`}`, 1000) + `}`,
			bytes.Repeat(field(5, bytes.Repeat(field(3, nil), 1000)), 1000), "empty elements"},
		"named headers of many records": {`{"records":` + array(`{"headers":`+array(`{"key":"k"}`, 400)+`}`, 1000) + `}`,
			bytes.Repeat(field(5, bytes.Repeat(field(3, field(1, []byte("k"))), 1000)), 1000), ""},
		"nesting":   {`{"x":` + strings.Repeat("[", 1<<20), bytes.Repeat(group, 1<<20), "nested more than 32"},
		"truncated": {`{"records":[{"key":"`, record[:3], ""},
	} {
		_, jsonErr := parse.JSON([]byte(c.json), appendRequest)
		_, protoErr := parse.Proto(c.binary, appendRequest)
		for _, err := range []error{jsonErr, protoErr} {
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: errors %v and %v, want %q", name, jsonErr, protoErr, c.want)
			}
		}
	}
	packed := field(1, make([]byte, parse.MaxElements+1))
	if _, err := parse.Proto(packed, new(descriptorpb.SourceCodeInfo_Location).ProtoReflect().Descriptor()); err == nil {
		t.Error("a packed list above the limit was accepted")
	}
}

func TestRefusalAllocatesNothingForElements(t *testing.T) {
	m := new(varvev1.AppendRequest)
	for i, b := range [][]byte{bytes.Repeat(field(5, field(3, nil)), 1<<20), []byte(`{"records":` + array(`{"key":""}`, 1<<19) + `}`)} {
		allocations := testing.AllocsPerRun(1, func() {
			if parse.Codecs()[i].Unmarshal(b, m) == nil {
				t.Error("the message was accepted")
			}
		})
		if allocations > 20 {
			t.Errorf("codec %d made %v allocations, want at most 20", i, allocations)
		}
	}
}

// A scan that stopped where the decoder goes on would let the rest of a message pass unchecked.
func FuzzScanSeesWhatTheDecoderSees(f *testing.F) {
	f.Add([]byte(`{"stream":"a\\","shard":1 ,"records":[{"headers":[{},{"key":"\""}]},{}],"batch":null}`))
	f.Add([]byte("\x9b\x06\x2a\x00\x9c\x06\x2a\x04\x1a\x00\x1a\x00\x2a\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for i, decode := range []func([]byte, proto.Message) error{proto.Unmarshal, protojson.Unmarshal} {
			m := new(varvev1.AppendRequest)
			cost, err := parse.Codecs()[i].Check(b, m.ProtoReflect().Descriptor())
			if err != nil || decode(b, m) != nil {
				continue
			}
			plain, _ := proto.Marshal(m)
			if least, _ := parse.Proto(plain, m.ProtoReflect().Descriptor()); cost < least {
				t.Errorf("codec %d: cost of %q = %d, want at least %d", i, b, cost, least)
			}
		}
	})
}
