package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// costCommand holds the flags of "varve cluster cost".
type costCommand struct {
	*remote
	prices       prices
	period       time.Duration
	requestsOnly bool
}

func clusterCost(r *remote) *cobra.Command {
	c := &costCommand{remote: r}
	cmd := &cobra.Command{
		Use:   "cost",
		Short: "Show the bucket's requests and stored bytes, and what they cost a month",
		Long: `Show the requests that the running brokers have sent to the bucket and the bytes that it stores,
and estimate what they cost in a month of 30 days. If the brokers have zones, also show the
traffic between those.

Each broker's requests are counted since it started, or during --period, and are projected at
that rate. A count that is shorter than a few segment ages is not representative. To find the
stored bytes, a broker lists the bucket, which costs one LIST request for each 1,000 objects.

The default prices are those of Amazon S3 Standard in us-east-1, in US dollars. The estimate
omits other data transfer, old versions of objects, downloads that clients make with signed URLs,
immediate retries, and the additional requests of uploads in parts.`,
		Example: `  varve cluster cost
  varve cluster cost --period 30m --requests-only
  varve cluster cost --price-put 0.0045 --price-storage 0.015 --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := load(cmd, ""); err != nil {
				return err
			}
			if err := c.validate(); err != nil {
				return err
			}
			return r.calls(cmd, func(client *sdk.Client) error {
				report, err := c.measure(cmd.Context(), client)
				switch {
				case err != nil:
					return err
				case r.json:
					return printJSON(cmd.OutOrStdout(), report)
				}
				return printText(cmd.OutOrStdout(), report.print)
			})
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&c.period, "period", 0, "wait this long and count only the requests in that time (default: count since each broker started)")
	flags.BoolVar(&c.requestsOnly, "requests-only", false, "do not list the bucket, and omit the stored bytes")
	flags.Float64Var(&c.prices.put, "price-put", 0.005, "price of 1,000 PUT requests")
	flags.Float64Var(&c.prices.list, "price-list", 0.005, "price of 1,000 LIST requests")
	flags.Float64Var(&c.prices.get, "price-get", 0.0004, "price of 1,000 GET or HEAD requests")
	flags.Float64Var(&c.prices.delete, "price-delete", 0, "price of 1,000 DELETE requests")
	flags.Float64Var(&c.prices.storage, "price-storage", 0.023, "price of storing 1 GiB for a month")
	flags.Float64Var(&c.prices.transfer, "price-transfer", 0.02, "price of 1 GiB between two zones, both directions together")
	return cmd
}

func (c *costCommand) validate() error {
	const most = 1e9
	if c.period < 0 {
		return usage("--period is %s: it must not be negative", unit.Duration(c.period))
	}
	names := []string{"put", "list", "get", "delete", "storage", "transfer"}
	for i, price := range []float64{c.prices.put, c.prices.list, c.prices.get, c.prices.delete, c.prices.storage, c.prices.transfer} {
		if math.IsNaN(price) || price < 0 || price > most {
			return usage("--price-%s %v is out of range: use 0 to %.0f", names[i], price, most)
		}
	}
	return nil
}

func (c *costCommand) measure(ctx context.Context, client *sdk.Client) (*costReport, error) {
	count := func() ([]*sdk.BucketRequests, error) {
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		return client.BucketRequests(ctx)
	}
	brokers, err := count()
	if err != nil {
		return nil, err
	}
	if c.period > 0 {
		job.Sleep(ctx, c.period)
		later, err := count()
		if err != nil {
			return nil, err
		}
		brokers = requestsBetween(brokers, later)
	}
	report := c.prices.ofRequests(brokers)
	report.addTraffic(brokers, c.prices.transfer)
	if c.requestsOnly {
		return report, nil
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	folders, err := client.MeasureBucket(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("%w; a large bucket needs a longer --timeout, or --requests-only", err)
	}
	if err != nil {
		return nil, err
	}
	report.addStored(folders, c.prices.storage)
	return report, nil
}

func (r *costReport) print(w io.Writer) {
	price := func(p float64) string { return strconv.FormatFloat(p, 'f', -1, 64) }
	printLine(w, "BROKER\tCOUNTED FOR\tPUT\tLIST\tGET\tHEAD\tDELETE\tWRITTEN\tREAD")
	for _, b := range r.Brokers {
		if b.Unknown == "" {
			printLine(w, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%s\t%s", b.Name, unit.RoundDuration(time.Duration(b.Seconds*float64(time.Second))),
				b.Puts, b.Lists, b.Gets, b.Heads, b.Deletes, unit.RoundSize(b.WrittenBytes), unit.RoundSize(b.ReadBytes))
		}
	}
	printLine(w, "\nREQUESTS\tA MONTH\tPRICE OF 1,000\tCOST A MONTH")
	for _, x := range r.Requests {
		printLine(w, "%s\t%.0f\t%s\t%.2f", x.Operation, x.PerMonth, price(x.Price), x.Cost)
	}
	if r.Stored != nil {
		printLine(w, "\nSTORED\tOBJECTS\tSIZE\tCOST A MONTH")
		for _, x := range r.Stored {
			name := x.Folder
			if name == "" {
				name = "(no folder)"
			}
			printLine(w, "%s\t%d\t%s\t%.2f", name, x.Objects, unit.RoundSize(x.Bytes), x.Cost)
		}
	}
	printLine(w, "")
	for _, b := range r.Brokers {
		if b.Unknown != "" {
			printLine(w, "the requests of broker %s are missing: %s", b.Name, b.Unknown)
		}
	}
	if r.Stored == nil {
		printLine(w, "total: %.2f a month, without storage", r.Cost)
	} else {
		printLine(w, "total: %.2f a month", r.Cost)
	}
	r.printTraffic(w)
}
