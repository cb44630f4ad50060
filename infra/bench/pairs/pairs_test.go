package pairs

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestMeasureSwapsTheOrder(t *testing.T) {
	var order string
	side := func(name string, value float64) func() float64 {
		return func() float64 {
			order += name
			return value
		}
	}
	ratios := Measure(t, 4, side("s", 3), side("b", 2))
	if want := "sbbssbbs"; order != want {
		t.Errorf("order of the turns = %s, want %s", order, want)
	}
	if want := []float64{1.5, 1.5, 1.5, 1.5}; !slices.Equal(ratios, want) {
		t.Errorf("ratios = %v, want %v", ratios, want)
	}
}

func TestParseReadsOneMetric(t *testing.T) {
	want := []float64{0.5, 1.25, 2e-7}
	output := "    x_test.go:1: " + format("puts", want) + "\n    x_test.go:2: " + format("gets", []float64{9}) + "\nPASS\n"
	if got, err := Parse(output, "puts"); err != nil || !slices.Equal(got, want) {
		t.Errorf("ratios = %v, %v, want %v", got, err, want)
	}
	if got, err := Parse(output, Figure); err != nil || got != nil {
		t.Errorf("ratios of an absent metric = %v, %v, want none", got, err)
	}
	if _, err := Parse("ratios of puts: 1 x\n", "puts"); err == nil {
		t.Error("a ratio that is no number was accepted")
	}
}

func TestEstimate(t *testing.T) {
	near := func(a, b float64) bool { return a == b || math.Abs(a/b-1) < 1e-3 }
	for _, c := range []struct {
		ratios []float64
		want   Interval
	}{
		{[]float64{2}, Interval{2, 0, math.Inf(1)}},
		{[]float64{3, 3}, Interval{3, 3, 3}},
		// The logarithms to base 2 have the mean 1 and the deviation 1, so the margin is 4.303/√3.
		{[]float64{1, 2, 4}, Interval{2, 0.3574, 11.192}},
	} {
		got, err := Estimate(c.ratios)
		if err != nil {
			t.Fatal(err)
		}
		if !near(got.Mean, c.want.Mean) || !near(got.Low, c.want.Low) || !near(got.High, c.want.High) {
			t.Errorf("Estimate(%v) = %+v, want %+v", c.ratios, got, c.want)
		}
	}
	for _, ratios := range [][]float64{nil, {1, 0}, {1, -1}, {1, math.NaN()}, {1, math.Inf(1)}} {
		if got, err := Estimate(ratios); err == nil {
			t.Errorf("Estimate(%v) = %+v, want an error", ratios, got)
		}
	}
}

func TestNineteenOfTwentyIntervalsIncludeTheTrueRatio(t *testing.T) {
	const runs, truth = 4000, 0.8
	random := rand.New(rand.NewPCG(1, 2))
	for n := 2; n <= 40; n++ {
		included, ratios := 0.0, make([]float64, n)
		for range runs {
			for i := range ratios {
				ratios[i] = truth * math.Exp(0.25*random.NormFloat64())
			}
			got, err := Estimate(ratios)
			if err != nil {
				t.Fatal(err)
			}
			if got.Low <= truth && truth <= got.High {
				included++
			}
		}
		if share := included / runs; share < 0.935 || share > 0.965 {
			t.Errorf("with %d pairs, %.3f of the intervals include the true ratio, want about 0.95", n, share)
		}
	}
}
