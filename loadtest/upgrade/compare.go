package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// equal returns an error unless a value is the expected one.
func equal[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s = %v, want %v", what, got, want)
	}
	return nil
}

// A surface is what must stay the same: a description for each name, such as the value of a JSON field.
type surface map[string]string

// keptBy returns an error for each name that is gone or changed in a later surface.
func (s surface) keptBy(later surface) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if now, ok := later[name]; !ok {
			errs = append(errs, fmt.Errorf("%s is gone; it was %s", name, s[name]))
		} else if now != s[name] {
			errs = append(errs, fmt.Errorf("%s changed from %s to %s", name, s[name], now))
		}
	}
	return errors.Join(errs...)
}

// walkJSON visits every value of a sequence of JSON documents, with its path. index spells the
// position of a document or of an array's element.
func walkJSON(text string, index func(int) string, visit func(path string, v any)) error {
	var walk func(path string, v any)
	walk = func(path string, v any) {
		visit(path, v)
		switch v := v.(type) {
		case map[string]any:
			for name, field := range v {
				walk(path+"."+name, field)
			}
		case []any:
			for i, element := range v {
				walk(path+index(i), element)
			}
		}
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for i := 0; ; i++ {
		var v any
		if err := d.Decode(&v); errors.Is(err, io.EOF) {
			visit("documents", json.Number(index(i)))
			return nil
		} else if err != nil {
			return fmt.Errorf("the output is not JSON: %w: %.200s", err, text)
		}
		walk(index(i), v)
	}
}

// computed matches the figures of a queue that are computed for each description, and not stored.
var computed = regexp.MustCompile(`^\[0]\.(activity\.|shards\[\d+]\.(ready|oldestReadyTime|estimated)$)`)

// sameValues returns an error unless a later output has the same documents, with the same values,
// as an earlier one. It may have more fields, and the ignored ones may differ.
func sameValues(earlier, later string, ignored []string) error {
	values := func(text string) (surface, error) {
		s := surface{}
		return s, walkJSON(text, func(i int) string { return fmt.Sprintf("[%d]", i) }, func(path string, v any) {
			if computed.MatchString(path) {
				return
			}
			switch v := v.(type) {
			case map[string]any:
			case []any:
				s[path] = fmt.Sprint(len(v), " elements")
			default:
				if !slices.Contains(ignored, path[strings.LastIndex(path, ".")+1:]) {
					s[path] = fmt.Sprint(v)
				}
			}
		})
	}
	want, err1 := values(earlier)
	got, err2 := values(later)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	return want.keptBy(got)
}
