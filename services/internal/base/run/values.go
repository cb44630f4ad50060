package run

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/unit"
)

// ExtendValues makes the duration, boolean and numeric flags of a set accept values as people
// write them, and report invalid values in plain words. Durations take and print days and weeks,
// booleans take yes, no, on and off, and an integer with a leading zero is decimal. Calling it
// again on the same flags changes nothing.
func ExtendValues(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case durationValue, boolValue, integerValue, floatValue:
			return
		}
		switch f.Value.Type() {
		case "duration":
			f.Value, f.DefValue = durationValue{f.Value}, reprintDuration(f.DefValue)
		case "bool":
			f.Value = boolValue{f.Value}
		case "int", "int32", "int64", "uint", "uint32", "uint64":
			f.Value = integerValue{f.Value}
		case "float64":
			f.Value = floatValue{f.Value}
		}
	})
}

type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := unit.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

func (v durationValue) String() string { return reprintDuration(v.Value.String()) }

// reprintDuration converts the output of [time.Duration.String] to that of [unit.Duration].
func reprintDuration(text string) string {
	d, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return text
	case d == 0:
		return "0" // The help omits a default of "0".
	default:
		return unit.Duration(d)
	}
}

type boolValue struct{ pflag.Value }

func (v boolValue) Set(text string) error {
	value, err := ParseBool(text)
	if err != nil {
		return err
	}
	return v.Value.Set(strconv.FormatBool(value))
}

// ParseBool parses the value of a boolean flag.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on", "enabled":
		return true, nil
	case "false", "f", "0", "no", "n", "off", "disabled":
		return false, nil
	default:
		return false, fmt.Errorf("%q is not true or false (yes, no, on and off also work)", text)
	}
}

// IsBoolFlag tells pflag that the flag needs no value.
func (boolValue) IsBoolFlag() bool { return true }

type integerValue struct{ pflag.Value }

// leadingZeros matches the zeros that would make pflag read a number as octal.
var leadingZeros = regexp.MustCompile(`^([+-]?)0+(\d)`)

func (v integerValue) Set(text string) error {
	number := leadingZeros.ReplaceAllString(strings.TrimSpace(text), "$1$2")
	switch err := v.Value.Set(number); {
	case err == nil:
		return nil
	case errors.Is(err, strconv.ErrRange):
		return fmt.Errorf("%q is out of range", text)
	case strings.HasPrefix(v.Type(), "uint"):
		return fmt.Errorf("%q is not a whole number of 0 or more", text)
	default:
		return fmt.Errorf("%q is not a whole number", text)
	}
}

type floatValue struct{ pflag.Value }

func (v floatValue) Set(text string) error {
	if v.Value.Set(strings.TrimSpace(text)) != nil {
		return fmt.Errorf("%q is not a number such as 1000 or 0.5", text)
	}
	return nil
}

// ExplainFlagError shortens pflag's error about an invalid value to the flag and the cause.
func ExplainFlagError(err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return fmt.Errorf("--%s: %w", invalid.GetFlag().Name, invalid.Unwrap())
	}
	return err
}

// ChoiceVar binds a flag whose value is one of a few lower-case words, given in any letter case.
// A choice of the form "warning=warn" is another spelling of a word and is not listed in errors.
func ChoiceVar(flags *pflag.FlagSet, p *string, name, value string, choices []string, usage string) {
	*p = value
	flags.Var(&choiceValue{p, choices}, name, usage)
}

type choiceValue struct {
	word    *string
	choices []string
}

func (v *choiceValue) Set(text string) error {
	for _, choice := range v.choices {
		spelling, word, _ := strings.Cut(choice, "=")
		if strings.EqualFold(strings.TrimSpace(text), spelling) {
			*v.word = cmp.Or(word, spelling)
			return nil
		}
	}
	return fmt.Errorf("%q is not one of %s", text, strings.Join(Choices(v), ", "))
}

func (v *choiceValue) String() string { return *v.word }
func (v *choiceValue) Type() string   { return "string" }

// Choices returns the words of a flag that was bound with [ChoiceVar], and nil for other flags.
func Choices(value pflag.Value) []string {
	v, ok := value.(*choiceValue)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.choices), func(choice string) bool { return strings.Contains(choice, "=") })
}
