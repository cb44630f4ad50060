package clientconfig

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// parseProperties parses a file of either dialect.
func parseProperties(data []byte) (properties, error) {
	text := normalizeLines(data)
	if strings.Contains(text, "\x00") {
		return properties{}, errors.New("the file is not text: name the client's properties file, and not a key store, and save it as UTF-8")
	}
	lines := strings.Split(text, "\n")
	if err := refuseOtherFormats(lines); err != nil {
		return properties{}, err
	}
	fileDialect := dialectOfFile(lines)
	return parseLines(lines, func(key string) dialect {
		// Some files serve both clients. A key that only one of them has is read as that one reads it.
		if own := dialectOfKey(key); own == java || own == librdkafka {
			return own
		}
		return fileDialect
	})
}

// refuseOtherFormats recognizes files that Java's syntax would accept, and that would then mean plaintext.
func refuseOtherFormats(lines []string) error {
	for _, line := range lines {
		line = strings.TrimSpace(line)
		switch {
		case isBlankOrComment(line):
			continue
		case strings.HasPrefix(line, "KafkaClient"):
			return fmt.Errorf("the file is a JAAS file: put its login module into %s of a properties file", keyJAAS)
		case strings.HasPrefix(line, pemBegin):
			return fmt.Errorf("the file is a certificate or a key: name it in a properties file, for example as %s", keyCAFile)
		case strings.HasPrefix(line, "{"):
			return errors.New("the file is JSON: write one KEY=VALUE on each line")
		}
		return nil
	}
	return nil
}

// dialectOfFile returns librdkafka if the file has keys of that client and none of Java's.
func dialectOfFile(lines []string) dialect {
	found := java
	for _, line := range lines {
		key, _ := splitLine(line)
		switch dialectOfKey(key) {
		case java:
			return java
		case librdkafka:
			found = librdkafka
		}
	}
	return found
}

// parseLines parses lines, each in the dialect of its key. The last setting of a key counts.
func parseLines(lines []string, dialectOf func(key string) dialect) (properties, error) {
	file := properties{settings: map[string]setting{}, used: map[string]bool{}}
	for next := 0; next < len(lines); {
		if isBlankOrComment(lines[next]) {
			next++
			continue
		}
		s, count, err := parseSetting(lines[next:], dialectOf)
		if err != nil {
			return properties{}, fmt.Errorf("line %d: %w", next+1, err)
		}
		// Java reads such bytes as Latin-1, and librdkafka passes them on. A guess could change a password.
		if !utf8.ValidString(strings.Join(lines[next:next+count], "")) {
			return properties{}, fmt.Errorf("line %d: the setting is not UTF-8 text: save the file as UTF-8", next+1)
		}
		s.line = next + 1
		file.settings[s.key] = s
		next += count
	}
	return file, nil
}

func isBlankOrComment(line string) bool {
	line = strings.TrimSpace(line)
	return line == "" || line[0] == '#' || line[0] == '!'
}

// parseSetting parses the setting that begins on the first line, and returns its number of lines.
// Kafka's clients drop the blanks around a value, also around a password.
func parseSetting(lines []string, dialectOf func(key string) dialect) (setting, int, error) {
	key, value := splitLine(lines[0])
	if holdsPEM(key) {
		value, count := joinPEM(value, lines[1:])
		if strings.Count(value, pemBegin) != strings.Count(value, pemEnd) {
			return setting{}, 0, fmt.Errorf("%s: %w", key, errIncompletePEM)
		}
		return setting{key: key, value: value}, count, nil
	}
	if dialectOf(key) == librdkafka {
		return setting{key: key, value: strings.TrimSpace(value)}, 1, nil
	}
	// Blanks after the final backslash are invisible. Where values usually span lines, they are a mistake.
	joined, count := joinContinued(lines, key == keyJAAS || key == keyBootstrapServers)
	key, value = splitLine(joined)
	value, err := unescape(value)
	if err != nil {
		return setting{}, 0, err
	}
	return setting{key: key, value: strings.TrimSpace(value), continued: count > 1}, count, nil
}

// splitLine returns the key of a line in lower case, and its value as it is written. The key ends at
// the first "=", ":" or blank that is not escaped.
func splitLine(line string) (key, value string) {
	line = trimIndent(line)
	var name strings.Builder
	escaped := false
	for i, r := range line {
		switch {
		case escaped:
			name.WriteRune(r)
			escaped = false
		case r == '\\':
			escaped = true
		case r == '=' || r == ':' || unicode.IsSpace(r):
			return strings.ToLower(name.String()), trimSeparator(line[i:])
		default:
			name.WriteRune(r)
		}
	}
	return strings.ToLower(name.String()), ""
}

func trimSeparator(text string) string {
	text = trimIndent(text)
	if strings.HasPrefix(text, "=") || strings.HasPrefix(text, ":") {
		return trimIndent(text[1:])
	}
	return text
}

func trimIndent(line string) string { return strings.TrimLeftFunc(line, unicode.IsSpace) }

// joinContinued joins lines up to the first that does not end with an odd number of backslashes.
func joinContinued(lines []string, dropFinalBlanks bool) (joined string, count int) {
	var text strings.Builder
	for _, line := range lines {
		count++
		line = trimIndent(line)
		if dropFinalBlanks {
			line = strings.TrimSpace(line)
		}
		backslashes := len(line) - len(strings.TrimRight(line, `\`))
		if backslashes%2 == 0 {
			text.WriteString(line)
			break
		}
		text.WriteString(line[:len(line)-1])
	}
	return text.String(), count
}

// joinPEM returns the PEM text that begins with a value. It reads the same in both dialects, because
// PEM has no backslashes of its own. The text may also be pasted with its line ends as they are.
func joinPEM(value string, following []string) (text string, count int) {
	var parts []string
	inBlock := false
	for line := value; ; line = following[count-1] {
		count++
		part, continued := strings.CutSuffix(strings.TrimSpace(line), `\`)
		parts = append(parts, part)
		begin := strings.LastIndex(part, pemBegin)
		end := strings.LastIndex(part, pemEnd)
		if begin != end {
			inBlock = begin > end
		}
		if count > len(following) {
			break
		}
		blockFollows := strings.HasPrefix(trimIndent(following[count-1]), pemBegin)
		if !continued && !inBlock && !blockFollows {
			break
		}
	}
	unescaper := strings.NewReplacer(`\n`, "\n", `\r`, "", `\t`, " ", `\`, "")
	return strings.TrimSpace(unescaper.Replace(strings.Join(parts, "\n"))), count
}

// unescape replaces the escapes of Java's properties. It works on UTF-16, in which two escapes can
// form one character.
func unescape(value string) (string, error) {
	runes := []rune(value)
	var units []uint16
	for i := 0; i < len(runes); i++ {
		if runes[i] != '\\' || i == len(runes)-1 {
			units = utf16.AppendRune(units, runes[i])
			continue
		}
		i++
		if runes[i] != 'u' {
			units = utf16.AppendRune(units, escapedRune(runes[i]))
			continue
		}
		if i+4 >= len(runes) {
			return "", errUnicodeEscape
		}
		unit, err := strconv.ParseUint(string(runes[i+1:i+5]), 16, 16)
		if err != nil {
			return "", errUnicodeEscape
		}
		units = append(units, uint16(unit))
		i += 4
	}
	return string(utf16.Decode(units)), nil
}

var errUnicodeEscape = errors.New(`\u is not followed by four hexadecimal digits: in a Java file, write a backslash as \\`)

// escapedRune returns the character that r stands for after a backslash.
func escapedRune(r rune) rune {
	switch r {
	case 't':
		return '\t'
	case 'n':
		return '\n'
	case 'f':
		return '\f'
	case 'r':
		return '\r'
	}
	return r
}
