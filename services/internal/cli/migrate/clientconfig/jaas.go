package clientconfig

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// loginModule is the value of sasl.jaas.config: CLASS FLAG NAME=VALUE ... ;
type loginModule struct {
	class   string
	options map[string]string
}

// The parts of a login module. Each begins at the start of the remaining text.
var (
	jaasBlanks = regexp.MustCompile(`^(\s+|//.*|/\*(?s:.*?)\*/)*`)
	jaasHead   = regexp.MustCompile(`^([\w.$]+)\s+(?i:required|requisite|sufficient|optional)`)
	jaasOption = regexp.MustCompile(`^([\w.$-]+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s"';=]+)`)
	jaasEscape = regexp.MustCompile(`\\([0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

func parseJAAS(text string) (loginModule, error) {
	text = skipJAASBlanks(text)
	head := jaasHead.FindStringSubmatch(text)
	if head == nil {
		return loginModule{}, errors.New(`the value does not begin with a login module: write CLASS required username="NAME" password="PASSWORD"; without quotes around it`)
	}
	module := loginModule{class: head[1], options: map[string]string{}}
	text = skipJAASBlanks(text[len(head[0]):])
	for text != "" && text[0] != ';' {
		option := jaasOption.FindStringSubmatch(text)
		if option == nil {
			return loginModule{}, errors.New(`an option is not written as NAME="VALUE": check the quotes, and write a quote inside a value as \\"`)
		}
		module.options[option[1]] = unquoteJAAS(option[2])
		text = skipJAASBlanks(text[len(option[0]):])
	}
	if skipJAASBlanks(strings.TrimPrefix(text, ";")) != "" {
		return loginModule{}, errors.New("text follows the semicolon: give one login module, and put its values in quotes")
	}
	return module, nil
}

func skipJAASBlanks(text string) string { return text[len(jaasBlanks.FindString(text)):] }

// unquoteJAAS returns the text of a value. Java replaces the escapes in quotes a second time, after
// those of the properties file, so a backslash in a password is written four times.
func unquoteJAAS(value string) string {
	if value[0] != '"' && value[0] != '\'' {
		return value
	}
	return jaasEscape.ReplaceAllStringFunc(value[1:len(value)-1], func(escape string) string {
		if octal, err := strconv.ParseUint(escape[1:], 8, 8); err == nil {
			return string(rune(octal))
		}
		if i := strings.Index("abfnrtv", escape[1:]); i >= 0 {
			return "\a\b\f\n\r\t\v"[i : i+1]
		}
		return escape[1:]
	})
}
