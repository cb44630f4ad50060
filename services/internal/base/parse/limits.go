package parse

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/varve-io/varve/sdk/batch"
)

// The limits of one message. services/docs/limits.md lists them.
const (
	// MaxDepth is how deeply messages, or JSON objects and arrays, may be nested.
	MaxDepth = 32
	// MaxElements is the length of a list or a map, unless it holds records or headers.
	MaxElements = 1 << 16
	// MaxEmpty is the number of list elements without any field, over all lists.
	MaxEmpty = batch.MaxCount
)

// maxElements returns the longest list that a field may hold.
func maxElements(f protoreflect.FieldDescriptor) int {
	if m := f.Message(); m != nil {
		switch m.FullName() {
		case "varve.v1.Record", "varve.v1.PeerMessage":
			return batch.MaxCount
		case "varve.v1.Header":
			return batch.MaxHeaders
		}
	}
	return MaxElements
}

// errMalformed ends a scan at input that the decoder will refuse.
var errMalformed = errors.New("malformed message")

// tally is what a scan has counted.
type tally struct {
	cost  int64
	empty int
}

// message counts a message of the given type, with its copy in the service layer.
func (t *tally) message(m protoreflect.MessageDescriptor) { t.cost += 96 + 32*int64(m.Fields().Len()) }

// elements counts n more elements of a list, which has total elements then.
func (t *tally) elements(f protoreflect.FieldDescriptor, n, total int) error {
	t.cost += 24 * int64(n)
	if total > MaxElements && total > maxElements(f) {
		return fmt.Errorf("%s has more than %d elements: split it into smaller requests", f.Name(), maxElements(f))
	}
	return nil
}

func (t *tally) emptyElement() error {
	if t.empty++; t.empty > MaxEmpty {
		return fmt.Errorf("its lists have more than %d empty elements: split it into smaller requests", MaxEmpty)
	}
	return nil
}

func checkDepth(depth int) error {
	if depth > MaxDepth {
		return fmt.Errorf("it is nested more than %d levels deep", MaxDepth)
	}
	return nil
}

func (t *tally) result(err error) (int64, error) {
	if errors.Is(err, errMalformed) {
		err = nil
	}
	return t.cost, err
}
