package cli

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/varve-io/varve/sdk"
)

// recordEnvPrefix begins the variables that describe a record. It differs from that of every flag,
// so a varve command inside the script does not take them for its settings.
const recordEnvPrefix = "VARVE_RECORD_"

// maxKeyInEnv is the longest key that is passed in the environment, whose size systems limit.
const maxKeyInEnv = 16 << 10

const execHelp = `The command runs in "sh -c", once for each record, with the record's value on its standard
input. A record is never part of the command line. The command has no terminal, so Ctrl-C does
not interrupt it. It is killed if varve is. These variables describe the record:

  VARVE_RECORD_STREAM, VARVE_RECORD_SHARD, VARVE_RECORD_OFFSET
  VARVE_RECORD_KEY_BASE64  the key, if the record has one of at most 16 KiB
  VARVE_RECORD_KEY         the same as text, unless it has a NUL byte; not on Windows`

// recordEnv returns the environment of the command for a record.
func recordEnv(stream string, r *sdk.Record) []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, recordEnvPrefix) })
	set := func(name string, value any) { env = append(env, fmt.Sprint(recordEnvPrefix, name, "=", value)) }
	set("STREAM", stream)
	set("SHARD", r.Shard)
	set("OFFSET", r.Offset)
	if r.Key != nil && len(r.Key) <= maxKeyInEnv {
		set("KEY_BASE64", base64.StdEncoding.EncodeToString(r.Key))
		// The shell of Windows expands a variable before it parses the line, so a key could be code.
		if runtime.GOOS != "windows" && !bytes.Contains(r.Key, []byte{0}) {
			set("KEY", string(r.Key))
		}
	}
	return env
}
