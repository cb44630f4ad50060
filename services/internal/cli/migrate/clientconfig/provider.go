package clientconfig

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// reference matches ${PROVIDER:ARGUMENT}, with which Java's client takes a value from elsewhere.
var reference = regexp.MustCompile(`\$\{([\w.-]+):([^}]*)\}`)

// resolveReferences replaces the references in the settings that concern the connection. Text that
// was put in is not searched again.
func resolveReferences(file properties) error {
	for _, key := range slices.Sorted(maps.Keys(file.settings)) {
		if dialectOfKey(key) == unrelated {
			continue
		}
		s := file.settings[key]
		var resolved strings.Builder
		end := 0
		for _, match := range reference.FindAllStringSubmatchIndex(s.value, -1) {
			provider := providerOf(file, s.value[match[2]:match[3]])
			value, err := provide(provider, s.value[match[4]:match[5]])
			if err != nil {
				return s.errorf("%w", err)
			}
			resolved.WriteString(s.value[end:match[0]])
			resolved.WriteString(value)
			end = match[1]
		}
		resolved.WriteString(s.value[end:])
		s.value = strings.TrimSpace(resolved.String())
		file.settings[key] = s
	}
	return nil
}

// providerOf returns the usual name of the provider that the file calls alias, or "" for a class that
// is not one of Kafka's. The usual names need no declaration, which is often in another file.
func providerOf(file properties, alias string) string {
	class := file.get(keyProviders + "." + strings.ToLower(alias) + ".class").value
	switch strings.TrimPrefix(class, "org.apache.kafka.common.config.provider.") {
	case "":
		return alias
	case "EnvVarConfigProvider":
		return "env"
	case "FileConfigProvider":
		return "file"
	case "DirectoryConfigProvider":
		return "directory"
	}
	return ""
}

// The arguments of references that have no default value. Other programs allow one, as in ${env:NAME:-VALUE}.
// It is often a password, so an error shows an argument only if it has one of these forms.
var (
	plainVariable = regexp.MustCompile(`^\w+$`)
	plainLocation = regexp.MustCompile(`^([A-Za-z]:[/\\])?[^:]*(:[\w.][\w./-]*)?$`)
)

func provide(provider, argument string) (string, error) {
	switch provider {
	case "env":
		return fromEnvironment(argument)
	case "file":
		value, err := fromProperties(argument)
		return value, hideDefault(err, argument, "${file:PATH:KEY}")
	case "directory":
		value, err := fromDirectory(argument)
		return value, hideDefault(err, argument, "${directory:PATH:FILE}")
	}
	return "", errors.New("the value refers to a configuration provider that is not supported: use ${env:NAME}, ${file:PATH:KEY} or ${directory:PATH:FILE}")
}

// hideDefault replaces the error of a reference to a file if its argument may include a default value.
func hideDefault(err error, argument, form string) error {
	if err == nil || plainLocation.MatchString(argument) {
		return err
	}
	return fmt.Errorf("the reference names no value that can be read, and default values are not supported: write %s", form)
}

func fromEnvironment(name string) (string, error) {
	name = strings.TrimPrefix(name, ":") // The path before the name may be given, but empty.
	value, found := os.LookupEnv(name)
	if found {
		return value, nil
	}
	if !plainVariable.MatchString(name) {
		return "", errors.New("the reference names no environment variable that is set, and default values are not supported: write ${env:NAME}")
	}
	return "", fmt.Errorf("the environment variable %s is not set", name)
}

func fromProperties(argument string) (string, error) {
	colon := strings.LastIndex(argument, ":")
	if colon < 0 {
		return "", errors.New("the reference to a file has no key: write ${file:PATH:KEY}")
	}
	path, key := argument[:colon], argument[colon+1:]
	data, err := readNamedFile(path)
	if err != nil {
		return "", err
	}
	file, err := parseLines(strings.Split(normalizeLines(data), "\n"), func(string) dialect { return java })
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	found, ok := file.settings[strings.ToLower(key)]
	if !ok {
		return "", fmt.Errorf("%s does not have the key %s", path, key)
	}
	return found.value, nil
}

func fromDirectory(argument string) (string, error) {
	colon := strings.LastIndex(argument, ":")
	if colon < 0 {
		return "", errors.New("the reference to a directory names no file: write ${directory:PATH:FILE}")
	}
	data, err := readNamedFile(filepath.Join(argument[:colon], argument[colon+1:]))
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(normalizeLines(data)), nil
}
