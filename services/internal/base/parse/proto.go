package parse

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Proto checks a message in the protobuf encoding. It returns the approximate memory that the
// decoded message needs besides its strings and bytes.
func Proto(b []byte, m protoreflect.MessageDescriptor) (cost int64, err error) {
	var t tally
	return t.result(t.proto(b, m, 1))
}

func (t *tally) proto(b []byte, m protoreflect.MessageDescriptor, depth int) error {
	if err := checkDepth(depth); err != nil {
		return err
	}
	t.message(m)
	fields := m.Fields()
	var onStack [16]int
	counts := onStack[:]
	if fields.Len() > len(counts) {
		counts = make([]int, fields.Len())
	}
	for groups := 0; len(b) > 0; {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errMalformed
		}
		b = b[n:]
		var payload []byte
		switch kind {
		case protowire.StartGroupType: // Only unknown fields are groups.
			groups++
			if err := checkDepth(depth + groups); err != nil {
				return err
			}
			continue
		case protowire.EndGroupType:
			if groups--; groups < 0 {
				return errMalformed
			}
			continue
		case protowire.BytesType:
			payload, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return errMalformed
		}
		b = b[n:]
		if f := fields.ByNumber(number); f != nil && groups == 0 {
			if err := t.protoField(f, kind, payload, &counts[f.Index()], depth); err != nil {
				return err
			}
		}
	}
	return nil
}

// protoField counts one occurrence of a field. count is the field's number of elements so far.
func (t *tally) protoField(f protoreflect.FieldDescriptor, kind protowire.Type, payload []byte, count *int, depth int) error {
	repeated := f.Cardinality() == protoreflect.Repeated
	if repeated {
		n := 1
		if kind == protowire.BytesType {
			n = packedLength(f.Kind(), payload)
		}
		*count += n
		if err := t.elements(f, n, *count); err != nil {
			return err
		}
	}
	if f.Message() == nil || kind != protowire.BytesType {
		return nil
	}
	if repeated && len(payload) == 0 {
		if err := t.emptyElement(); err != nil {
			return err
		}
	}
	return t.proto(payload, f.Message(), depth+1)
}

// packedLength returns the number of list elements in a length-delimited field.
func packedLength(kind protoreflect.Kind, payload []byte) (n int) {
	switch kind {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind, protoreflect.GroupKind:
		return 1
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return len(payload) / 4
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return len(payload) / 8
	}
	for _, c := range payload {
		if c < 0x80 { // The last byte of a varint.
			n++
		}
	}
	return n
}
