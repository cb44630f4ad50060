package catalog

import (
	"slices"

	"github.com/varve-io/varve/meta"
)

// maxAncestors is small because every archive mark and manifest repeats the stream's row.
const maxAncestors = 16

// Ancestor is a stream whose records an undelete has copied.
type Ancestor struct {
	Namespace   string           `json:"namespace"`
	Name        string           `json:"name"`
	Incarnation meta.Incarnation `json:"incarnation"`
	// Until is after the append times of all copied records.
	Until meta.Micros `json:"until"`
}

// Stream returns the name that the ancestor had.
func (a Ancestor) Stream() meta.StreamName {
	return meta.StreamName{Namespace: a.Namespace, Name: a.Name}
}

// Ancestors are the streams from which a stream was undeleted, oldest first.
type Ancestors []Ancestor

// With returns a new list that also has the stream that is being undeleted. It drops the oldest ancestor if there are too many.
func (a Ancestors) With(stream StreamRow, until meta.Micros) Ancestors {
	list := append(slices.Clip(a), Ancestor{stream.Name.Namespace, stream.Name.Name, stream.Incarnation, until})
	return list[max(len(list)-maxAncestors, 0):]
}
