package unit

import (
	"fmt"
	"math/big"
	"strings"
)

type integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Count prints a number with an English noun: "1 stream", "2 streams", "0 entries". The noun is
// given in the singular and must have a regular plural.
func Count[N integer](n N, noun string) string {
	switch {
	case n == 1:
	case strings.HasSuffix(noun, "s"), strings.HasSuffix(noun, "x"), strings.HasSuffix(noun, "ch"):
		noun += "es"
	case len(noun) > 1 && strings.HasSuffix(noun, "y") && !strings.ContainsAny(noun[len(noun)-2:], "aeou"):
		noun = noun[:len(noun)-1] + "ies"
	default:
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// scale multiplies a decimal number, whose syntax the caller has checked, without rounding.
func scale(decimal string, factor int64) *big.Rat {
	whole, fraction, _ := strings.Cut(decimal, ".")
	numerator, _ := new(big.Int).SetString(whole+fraction, 10)
	denominator := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil)
	return new(big.Rat).SetFrac(numerator.Mul(numerator, big.NewInt(factor)), denominator)
}

// truncate drops the fraction of r and reports whether the result fits an int64.
func truncate(r *big.Rat) (int64, bool) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Int64(), n.IsInt64()
}
