package transaction

import "encoding/json"

// StateIn returns the state of an id in a record of the coordinator's log, or nil if it has none.
func StateIn(value []byte) (*State, error) {
	var r record
	err := json.Unmarshal(value, &r)
	return r.State, err
}

// Commits reports whether the transaction is decided, and not aborted.
func (t *Transaction) Commits() bool { return t.Phase.commits() }
