package cli

import "testing"

func TestJobRate(t *testing.T) {
	for text, want := range map[string]string{
		"10": "10/s", "100/m": "100/m", "5/10s": "30/m", "0.5": "30/m", "1/d": "1/d", "1e6": "1000000/s", "1/7s": "0.142857/s", "0": "0",
		"": "", "-1": "", "NaN": "", "inf": "", "1/": "", "1/0s": "", "1/-1s": "", "1/x": "", "/s": "",
	} {
		var r jobRate
		if err := r.Set(text); (err != nil) != (want == "") || err == nil && r.String() != want {
			t.Errorf("rate %q = %s, %v, want %q", text, &r, err, want)
		}
	}
}
