package pairs

import (
	"errors"
	"fmt"
	"math"
)

// An Interval is the geometric mean of some ratios, with its confidence interval of 95%.
type Interval struct{ Mean, Low, High float64 }

// Estimate applies Student's t to the logarithms of ratios. Unlike a median, the result counts every slow turn,
// and needs only a few pairs. For a single ratio, the interval reaches from 0 to infinity.
func Estimate(ratios []float64) (Interval, error) {
	if len(ratios) == 0 {
		return Interval{}, errors.New("there are no ratios")
	}
	n := float64(len(ratios))
	var mean float64
	for _, ratio := range ratios {
		if ratio <= 0 || math.IsNaN(ratio) || math.IsInf(ratio, 0) {
			return Interval{}, fmt.Errorf("a ratio is %v: want a positive, finite number", ratio)
		}
		mean += math.Log(ratio) / n
	}
	if len(ratios) == 1 {
		return Interval{Mean: ratios[0], Low: 0, High: math.Inf(1)}, nil
	}
	var variance float64
	for _, ratio := range ratios {
		deviation := math.Log(ratio) - mean
		variance += deviation * deviation / (n - 1)
	}
	margin := studentT(len(ratios)-1) * math.Sqrt(variance/n)
	return Interval{Mean: math.Exp(mean), Low: math.Exp(mean - margin), High: math.Exp(mean + margin)}, nil
}

// studentT returns the 97.5th percentile of Student's t distribution. Beyond the table it returns
// the last value, which makes an interval at most 5% too wide.
func studentT(degreesOfFreedom int) float64 {
	table := [...]float64{
		12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228,
		2.201, 2.179, 2.160, 2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
		2.080, 2.074, 2.069, 2.064, 2.060, 2.056, 2.052, 2.048, 2.045, 2.042,
	}
	return table[min(degreesOfFreedom, len(table))-1]
}
