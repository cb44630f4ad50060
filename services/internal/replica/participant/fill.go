package participant

// Space returns the size of the state, and the size from which no transaction begins.
func (s *State) Space() (used, most int) { return s.Bytes(), maxBytes }
