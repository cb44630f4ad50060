package cli

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
)

// recordEnvPrefix begins the variables that describe a record. It differs from that of every flag,
// so a varve command inside the script does not take them for its settings.
const recordEnvPrefix = "VARVE_RECORD_"

// maxKeyInEnv is the longest key that is passed in the environment, whose size systems limit.
const maxKeyInEnv = 16 << 10

const execHelp = `The command runs in "sh -c", once for each record, with the record's value on its standard
input. A record is never part of the command line. These variables describe it:

  VARVE_RECORD_STREAM, VARVE_RECORD_SHARD, VARVE_RECORD_OFFSET
  VARVE_RECORD_KEY_BASE64  the key, if the record has one of at most 16 KiB
  VARVE_RECORD_KEY         the same as text, unless it has a NUL byte; not on Windows`

// runForRecord runs a user's script for one record, and kills it when ctx ends.
func runForRecord(cmd *cobra.Command, ctx context.Context, script, stream string, r *sdk.Record, extraEnv ...string) error {
	shell, flag := "/bin/sh", "-c"
	if runtime.GOOS == "windows" {
		shell, flag = "cmd", "/C"
	}
	child := exec.CommandContext(ctx, shell, flag, script)
	child.Stdin, child.Stdout, child.Stderr = bytes.NewReader(r.Value), cmd.OutOrStdout(), cmd.ErrOrStderr()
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
	child.Env = append(env, extraEnv...)
	return child.Run()
}
