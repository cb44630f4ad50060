package group

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/varve-io/varve/meta"
)

// record is the value of one record of the log, as JSON. A record without a group only announces a
// new coordinator. A group with neither streams nor a classic state is a deletion.
type record struct {
	Lineage meta.Lineage `json:"lineage"` // Of the log, when the record was written.
	Group   *Group       `json:"group,omitempty"`
}

func (r record) encode() []byte {
	value, _ := json.Marshal(r) // It holds only strings, bytes and integers.
	return value
}

// decodeRecord refuses unknown fields, because rewriting the log would drop them.
func decodeRecord(value []byte) (r record, err error) {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil || r.Group == nil {
		return r, err
	}
	g := r.Group
	for i := 1; i < len(g.Streams); i++ {
		if g.Streams[i-1].Name >= g.Streams[i].Name {
			return r, fmt.Errorf("the streams of group %s are not sorted", g.Name)
		}
	}
	for _, m := range g.Members {
		for _, name := range m.Streams {
			if g.stream(name) == nil {
				return r, fmt.Errorf("a member of group %s reads a stream that the group does not have", g.Name)
			}
		}
	}
	if g.Classic != nil && (len(g.Members) > 0 || !g.Classic.consistent()) {
		return r, fmt.Errorf("the classic state of group %s is inconsistent", g.Name)
	}
	return r, nil
}

// LogName is the name of the internal stream that holds the records.
const LogName = "groups"
