package ordinary

import (
	"slices"
	"time"
)

// Period is the length of the parts of a run for which delays are kept apart.
const Period = 20 * time.Second

// Delays are the times from when records were due until they were read. They are grouped by the
// [Period] in which the records were due.
type Delays [][]time.Duration

func (d *Delays) add(due, delay time.Duration) {
	period := int(due / Period)
	for len(*d) <= period {
		*d = append(*d, nil)
	}
	(*d)[period] = append((*d)[period], delay)
}

func mergeDelays(readers []Delays) (all Delays) {
	for _, d := range readers {
		for period, delays := range d {
			if period == len(all) {
				all = append(all, nil)
			}
			all[period] = append(all[period], delays...)
		}
	}
	return all
}

// Percentile returns a percentile below 100 of all delays of the run.
func (d Delays) Percentile(percent int) time.Duration {
	all := slices.Concat(d...)
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)*percent/100]
}

// ByPeriod returns a percentile below 100 for each period.
func (d Delays) ByPeriod(percent int) (percentiles []time.Duration) {
	for _, period := range d {
		percentiles = append(percentiles, Delays{period}.Percentile(percent))
	}
	return percentiles
}
