package fill

import "fmt"

// threshold is the ratio from which an object is near its limit.
const threshold = 0.75

// Use is the fullest use of one limit.
type Use struct {
	Ratio  float64
	Object string // It is set only if Near is not zero.
	Near   int    // The number of objects that are near the limit.
}

// Survey has the fullest use of each limit. The zero value is empty.
type Survey [Limits]Use

// Add notes what an object uses of a limit. If most is zero, there is no limit.
func Add[T any, N int | int64](s *Survey, l Limit, object T, used, most N) {
	if most <= 0 {
		return
	}
	u, ratio := &s[l], float64(used)/float64(most)
	if ratio >= threshold {
		u.Near++
		if ratio > u.Ratio {
			u.Object = fmt.Sprint(object)
		}
	}
	u.Ratio = max(u.Ratio, ratio)
}

// Problems returns a sentence for each limit that an object is near.
func (s *Survey) Problems() (list []string) {
	for l, u := range s {
		if u.Near == 0 || Limit(l) == Quota { // A tenant that uses its quota does not make the cluster unhealthy.
			continue
		}
		d, others := descriptions[l], ""
		if u.Near > 1 {
			others = fmt.Sprintf(" (the fullest of %d)", u.Near)
		}
		list = append(list, fmt.Sprintf("%s %s is at %d%% of %s%s: %s", d.kind, u.Object, int(100*u.Ratio), d.what, others, d.advice))
	}
	return list
}
