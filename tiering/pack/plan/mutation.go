package plan

// mutation switches off one rule, so that a test can show that the explorer detects its absence.
// Only this package's tests can set one.
type mutation uint8

const (
	_ mutation = iota
	ignorePins
	ignoreFrozen
	ignoreCutMark
	dropLinks
	trustAbandonCut
	trustIndex
	forgetUnneeded
	preferFound
	ignoreDamage
	touchForeign
	purgeKeepsPins
	chooseIgnoresCuts
	trustRootListing
	ignoreMarkers
	newestRootFirst
	rootsBeforeDrafts
)
