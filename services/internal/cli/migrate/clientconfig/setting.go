package clientconfig

import (
	"fmt"
	"slices"
)

// setting is one key of a file. Its line is 0 if the file does not have the key.
type setting struct {
	key   string
	value string
	line  int

	continued bool // A backslash has joined further lines to the value.
}

func (s setting) isSet() bool { return s.value != "" }

// errorf returns an error that begins with the place of the setting.
func (s setting) errorf(format string, arguments ...any) error {
	return fmt.Errorf("line %d: %s: %w", s.line, s.key, fmt.Errorf(format, arguments...))
}

// invalid returns the error for a value that is not one of the choices.
func (s setting) invalid(choices string) error {
	return s.errorf("the value is not valid: write %s, without quotes or a comment", choices)
}

// properties is the settings of a file. It records which of them were asked for, so that no list of
// the ignored keys has to be kept by hand.
type properties struct {
	settings map[string]setting
	used     map[string]bool
}

func (p properties) get(key string) setting {
	p.used[key] = true
	found := p.settings[key]
	found.key = key
	return found
}

// first returns the first of the keys that has a value. The others do not count as used.
func (p properties) first(keys ...string) setting {
	for _, key := range keys {
		if p.settings[key].isSet() {
			return p.get(key)
		}
	}
	return setting{key: keys[0]}
}

// ignored returns the keys that concern security and were not asked for.
func (p properties) ignored() []string {
	var keys []string
	for key, s := range p.settings {
		if s.isSet() && !p.used[key] && securityKey.MatchString(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
