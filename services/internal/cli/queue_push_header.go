package cli

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/textfile"
)

// maxHeaderFile is more than the server accepts.
const maxHeaderFile = 64 << 10

// pushHeaderFlags set the headers of a push. No error quotes them, because they hold secrets.
type pushHeaderFlags struct {
	lines []string
	file  string
	none  bool
}

func (f *pushHeaderFlags) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.lines, "header", nil, "send this `header` with every call, written as 'Name: value'; can be repeated")
	flags.StringVar(&f.file, "header-file", "", "file with such headers, one on each line")
	flags.BoolVar(&f.none, "no-headers", false, "remove the push's own headers")
}

// read returns nil if the headers stay as they are.
func (f *pushHeaderFlags) read(flags *pflag.FlagSet) (*sdk.PushHeaders, error) {
	given := flags.Changed("header") || flags.Changed("header-file")
	switch {
	case f.none && given:
		return nil, usage("--no-headers cannot be combined with headers")
	case f.none:
		return &sdk.PushHeaders{}, nil
	case !given:
		return nil, nil
	}
	lines := f.lines
	if flags.Changed("header-file") {
		more, err := f.readFile()
		if err != nil {
			return nil, err
		}
		lines = append(lines, more...)
	}
	headers := sdk.PushHeaders{}
	for i, line := range lines {
		name, value, found := strings.Cut(line, ":")
		if !found || !utf8.ValidString(line) {
			return nil, usage("header number %d is not valid: write it as 'Name: value'", i+1)
		}
		if _, repeated := headers[name]; repeated {
			return nil, usage("header number %d repeats an earlier name: join the values with commas", i+1)
		}
		headers[name] = value
	}
	return &headers, nil
}

func (f *pushHeaderFlags) readFile() (lines []string, _ error) {
	data, err := textfile.Read(f.file)
	if err != nil { // The path is left out, because it may be a header itself.
		return nil, usage("cannot read --header-file: %w", errors.Unwrap(err))
	}
	if len(data) > maxHeaderFile {
		return nil, usage("--header-file is too large: the headers of a push have at most 4 KiB")
	}
	for line := range strings.Lines(string(data)) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil, usage("--header-file is empty: to remove the headers, use --no-headers")
	}
	return lines, nil
}
