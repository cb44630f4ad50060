package participant

// WithoutPositions returns the state in which no open transaction has a position. Their records stay undecided.
func (s *State) WithoutPositions() *State {
	if s == nil {
		return nil
	}
	n := *s
	n.open = nil
	for _, o := range s.open {
		plain := *o
		plain.Positions = nil
		n.open = append(n.open, &plain)
	}
	return n.measured()
}
