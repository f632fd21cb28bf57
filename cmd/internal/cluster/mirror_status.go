package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newMirrorStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show whether the PostgreSQL mirror is up to date, and if not, why", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.Mirror(ctx)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(s)
			}
			if s.Unknown != "" {
				a.Say("! cannot reach the leader: %s", s.Unknown)
			}
			return a.Table(nil, mirrorRows(s))
		}),
	}
}

func mirrorRows(s api.MirrorStatus) [][]string {
	rows := [][]string{{"state", s.State}, {"written by", cli.OrDash(s.Node)}}
	if s.State == api.MirrorOff {
		return append(rows, reportedRows(s)...)
	}
	rows = append(rows, []string{"index", fmt.Sprint(s.Applied)},
		[]string{"behind", fmt.Sprintf("%s, %.1f s", cli.Count(int(s.LagEntries), "entry", "entries"), s.LagSeconds)},
		[]string{"rows", fmt.Sprintf("%d in %s, %.0f rows/s", s.Rows, cli.Count(int(s.Transactions), "transaction", "transactions"), s.RowsPerSecond)})
	if s.HistoryFrom > 0 {
		rows = append(rows, []string{"history", fmt.Sprintf("complete since log index %d", s.HistoryFrom)})
	}
	if v := s.Verified; v != nil {
		rows = append(rows, []string{"verified", fmt.Sprintf("%s completed; the last one compared %s (%s)", cli.Count(int(v.Passes), "pass", "passes"), cli.Count(int(v.Rows), "row", "rows"), cli.Age(v.At))},
			[]string{"found", findings(v.MirrorVerification)})
	}
	if e := s.LastError; e != nil {
		rows = append(rows, []string{"last error", fmt.Sprintf("%s, %s (%s)", cli.Age(e.At), e.Message, e.Code)})
		if e.Hint != "" {
			rows = append(rows, []string{"", "hint: " + e.Hint})
		}
	}
	return append(rows, reportedRows(s)...)
}

// reportedRows returns the rows that describe the history retained for the mirror.
func reportedRows(s api.MirrorStatus) [][]string {
	if s.Reported == nil {
		return [][]string{{"retained", "nothing"}}
	}
	rows := [][]string{{"retained", fmt.Sprintf("history after log index %d, until it is mirrored", s.Reported.Applied)}}
	if n := s.Reported.Overflow; n > 0 {
		rows = append(rows, []string{"lost", fmt.Sprintf("%s dropped because the backlog overflowed, most recently at log index %d", cli.Count(int(n), "history record", "history records"), s.Reported.OverflowIndex)})
	}
	return rows
}

// findings summarizes the result of a verification.
func findings(v api.MirrorVerification) string {
	if v.Mended() == 0 && v.Altered == 0 {
		return "no differences found"
	}
	return fmt.Sprintf("corrected %d missing, %d modified and %d unexpected rows; %d history rows were altered and cannot be restored", v.Missing, v.Differing, v.Foreign, v.Altered)
}
