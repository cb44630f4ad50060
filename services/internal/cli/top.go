package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// top holds the flags of "varve top".
type top struct {
	remote
	interval     time.Duration
	count, limit uint32
}

func topCommand() *cobra.Command {
	t := &top{}
	cmd := &cobra.Command{
		Use: "top", Short: "Show live append rates by stream and by broker", Args: cobra.NoArgs,
		Long: `Show the append rates of the busiest streams and of each broker, until Ctrl-C.

On a terminal the screen is redrawn after each interval. In a pipe each interval prints one line
for each broker and each active stream, or one JSON object with --json. Bytes are counted as
they are stored, after compression. No stream is woken.`,
		Example: "  varve top\n  varve top --count 1 --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.calls(cmd, func(c *sdk.Client) error { return t.run(cmd.Context(), c, cmd.OutOrStdout()) })
		},
	}
	t.bindCall(cmd)
	cmd.Flags().DurationVar(&t.interval, "interval", time.Second, "length of each measurement, 100ms to 1m")
	cmd.Flags().Uint32VarP(&t.count, "count", "n", 0, "stop after this many measurements; 0 continues until Ctrl-C")
	cmd.Flags().Uint32Var(&t.limit, "limit", 20, "show at most this many streams, 1 to 1000")
	return cmd
}

func (t *top) run(ctx context.Context, c *sdk.Client, w io.Writer) error {
	if t.interval < 100*time.Millisecond || t.interval > time.Minute {
		return usage("--interval %s is out of range: use 100ms to 1m", unit.Duration(t.interval))
	}
	if t.limit < 1 || t.limit > 1000 {
		return usage("--limit %d is out of range: use 1 to 1000", t.limit)
	}
	if t.wait > 0 {
		t.wait += t.interval
	}
	for n := uint32(0); t.count == 0 || n < t.count; n++ {
		call, cancel := t.bounded(ctx)
		rates, err := c.MeasureRates(call, t.interval, t.limit)
		cancel()
		switch now := time.Now(); {
		case ctx.Err() != nil:
			return nil // Ctrl-C is the normal way to stop.
		case err != nil:
		case t.json:
			err = printJSON(w, map[string]any{"time": now.UTC(), "streams": ratesJSON(rates.GetStreams()), "brokers": ratesJSON(rates.GetBrokers())})
		case isTerminal(w) && os.Getenv("TERM") != "dumb":
			err = drawRates(w, now, rates)
		default:
			err = printRates(w, now, rates)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type rateJSON struct {
	Name    string   `json:"name"`
	Records *float64 `json:"recordsPerSecond,omitempty"`
	Bytes   *float64 `json:"bytesPerSecond,omitempty"`
	Unknown string   `json:"unknownReason,omitempty"`
}

func ratesJSON(rates []*varvev1.Rate) []rateJSON {
	out := make([]rateJSON, len(rates))
	for i, r := range rates {
		out[i] = rateJSON{r.GetName(), r.RecordsPerSecond, r.BytesPerSecond, r.GetUnknownReason()}
	}
	return out
}

// rateText returns the records and bytes per second.
func rateText(r *varvev1.Rate) (records, size string) {
	if r.RecordsPerSecond == nil {
		return unknownFigure, unknownFigure
	}
	return fmt.Sprintf("%.1f", r.GetRecordsPerSecond()), unit.RoundSize(int64(r.GetBytesPerSecond()))
}

func printRates(w io.Writer, now time.Time, rates *sdk.Rates) error {
	var out []byte
	add := func(kind string, list []*varvev1.Rate) {
		for _, r := range list {
			records, size := rateText(r)
			out = fmt.Appendf(out, "%s %s %s records/s %s bytes/s %s\n", now.UTC().Format(time.RFC3339), kind, escape(r.GetName()), records, size)
		}
	}
	add("broker", rates.GetBrokers())
	add("stream", rates.GetStreams())
	_, err := w.Write(out)
	return err
}

// drawRates redraws the screen in one write. It changes no terminal mode, so there is nothing to
// restore however the command ends. Lines are cut to the size of the terminal.
func drawRates(w io.Writer, now time.Time, rates *sdk.Rates) error {
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 12, 4, 2, ' ', 0)
	section := func(title string, list []*varvev1.Rate) {
		field(table, "\nRECORDS/S", "BYTES/S\t%s", title)
		for _, r := range list {
			records, size := rateText(r)
			field(table, records, "%s\t%s", size, escape(strings.TrimSuffix(r.GetName()+": "+r.GetUnknownReason(), ": ")))
		}
	}
	text.WriteString("varve top  " + now.Format(time.TimeOnly) + "  appends; press Ctrl-C to stop\n")
	section("BROKER", rates.GetBrokers())
	section("STREAM", rates.GetStreams())
	if err := table.Flush(); err != nil {
		return err
	}
	if len(rates.GetStreams()) == 0 {
		text.WriteString("No stream was appended to.\n")
	}
	rows, columns := terminalSize(w)
	lines := strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
	screen := "\x1b[H" // Move the cursor to the top.
	for _, line := range lines[:min(len(lines), rows-1)] {
		if runes := []rune(line); len(runes) >= columns {
			line = string(runes[:columns-1])
		}
		if strings.HasPrefix(line, "RECORDS/S") {
			line = colors(w).bold(line)
		}
		screen += line + "\x1b[K\n" // Erase the rest of the line.
	}
	_, err := io.WriteString(w, screen+"\x1b[J") // Erase the rest of the screen.
	return err
}

// terminalSize returns the size of the terminal, or 24 by 80 if it is not known.
func terminalSize(w io.Writer) (rows, columns int) {
	if f, ok := w.(*os.File); ok {
		if rows, columns = windowSize(f); rows > 1 && columns > 1 {
			return rows, columns
		}
	}
	return 24, 80
}
