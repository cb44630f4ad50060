package feed

// Twins are mutations. Each switches off one rule, for a test that shows that the rule is needed.
type Twins struct {
	EmptyIndex bool // F1: A feed's new leader does not read the earlier copies.
	HoldSource bool // F2: A source does not hibernate while it is behind.
	NoBacklog  bool // F3: It hibernates without a note.
	NoCount    bool // F4: Missed records are not counted.
	NoSweep    bool // F5: The sources are not examined after a restore.
}
