package workload

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"go.yaml.in/yaml/v3"
)

const day = 24 * time.Hour

var (
	// thousands matches a size whose commas separate groups of three digits.
	thousands = regexp.MustCompile(`^[1-9]\d{0,2}(,\d{3})+(\.\d*)?[^\d,]*$`)
	// daysOrWeeks matches a term of a duration that package time does not know.
	daysOrWeeks = regexp.MustCompile(`[\d.]+(d(ays?)?|w(eeks?)?)`)
	// minutesOrMonths matches the unit M, which is ambiguous.
	minutesOrMonths = regexp.MustCompile(`M([^sS]|$)`)
)

// ParseBytes parses a size such as 100, 100B, 64KiB or 1.5GB. A comma is accepted only between
// groups of three digits, because "1,5GiB" could mean 1.5 or 15.
func ParseBytes(text string) (Bytes, error) {
	text = strings.TrimSpace(text)
	if strings.Contains(text, ",") && !thousands.MatchString(text) {
		return 0, fmt.Errorf("%q is not a size: a comma may only separate thousands; write fractions with a point, as in 1.5GiB", text)
	}
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 {
		return 0, fmt.Errorf("%q is not a size such as 100B, 64KiB or 1.5GiB", text)
	}
	return Bytes(n), nil
}

// parseDuration is [time.ParseDuration] with days and weeks, in any letter case.
func parseDuration(text string) (time.Duration, error) {
	compact := strings.ToLower(strings.Join(strings.Fields(text), ""))
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(compact, func(term string) string {
		at := strings.IndexAny(term, "dw")
		n, err := strconv.ParseFloat(term[:at], 64)
		if err != nil {
			return term
		}
		if term[at] == 'w' {
			n *= 7
		}
		return strconv.FormatFloat(n*day.Hours(), 'f', -1, 64) + "h"
	}))
	if err != nil || minutesOrMonths.MatchString(text) {
		return 0, fmt.Errorf("%q is not a duration such as 500ms, 30s, 15m, 12h, 7d or 1w", text)
	}
	return d, nil
}

// show formats a value for an error message. Durations have days and no parts that are zero.
func show(value any) string {
	d, ok := value.(time.Duration)
	if !ok || d < time.Minute {
		return fmt.Sprint(value)
	}
	text := ""
	for i, length := range []time.Duration{day, time.Hour, time.Minute} {
		if d >= length {
			text += fmt.Sprintf("%d%c", d/length, "dhm"[i])
			d %= length
		}
	}
	if d > 0 {
		text += d.String()
	}
	return text
}

// normalize rewrites a YAML node to the spelling that package yaml expects for type t, and refuses
// unknown fields. Key is the name of the field that holds the node.
func normalize(n *yaml.Node, t reflect.Type, key string) error {
	switch {
	case n.Kind == yaml.ScalarNode && n.ShortTag() != "!!null":
		if err := normalizeScalar(n, t, key); err != nil {
			return fmt.Errorf("line %d: %s: %w", n.Line, key, err)
		}
	case n.Kind == yaml.SequenceNode:
		if t.Kind() == reflect.Slice { // Otherwise the items are the mappings of a merge key.
			t = t.Elem()
		}
		for _, item := range n.Content {
			if err := normalize(item, t, key); err != nil {
				return err
			}
		}
	case n.Kind == yaml.MappingNode && t.Kind() == reflect.Struct:
		for pair := range slices.Chunk(n.Content, 2) {
			fieldType, err := normalizeKey(pair[0], t)
			if err == nil {
				err = normalize(pair[1], fieldType, pair[0].Value)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// normalizeKey gives a key the spelling of its field in struct type t, and returns the field's type.
func normalizeKey(key *yaml.Node, t reflect.Type) (reflect.Type, error) {
	if key.ShortTag() == "!!merge" {
		return t, nil
	}
	var known []string
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if strings.EqualFold(name, strings.ReplaceAll(key.Value, "-", "_")) {
			key.Value = name
			return field.Type, nil
		}
		known = append(known, name)
	}
	return nil, fmt.Errorf("line %d: field %s not found: the fields here are %s", key.Line, key.Value, strings.Join(known, ", "))
}

func normalizeScalar(n *yaml.Node, t reflect.Type, key string) error {
	word := strings.ToLower(strings.TrimSpace(n.Value))
	switch {
	case t == reflect.TypeFor[time.Duration]():
		d, err := parseDuration(n.Value)
		n.SetString(d.String())
		return err
	case t.Kind() == reflect.Bool:
		yes := slices.Contains([]string{"true", "yes", "y", "on", "1"}, word)
		if !yes && !slices.Contains([]string{"false", "no", "n", "off", "0"}, word) {
			return fmt.Errorf("%q is neither yes nor no", n.Value)
		}
		n.Tag, n.Style, n.Value = "!!bool", 0, strconv.FormatBool(yes)
	case t.Kind() == reflect.String && key != "name" && key != "description":
		n.SetString(word) // Every other text field takes one word of a fixed list.
	}
	return nil
}
