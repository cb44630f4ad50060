package transaction

import "encoding/json"

// CommitIn returns the state in a record of the coordinator's log if its last transaction commits, and otherwise nil.
func CommitIn(value []byte) (*State, error) {
	var r record
	if err := json.Unmarshal(value, &r); err != nil {
		return nil, err
	}
	if r.State == nil || !r.State.Last.Phase.commits() {
		return nil, nil
	}
	return r.State, nil
}
