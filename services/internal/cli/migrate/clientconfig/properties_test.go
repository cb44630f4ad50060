package clientconfig

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

// syntaxCases has files with the value that they give to ssl.key.password.
var syntaxCases = []struct{ name, file, want string }{
	{"equals sign", "ssl.key.password=a=b:c #d", "a=b:c #d"},
	{"colon", "ssl.key.password : a", "a"},
	{"space", "\t ssl.key.password\t a b \t", "a b"},
	{"second separator", "ssl.key.password==a", "=a"},
	{"capitals", "SSL.Key.Password=A", "A"},
	{"last setting", "ssl.key.password=a\nssl.key.password=b", "b"},
	{"comments", "# a \\\nssl.key.password=a\n ! ssl.key.password=b\n#ssl.key.password=c", "a"},
	{"escapes", `ssl.key.password=a\tb\\c\:\q\u00e9\uD83D\uDE00`, "a\tb\\c:qé😀"},
	{"continuation", "ssl.key.password=a\\\n   #b\\\r\n\tc", "a#bc"},
	{"continued key", "ssl.key.\\\n  password=a", "a"},
	{"escaped backslash at the end", "ssl.key.password=a\\\\\nb=c", `a\`},
	{"escaped blank at the end", "ssl.key.password=a\\ \nb=c", "a"},
	{"backslash at the end of the file", `ssl.key.password=a\`, "a"},
	{"inside another value", "ssl.key.password=a\nother=\\\nssl.key.password=b", "a"},
	{"librdkafka", "ssl.key.password=a\\tb\\\nssl.key.location=C:\\users", `a\tb\`},
	{"keys of both clients", "sasl.password=\\u\nssl.key.password=a\\\\b\nssl.keystore.type=JKS", `a\b`},
	{"byte order mark", "\ufeffssl.key.password=é\r\n", "é"},
	{"carriage returns", "a=b\rssl.key.password=a\rc=d", "a"},
	{"Latin-1 in a comment", "# \xe9\nssl.key.password=a", "a"},
}

func TestSyntax(t *testing.T) {
	for _, c := range syntaxCases {
		file, err := parseProperties([]byte(c.file))
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got := file.get(keyKeyPassword).value; got != c.want {
			t.Errorf("%s: value = %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAFileInUTF16IsRead(t *testing.T) {
	text, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("bootstrap.servers=a:1\r\n")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "client.properties")
	write(t, path, []byte(text))
	config, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(config.Brokers, []string{"a:1"}) {
		t.Errorf("brokers = %q, want a:1", config.Brokers)
	}
}

func TestASettingInLatin1IsRefused(t *testing.T) {
	_, err := parseProperties([]byte("a=b\nssl.key.password=" + secret + "\\\n\xe9"))
	checkError(t, err, "line 2: the setting is not UTF-8 text")
}

// Any file is parsed or refused, and a value that is written with Java's escapes is read back.
func FuzzProperties(f *testing.F) {
	for _, c := range syntaxCases {
		f.Add(c.file)
	}
	f.Add("ssl.ca.pem=-----BEGIN A-----\\\nAA==\n-----END A-----\n")
	f.Fuzz(func(t *testing.T, text string) {
		if file, err := parseProperties([]byte(text)); err == nil {
			for _, s := range file.settings {
				if s.value != strings.TrimSpace(s.value) {
					t.Fatalf("value = %q, want no blanks around it", s.value)
				}
			}
		}
		if !utf8.ValidString(text) {
			return
		}
		written := []byte(keyKeyPassword + "=")
		for _, unit := range utf16.Encode([]rune(text)) {
			written = fmt.Appendf(written, "\\u%04x\\\n  ", unit)
		}
		file, err := parseProperties(written)
		if err != nil {
			t.Fatalf("parsing %q: %v", written, err)
		}
		if got, want := file.get(keyKeyPassword).value, strings.TrimSpace(text); got != want {
			t.Fatalf("value = %q, want %q", got, want)
		}
	})
}

// No error quotes the text, and a password in quotes is read back.
func FuzzJAAS(f *testing.F) {
	for _, seed := range []string{`a required b="c";`, `/* */ a.B optional b='\101' c=d // e`, `a required b="`, `\"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseJAAS(text + secret); err != nil {
			checkError(t, err, "")
		}
		quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text)
		module, err := parseJAAS(`a required password="` + quoted + `";`)
		if err != nil {
			t.Fatalf("parsing the password %q: %v", text, err)
		}
		if got := module.options["password"]; got != text {
			t.Fatalf("password = %q, want %q", got, text)
		}
	})
}
