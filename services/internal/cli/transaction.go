package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/unit"
)

func transactionCommand() *cobra.Command {
	r := &remote{}
	cmd := &cobra.Command{
		Use:   "transaction",
		Short: "List, describe and abort open transactions",
		Long: `Readers of a shard stop at the first record of an open transaction until that ends. A transaction
is named by its namespace and its transactional id.`,
		Example: `  varve transaction list
  varve transaction describe shop/billing-1`,
		RunE: needVerb,
	}
	r.bindCall(cmd)
	cmd.AddCommand(transactionList(r), transactionDescribe(r), asksFirst(transactionAbort(r)))
	return reportInterruption(cmd)
}

func printTransaction(w io.Writer, t *sdk.Transaction) {
	began := "-"
	if t.GetBeginTime() != nil {
		began = t.GetBeginTime().AsTime().Format(time.RFC3339)
	}
	printLine(w, "%s\t%s\t%s\ttimeout %s\t%s", t.GetProducer().GetId(), t.GetState(), began,
		unit.Duration(t.GetTimeout().AsDuration()), unit.Count(t.GetShardCount(), "shard"))
}

func transactionList(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "list [NAMESPACE]",
		Short:   "List the unfinished transactions, oldest first",
		Example: "  varve transaction list shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				all, err := c.Transactions(cmd.Context(), strings.Join(args, ""))
				if err != nil {
					return err
				}
				if len(all) == 0 && !r.json {
					printLine(cmd.ErrOrStderr(), "varve: there are no open transactions")
				}
				return printMessages(cmd, r, "TRANSACTION\tSTATE\tBEGAN\tTIMEOUT\tSHARDS", all, printTransaction)
			})
		},
	}
}

func transactionDescribe(r *remote) *cobra.Command {
	return &cobra.Command{
		Use:     "describe ID",
		Short:   "Show a transaction's shards and whom it holds back",
		Example: "  varve transaction describe shop/billing-1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return r.call(cmd, func(c *sdk.Client) error {
				t, err := c.DescribeTransaction(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, t, func(w io.Writer) {
					printTransaction(w, t)
					for _, s := range t.GetShards() {
						printLine(w, "  %s shard %d: %s", s.GetStream(), s.GetShard(), heldBackText(s.GetHeldBack()))
					}
				})
			})
		},
	}
}

func heldBackText(h *varvev1.HeldBack) string {
	if why := h.GetUnknownReason(); why != "" {
		return "unknown: " + why
	}
	text := "holds back no record"
	if h.GetRecords() > 0 {
		text = fmt.Sprintf("holds back %s from offset %d", unit.Count(h.GetRecords(), "record"), h.GetFirstOffset())
	}
	if len(h.GetGroups()) > 0 {
		text += "; waiting groups: " + strings.Join(h.GetGroups(), ", ")
	}
	return text
}

func transactionAbort(r *remote) *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use:     "abort ID",
		Short:   "Abort an open transaction",
		Long:    `Abort an open transaction as its timeout would. Its producer gets an error, and its readers go on.`,
		Example: "  varve transaction abort shop/billing-1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			question := "this aborts the transaction of %s"
			if remove {
				question += " and deletes the id"
			}
			if err := confirm(cmd, question, args[0]); err != nil {
				return err
			}
			return r.call(cmd, func(c *sdk.Client) error {
				abort := c.AbortTransaction
				if remove {
					abort = c.DeleteTransactionalID
				}
				aborted, err := abort(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return r.print(cmd, &varvev1.AbortTransactionResponse{Aborted: aborted}, func(w io.Writer) {
					if aborted {
						printLine(w, "aborted the transaction of %s", args[0])
					} else {
						printLine(w, "%s has no open transaction", args[0])
					}
					if remove {
						printLine(w, "deleted the id %s", args[0])
					}
				})
			})
		},
	}
	cmd.Flags().BoolVar(&remove, "delete", false, "also delete the id, so that any token can use it again")
	return cmd
}
