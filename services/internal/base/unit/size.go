package unit

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"
)

var (
	sizeSyntax      = regexp.MustCompile(`^([\d,]+\.?[\d,]*|\.\d+)\s*([a-zA-Z]*)$`)
	thousandsSyntax = regexp.MustCompile(`^[1-9]\d{0,2}(,\d{3})+(\.\d*)?$`)
)

// ParseSize parses a number of bytes: "4096", "64KiB", "1.5 GB". KB, MB and so on are powers of
// 1000, and KiB, MiB and so on are powers of 1024, in any letter case and with or without the B.
// A comma is accepted only between groups of three digits, because "1,5GiB" could mean 1.5 or 15.
func ParseSize(text string) (int64, error) {
	notSize := fmt.Errorf("%q is not a size such as 4096, 64KiB or 1.5GiB", text)
	parts := sizeSyntax.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return 0, notSize
	}
	number := parts[1]
	factor, err := humanize.ParseBytes("1" + parts[2])
	if err != nil {
		return 0, notSize
	}
	if strings.Contains(number, ",") && !thousandsSyntax.MatchString(number) {
		return 0, fmt.Errorf("%q is not a size: a comma may only separate thousands; write fractions with a point, as in 1.5GiB", text)
	}
	// In "1.000" the point is probably meant to separate thousands.
	if _, fraction, _ := strings.Cut(number, "."); factor == 1 && (len(fraction) == 3 || strings.Trim(fraction, "0") != "") {
		return 0, fmt.Errorf("%q is not a size: write whole bytes without a point, or add a unit, as in 1.5GiB", text)
	}
	exact := scale(strings.ReplaceAll(number, ",", ""), int64(factor))
	n, ok := truncate(exact)
	switch {
	case !ok:
		return 0, fmt.Errorf("the size %q is too large: it must be below 8EiB", text)
	case n == 0 && exact.Sign() != 0:
		return 0, fmt.Errorf("the size %q is less than one byte", text)
	}
	return n, nil
}

// Size prints a configured number of bytes exactly, in the unit that gives the shortest text:
// "256MiB", "1.5GiB", "10GB", "4097B".
func Size[N integer](bytes N) string {
	if bytes <= 0 {
		return fmt.Sprintf("%dB", bytes)
	}
	n := uint64(bytes)
	best := fmt.Sprintf("%dB", n)
	binary, decimal := uint64(1), uint64(1)
	consider := func(size uint64, name string) {
		text := fmt.Sprintf("%d%s", n/size, name)
		if n%size == size/2 {
			text = fmt.Sprintf("%d.5%s", n/size, name)
		}
		if n >= size && n%(size/2) == 0 && len(text) <= len(best)+1 {
			best = text
		}
	}
	for _, prefix := range "KMGTPE" {
		binary, decimal = binary*1024, decimal*1000
		consider(decimal, string(prefix)+"B")
		consider(binary, string(prefix)+"iB")
	}
	return best
}

// RoundSize prints a measured number of bytes with two or three digits: "512B", "1.5MiB", "79GiB".
func RoundSize[N integer](bytes N) string {
	if bytes < 0 {
		return "-" + RoundSize(uint64(-bytes))
	}
	return strings.NewReplacer(".0 ", "", " ", "").Replace(humanize.IBytes(uint64(bytes)))
}
