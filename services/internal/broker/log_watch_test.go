package broker

import (
	"testing"
	"time"
)

func TestJudgeLog(t *testing.T) {
	for _, test := range []struct {
		name   string
		sample func(second int64) logSample
		want   LogCondition
	}{
		{"dead files are free space", func(int64) logSample { return logSample{free: 400, live: 50} }, LogCondition{Left: 700}},
		{"files that pressure does not free", func(int64) logSample { return logSample{free: 400, live: 50, pressed: true} }, LogCondition{Left: 150}},
		{"overload is no fault", func(i int64) logSample {
			return logSample{pressed: true, writing: true, end: 100 * i, entryBytes: 100 * i}
		}, LogCondition{Rate: 100}},
		{"padding is packed", func(i int64) logSample { return logSample{free: 1000, end: 100 * i, entryBytes: i} }, LogCondition{Left: 750, Rate: 2}},
		{"full for other leaders", func(int64) logSample { return logSample{free: 200, pressed: true} }, LogCondition{Full: true}},
		{"exhausted", func(int64) logSample { return logSample{free: 5, pressed: true} }, LogCondition{Full: true, Exhausted: true}},
		{"a slow write", func(i int64) logSample { return logSample{free: 1000, writing: i > 6} }, LogCondition{Left: 750}},
		{"a stalled write", func(i int64) logSample { return logSample{free: 1000, writing: i > 3} }, LogCondition{Left: 750, Stalled: true}},
	} {
		var samples []logSample
		for second := range int64(10) {
			s := test.sample(second)
			s.at = time.Unix(second, 0)
			s.total, s.keptFree, s.wanted = 1000, 250, 10
			samples = append(samples, s)
		}
		test.want.Usable = 750
		if got := judgeLog(samples); got != test.want {
			t.Errorf("%s: condition = %+v, want %+v", test.name, got, test.want)
		}
	}
}
