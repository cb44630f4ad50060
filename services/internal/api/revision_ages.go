package api

import (
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

// revisionAges tells by this broker's own clock how old a revision of the catalog is at least. One sample covers
// all earlier revisions, so many tombstones, and the retries for one, share a wait. The zero value is ready for use.
type revisionAges struct {
	mu      sync.Mutex
	samples []revisionSample // Revisions and times both rise.
}

// revisionSample says that the catalog had a revision at a time.
type revisionSample struct {
	revision meta.Revision
	seen     time.Time
}

// reaches returns when a revision is certainly as old as age. Current is a revision that the catalog has now.
func (a *revisionAges) reaches(revision, current meta.Revision, age time.Duration) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.samples) > 1 && time.Since(a.samples[1].seen) >= age { // The second is old enough, and covers more.
		a.samples = a.samples[1:]
	}
	if i := slices.IndexFunc(a.samples, func(s revisionSample) bool { return s.revision >= revision }); i >= 0 {
		return a.samples[i].seen.Add(age)
	}
	now := time.Now()
	a.samples = append(a.samples, revisionSample{max(revision, current), now})
	return now.Add(age)
}
