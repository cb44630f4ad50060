package cli

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

// isTerminal reports whether a command's input or output is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// palette colours text for one output. The zero value leaves text unchanged.
//
// A tabwriter counts escape sequences as text, so colour only the last column of a table.
type palette struct{ enabled bool }

// colors returns the palette for w. Colours are used only on a terminal that can show them, and
// never when NO_COLOR is set (https://no-color.org).
func colors(w io.Writer) palette {
	return palette{isTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
}

func (p palette) bold(s string) string   { return p.paint("1", s) }
func (p palette) dim(s string) string    { return p.paint("2", s) }
func (p palette) red(s string) string    { return p.paint("31", s) }
func (p palette) green(s string) string  { return p.paint("32", s) }
func (p palette) yellow(s string) string { return p.paint("33", s) }

func (p palette) paint(code, s string) string {
	if !p.enabled || s == "" {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// warnf prints one line that starts with "varve: warning:".
func warnf(w io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintln(w, "varve:", colors(w).yellow("warning:"), escape(fmt.Sprintf(format, args...)))
}

// escape replaces control characters, invisible formatting characters and invalid UTF-8 with Go
// escape sequences, so that a name cannot move the cursor or forge a line of output.
func escape(s string) string {
	var out strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if unicode.IsGraphic(r) && (r != utf8.RuneError || size > 1) {
			out.WriteString(s[:size])
		} else {
			out.WriteString(strings.Trim(strconv.QuoteToASCII(s[:size]), `"`))
		}
		s = s[size:]
	}
	return out.String()
}

// escapeLines is escape for a message that may have several lines.
func escapeLines(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines {
		lines[i] = escape(line)
	}
	return strings.Join(lines, "\n")
}
