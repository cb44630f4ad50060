package catalog

import (
	"maps"
	"net/url"
)

// Properties holds the configs of a Kafka topic as its clients have set them. Where a [StreamConfig]
// has another field for a config, that field says what is in effect.
//
// They are stored as a URL query with sorted, distinct names. Copies of a stream's settings share the map, so
// it must not be changed: use [Properties.With] and [Properties.Without].
type Properties map[string]string

// With returns new properties in which a name has a value.
func (p Properties) With(name, value string) Properties {
	changed := make(Properties, len(p)+1)
	maps.Copy(changed, p)
	changed[name] = value
	return changed
}

// Without returns new properties that lack some names. The result is nil if none is left.
func (p Properties) Without(names ...string) Properties {
	changed := maps.Clone(p)
	for _, name := range names {
		delete(changed, name)
	}
	if len(changed) == 0 {
		return nil
	}
	return changed
}

// String returns the stored form.
func (p Properties) String() string {
	if len(p) == 0 {
		return ""
	}
	values := make(url.Values, len(p))
	for name, value := range p {
		values.Set(name, value)
	}
	return values.Encode()
}

// MarshalText implements [encoding.TextMarshaler].
func (p Properties) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (p *Properties) UnmarshalText(text []byte) error {
	values, err := url.ParseQuery(string(text))
	if err != nil {
		return err
	}
	*p = make(Properties, len(values))
	for name := range values {
		(*p)[name] = values.Get(name)
	}
	return nil
}
